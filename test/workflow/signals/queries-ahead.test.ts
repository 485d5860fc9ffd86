// A query shows the state that a run will reach, while the worker is too busy to advance it.
import { minutes } from 'pulsework';
import { expect, it } from 'vitest';
import { z } from 'zod';
import {
  ADD,
  cancel,
  deploy,
  forever,
  ignore,
  play,
  signal,
  start,
  update,
  withhold,
  type Agenda,
  type Code,
  type Spec,
} from '../../support/workflow/timed-run.js';

async function stateAfter(spec: Spec, agenda: Agenda): Promise<unknown> {
  const { fleet } = await play(spec, agenda);
  return fleet.workflows.query('main', 'a', 'state');
}

/** The first run answers "first run", and continues as new at the signal "next". */
function continuing(next: Code, input: unknown = null): Code {
  return async (flow, tools) => {
    if (flow.run > 1) return next(flow, tools);
    flow.query('state', () => 'first run');
    await flow.signal('next');
    return flow.continueAsNew(input);
  };
}

const adding: Code = (flow) => {
  let sum = 0;
  flow.query('state', () => sum);
  flow.onSignal('item', (amount) => void (sum += Number(amount)));
  flow.onUpdate('add', (amount) => (sum += Number(amount)));
  return forever(flow);
};

it('a query sees an update that the next run will receive', async () => {
  expect(await stateAfter({ run: continuing(adding), ...ADD }, { 1: [withhold, signal('next'), update(5)] })).toBe(5);
});

it.each<[string, Spec]>([
  ['rejects its input', { run: continuing(adding, 'text'), input: z.null() }],
  ['has no such query', continuing((flow) => flow.signal('item').then(() => forever(flow)))],
  [
    'would be blocked by a signal',
    continuing(async (flow) => {
      flow.query('state', () => 'second run');
      await flow.signal('item');
      throw new TypeError('item.price is undefined');
    }),
  ],
])('the current run answers a query if the next run %s', async (_, spec) => {
  expect(await stateAfter(spec, { 1: [withhold, signal('next'), signal('item', 5)] })).toBe('first run');
});

it('a query sees that a cancellation rejects the first operation of a run that has not begun', async () => {
  const run: Code = async (flow) => {
    const wasCancelled = flow.cancelled.aborted;
    flow.query('state', () => wasCancelled);
    await flow.sleep('cool off', minutes(5)).catch(ignore);
  };

  expect(await stateAfter(run, { 0: [withhold, start, cancel] })).toBe(true);
});

it('a query fails if the code does not match the history', async () => {
  const changed: Code = (flow) => (flow.query('state', () => 'changed'), flow.signal('renamed'));

  await expect(stateAfter(forever, { 1: deploy(changed) })).rejects.toMatchObject({ code: 'WORKFLOW_DIVERGED' });
});
