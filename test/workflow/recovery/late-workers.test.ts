// What a run receives if a worker reaches it late: after downtime, a pause or a store outage.
import { minutes } from 'pulsework';
import type { ExtendedFlow } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import {
  ADD,
  cancel,
  deploy,
  forever,
  ignore,
  pause,
  play,
  unpause,
  signal,
  start,
  startWorker,
  stopWithholding,
  stopWorker,
  terminate,
  update,
  withhold,
  type Action,
  type Code,
  type Tools,
} from '../../support/workflow/timed-run.js';
import { publishingClient } from '../../support/workflow/published-calls.js';

const timeoutMs = minutes(10);

describe('a run that no worker has begun', () => {
  const run: Code = async (flow, { note }) => {
    let sum = 0;
    flow.onUpdate('add', (amount) => (sum += Number(amount)));
    await flow.condition('has a sum', () => sum > 0);
    note(sum);
  };

  it('receives an update from before its deadline', async () => {
    const { endingAt } = await play(
      { run, timeoutMs, ...ADD },
      { 0: [stopWorker, start], 5: update(3), 14: startWorker },
    );

    expect(await endingAt(15)).toBe('completed in minute 14');
  });

  it('receives an update before the cancellation that followed it', async () => {
    const agenda = { 0: [stopWorker, start], 1: [update(3), cancel], 2: startWorker };
    const { at, notes } = await play({ run, ...ADD }, agenda);
    await at(3);

    expect(notes).toEqual([3]);
  });

  it('times out at once if its signal came at the deadline', async () => {
    const reading: Code = (flow, { note }) => (note(flow.cancelled.aborted), flow.signal('paid'));
    const agenda = { 0: [stopWorker, start], 10: signal('paid'), 14: startWorker };
    const { endingAt, notes } = await play({ run: reading, timeoutMs }, agenda);

    expect([await endingAt(15), notes]).toEqual(['cancelled in minute 14', [true]]);
  });
});

it('a step that runs after the deadline sees only the signals from before it', async () => {
  const run: Code = async (flow, { work }) => {
    const items: unknown[] = [];
    flow.onSignal('item', (item) => void items.push(item));
    await flow.signal('paid');
    await work('pack', minutes(1));
    return items;
  };
  const items = { 6: signal('item', 6), 10: signal('item', 10), 12: signal('item', 12) };
  const { describeAt } = await play(
    { run, timeoutMs },
    { 1: stopWorker, 5: signal('paid'), ...items, 14: startWorker },
  );

  expect(await describeAt(16)).toMatchObject({ status: 'completed', result: [6] });
});

describe('a callback that is answered in minute 5, while no worker runs, receives the answer', () => {
  async function ask(flow: ExtendedFlow, { note }: Tools, options = {}) {
    const { token, result } = await flow.callback('approval', options);
    await flow.step('ask', () => note(token));
    const answer = await result;
    await flow.step('use', () => note(answer));
  }
  const answer: Action = ({ api, notes }) => api.resolve(String(notes.pop()), 'yes', { timeoutMs: 1 }).catch(ignore);
  const shortScope = (flow: ExtendedFlow, run: () => Promise<unknown>) =>
    flow.scope('short', run, { timeoutMs: minutes(2) }).catch(ignore);

  it.each<[string, Code]>([
    ['if its own timeout ends at that moment', (flow, tools) => ask(flow, tools, { timeoutMs: minutes(5) })],
    [
      'although a scope beside it has timed out',
      (flow, tools) => flow.all([shortScope(flow, () => forever(flow)), ask(flow, tools)]),
    ],
    [
      'in a cleanup scope, although the scope around that has timed out',
      (flow, tools) => shortScope(flow, () => flow.scope('cleanup', () => ask(flow, tools), { onCancel: 'finish' })),
    ],
  ])('%s', async (_, run) => {
    const { at, notes } = await play(run, { 1: stopWorker, 5: answer, 8: startWorker });
    await at(9);

    expect(notes).toEqual(['yes']);
  });
});

it('the result of a step that ended during a pause reaches the code, although another step outlasts the pause', async () => {
  const run: Code = (flow, { work }) =>
    flow.all([work('pack', minutes(2)).then(() => work('label')), work('bill', minutes(4))]);
  const { describeAt, notes } = await play(run, { 1: pause, 3: unpause });

  expect([(await describeAt(5))?.result, notes.toSorted()]).toEqual([
    ['label', 'bill'],
    ['bill', 'label', 'pack'],
  ]);
});

describe.each([false, true])('with strict: %s, a step ends during a store outage that its lease outlasts', (strict) => {
  const run: Code = (_, { work }) => work('pack', minutes(1)).then(() => work('ship'));

  it.each<[string, Action, string, string[]]>([
    ['nothing', ignore, 'completed in minute 1', ['pack', 'ship']],
    [
      'a cancellation',
      ({ fleet, handle }) => publishingClient(fleet.broker).cancel(handle.name, handle.id),
      'cancelled in minute 1',
      ['pack'],
    ],
    [
      'a termination',
      ({ fleet, handle }) => publishingClient(fleet.broker).terminate(handle.name, handle.id),
      'terminated in minute 1',
      ['pack'],
    ],
  ])('and %s from the outage goes before the next step', async (_, call, ending, steps) => {
    const duringOutage: Action = async (played) => {
      const end = played.fleet.isolateDatabase();
      await call(played);
      await played.at(1.1);
      end();
    };
    const { endingAt, notes } = await play(run, { 0.95: duringOutage }, { strict });

    expect([await endingAt(3), notes]).toEqual([ending, steps]);
  });
});

describe('a run whose version no worker has', () => {
  const sleeping: Code = (flow) => flow.sleep('cool off', minutes(2));
  const dropVersion = deploy({ run: sleeping, version: 2 });

  it('is reported once it is overdue', async () => {
    const { endingAt, logged } = await play(sleeping, { 1: dropVersion });

    expect(await endingAt(5)).toBe('running');
    expect(logged('is overdue and its version is not registered')[0]).toMatchObject({ id: 'a', version: 1 });
  });

  it('is terminated although the wake-up of the termination was lost', async () => {
    const agenda = { 1: [dropVersion, withhold, terminate], 1.5: stopWithholding };
    const { describeAt, logged } = await play(sleeping, agenda);

    expect([(await describeAt(5))?.status, logged('is overdue')]).toEqual(['terminated', []]);
  });

  it('is postponed with a warning if the store does not filter by version', async () => {
    const ignoreVersions: Action = ({ memory }) => {
      const acquire = memory.acquire.bind(memory);
      memory.acquire = (key, options) => acquire(key, { ...options, versions: undefined });
    };
    const { endingAt, logged } = await play(sleeping, { 1: [dropVersion, ignoreVersions, signal('note')] });

    expect([await endingAt(1.5), logged('workflow postponed')]).toMatchObject(['running', [{ id: 'a', version: 1 }]]);
  });
});
