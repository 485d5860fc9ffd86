// The work and the signals that the preview of a retry or fork names, and the warnings of the call itself.
import { poison } from 'pulsework';
import type { ExtendedFlow } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { main } from '../../support/workflow/deploys.js';
import { withCleanup } from '../../support/workflow/fleet-tools.js';
import { oneWorker } from '../../support/workflow/one-worker.js';

type Code = (flow: ExtendedFlow) => Promise<unknown>;

const step = (flow: ExtendedFlow, name: string, options = {}) => flow.step(name, () => 1, options);
const described = (kind: string, names: string[]) => names.map((name) => `${kind} "${name}"`);
const ship: Code = (flow) => flow.step('ship', () => poison('down'));
const shipAndRelease: Code = (flow) => withCleanup(ship(flow), () => step(flow, 'release'));

async function failedAfter(before: Code, failing: Code = shipAndRelease) {
  const worker = await oneWorker([main((flow) => before(flow).then(() => failing(flow)))]);
  await worker.start('main', 'a');
  const preview = (from?: string) => worker.workflows.checkRerun('main', 'a', { kind: 'retry', from });
  return { ...worker, preview };
}

it.each([
  ['ship', ['release']],
  ['pack', ['pack', 'release']],
])('a retry from "%s" names the finished work that it repeats, and logs no warning', async (from, repeats) => {
  const { preview, workflows, fleet } = await failedAfter((flow) => step(flow, 'lock').then(() => step(flow, 'pack')));

  expect((await preview(from)).repeats.map(({ subject }) => subject)).toEqual(described('step', repeats));
  fleet.logs.length = 0;
  await workflows.retry('main', 'a', { from });
  expect(fleet.logs).toEqual([]);
});

it('only a retry warns of an earlier fork', async () => {
  const { workflows, fleet } = await failedAfter((flow) => step(flow, 'lock'), ship);
  const warnings = () => fleet.logs.filter((line) => line.includes('although it has a fork'));
  for (const id of ['b', 'c']) await workflows.fork('main', 'a', { id, from: 'ship' });
  expect(warnings()).toEqual([]);
  await workflows.retry('main', 'a', { from: 'ship' });

  expect(warnings()).toHaveLength(1);
});

describe('a fork from the first step', () => {
  /** A wait receives "paid", a handler receives "note", and "late" arrives after one of its waits has timed out. */
  async function signalled() {
    const worker = await oneWorker([
      main(async (flow) => {
        await step(flow, 'begin');
        flow.onSignal('note', () => undefined);
        await flow.signal('paid');
        await flow.signal('late', { timeoutMs: 1 });
        await flow.signal('late');
      }),
    ]);
    const handle = await worker.start('main', 'a');
    for (const name of ['note', 'paid', 'late']) await worker.outcomeOf(handle.signal(name));
    return worker;
  }

  it.each([
    ['without signals waits for all of them again', false, ['note', 'paid', 'late'], []],
    ['with signals has some of them earlier than the original', true, [], ['note', 'late']],
  ])('%s', async (_, withSignals, awaited, early) => {
    const { workflows } = await signalled();

    expect(await workflows.checkRerun('main', 'a', { kind: 'fork', from: 'begin', withSignals })).toMatchObject({
      awaited: described('signal', awaited),
      earlySignals: described('signal', early),
    });
  });

  it.each([
    ['was terminated', false, true],
    ['has completed', true, false],
  ])('receives the unread signals only of an original that needs them: it %s', async (_, hasCompleted, isReceived) => {
    const { workflows, store, outcomeOf } = await oneWorker([
      main((flow) => step(flow, 'begin').then(() => flow.signal('end'))),
    ]);
    const handle = await workflows.start('main', { id: 'a', input: null });
    await outcomeOf(handle.signal('spare'));
    await outcomeOf(hasCompleted ? handle.signal('end') : handle.terminate());
    await outcomeOf(workflows.fork('main', 'a', { id: 'b', from: 'begin', withSignals: true }));
    const { inbox, journal } = (await store.read({ name: 'main', id: 'b' }))!;

    expect(JSON.stringify([inbox, journal]).includes('spare')).toBe(isReceived);
  });
});
