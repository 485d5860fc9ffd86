// Which work counts as delayed by a pause, and what a run that is reached late may still do before its timeout.
import { hours, minutes, seconds } from 'pulsework';
import { defineWorkflow, type ExtendedFlow } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { running, startFleet } from '../../stories/support/story.js';

type Code = (flow: ExtendedFlow) => Promise<unknown>;

async function booking(run: Code, options: object = {}) {
  const child = defineWorkflow({ name: 'bill', version: 1, input: z.null(), run: (flow) => flow.signal('never') });
  const workflow = defineWorkflow({
    name: 'booking',
    version: 1,
    input: z.null(),
    timeoutMs: minutes(10),
    run,
    ...options,
  });
  const fleet = await startFleet({ ...running(workflow, child), status: false }, { workers: 1 });
  const api = await fleet.connectClient([workflow]);
  const zeroMs = fleet.clock.now();
  const at = (minute: number) => fleet.advanceBy(zeroMs + minutes(minute) - fleet.clock.now());
  return {
    fleet,
    api,
    at,
    start: () => api.start('booking', { id: 'a', input: null }),
    handle: api.handle('booking', 'a'),
    /** The status at minute 45, and the minute in which the run ended. */
    ending: async () => {
      await at(45);
      const { status, endedMs = NaN } = (await api.describe('booking', 'a'))!;
      return [status, Math.round((endedMs - zeroMs) / minutes(1))];
    },
  };
}

describe('a pause from minute 2 to minute 8', () => {
  const forever: Code = (flow) => flow.signal('never');

  it.each<[string, Code, number | undefined, number]>([
    ['waits for a child', (flow) => flow.child('bill', null), undefined, 10],
    [
      'has an unread signal from before its last step',
      (flow) => flow.sleep('a', minutes(1.5)).then(() => forever(flow)),
      1,
      10,
    ],
    ['receives a signal in minute 5', forever, 5, 13],
    [
      'waits for more than its record can list',
      (flow) => flow.all(Array.from({ length: 100 }, () => forever(flow))),
      undefined,
      16,
    ],
  ])(
    'delays the timeout of a run that %s only by the time for which work was due',
    async (_, run, signalMinute, end) => {
      const { api, start, handle, at, ending } = await booking(run);
      await start();
      const agenda: [number, () => Promise<unknown>][] = [
        [2, () => api.pause('booking', 'a')],
        [8, () => api.unpause('booking', 'a')],
      ];
      if (signalMinute !== undefined) agenda.push([signalMinute, () => handle.signal('note', true)]);
      for (const [minute, act] of agenda.toSorted(([a], [b]) => a - b)) await at(minute).then(act);

      expect(await ending()).toEqual(['cancelled', end]);
    },
  );

  it.each([
    { name: 'once', unpauseMinutes: [8] },
    { name: 'twice', unpauseMinutes: [8, 11] },
  ])('counts only until it ends, if it is ended $name while no worker is running', async ({ unpauseMinutes }) => {
    const { fleet, api, start, at, ending } = await booking((flow) =>
      flow.sleep('a', minutes(3)).then(() => forever(flow)),
    );
    await start();
    await at(1).then(() => fleet.scale(0));
    await at(2).then(() => api.pause('booking', 'a'));
    for (const minute of unpauseMinutes) await at(minute).then(() => api.unpause('booking', 'a'));
    await at(12).then(() => fleet.scale(1));

    expect(await ending()).toEqual(['cancelled', 15]);
  });
});

describe('a run that a worker reaches in minute 14, with a signal from minute 5', () => {
  const settling: Code = (flow) => flow.signal('paid').then(() => flow.sleep('settle', seconds(5)));
  const UPDATES = { updates: { add: { input: z.number(), result: z.number() } } };

  it.each<[string, Code, object, string]>([
    ['sleeps briefly', settling, {}, 'completed'],
    [
      'sleeps briefly, and has a signal handler',
      (flow) => (flow.onSignal('abort', () => undefined), settling(flow)),
      {},
      'cancelled',
    ],
    ['sleeps briefly, and declares an update', settling, UPDATES, 'cancelled'],
    [
      'only waits in a scope with a short timeout',
      (flow) =>
        flow
          .signal('paid')
          .then(() =>
            flow
              .scope('s', () => flow.sleep('long', hours(1)), { timeoutMs: seconds(5) })
              .catch(() => flow.cancelled.throwIfAborted()),
          ),
      {},
      'cancelled',
    ],
  ])('gets extra time only if nothing that is withheld could change it: it %s', async (_, run, options, status) => {
    const { fleet, start, handle, at, ending } = await booking(run, options);
    await start();
    await at(1).then(() => fleet.scale(0));
    await at(5).then(() => handle.signal('paid', true));
    await at(14).then(() => fleet.scale(1));

    expect(await ending()).toEqual([status, 14]);
  });
});

it.each([
  [5, 'completed'],
  [12, 'cancelled'],
])('a run that no worker has begun by its deadline, with a signal from minute %i, is %s', async (minute, status) => {
  let beganCancelled: boolean | undefined;
  const { fleet, start, handle, at, ending } = await booking(
    (flow) => ((beganCancelled ??= flow.cancelled.aborted), flow.signal('paid')),
  );
  await fleet.scale(0);
  await start();
  await at(minute).then(() => handle.signal('paid', true));
  await at(14).then(() => fleet.scale(1));

  expect([await ending(), beganCancelled]).toEqual([[status, 14], status === 'cancelled']);
});

it('an overdue run does not send a barrier for each signal that it handles before its timeout', async () => {
  let noteCount = 0;
  const { fleet, at, start, handle } = await booking((flow) => {
    flow.onSignal('note', () => void (noteCount += 1));
    return flow.signal('paid');
  });
  await start();
  await at(5);
  await fleet.scale(0);
  for (let count = 0; count < 20; count++) await handle.signal('note');
  await at(12);
  const countEvents = () => fleet.published('pulsework-workflow-booking').length;
  const countBefore = countEvents();

  await fleet.scale(1);
  await at(13);

  expect((await handle.describe())?.status).toBe('cancelled');
  expect(noteCount).toBe(20);
  // One barrier is for the start of the worker, and one is for the timeout.
  expect(countEvents() - countBefore).toBe(2);
});
