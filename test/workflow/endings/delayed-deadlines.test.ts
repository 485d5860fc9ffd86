// What a deadline does when workers were away, or when an operator has paused or held the run.
import { hours, minutes, seconds, topic } from 'pulsework';
import { defineWorkflow, type ExtendedFlow } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { running, startFleet } from '../../stories/support/story.js';
import { publishingClient } from '../../support/workflow/published-calls.js';

type Code = (flow: ExtendedFlow) => Promise<unknown>;
interface Options {
  readonly timeoutMs?: number;
  readonly graceMs?: number;
  readonly onStepExhausted?: 'hold';
}

const TIMEOUT = { timeoutMs: minutes(10) };
const BOUNDED = { ...TIMEOUT, graceMs: minutes(1) };
const ONCE = { redelivery: { maxDeliveries: 1 } };
const fail = () => Promise.reject(new Error('bug'));

async function deploy(run: Code, options: Options, child: Code = (flow) => flow.step('bill', () => null)) {
  const booking = defineWorkflow({ name: 'booking', version: 1, input: z.null(), run, ...options });
  const bill = defineWorkflow({ name: 'bill', version: 1, input: z.null(), run: child });
  const trip = defineWorkflow({ name: 'trip', version: 1, input: z.null(), run: (flow) => flow.child('bill', null) });
  const fleet = await startFleet({ ...running(booking, bill, trip), status: false }, { workers: 1 });
  const api = await fleet.connectClient([booking, bill]);
  return {
    fleet,
    api,
    start: () => api.start('booking', { id: 'a', input: null }),
    status: async () => (await api.describe('booking', 'a'))?.status,
    /** The minutes from the start to the timeout. */
    lifetime: async () => {
      await fleet.advanceBy(minutes(15));
      const { createdMs = 0, endedMs = NaN, status } = (await api.describe('booking', 'a')) ?? {};
      expect(status).toBe('cancelled');
      return Math.round((endedMs - createdMs) / minutes(1));
    },
  };
}

describe.each<[string, Code, Options]>([
  ['a workflow', (flow) => flow.signal('paid'), TIMEOUT],
  ['a workflow with a grace period', (flow) => flow.signal('paid'), BOUNDED],
  [
    'a workflow with steps and a child after the signal',
    async (flow) => {
      await flow.signal('paid');
      await flow.step('confirm', ({ attempt }) => (attempt < 2 ? fail() : null));
      await flow.publish(topic<string>('confirmed'), flow.id);
      await flow.child('bill', null);
      await flow.step('mail', () => null);
    },
    { ...TIMEOUT, graceMs: hours(1) },
  ],
  [
    'a workflow with a short sleep after the signal',
    (flow) => flow.signal('paid').then(() => flow.sleep('settle', seconds(5))),
    TIMEOUT,
  ],
  ['a scope', (flow) => flow.scope('pay', () => flow.signal('paid'), BOUNDED), {}],
  [
    'a workflow that handles the signal and publishes',
    async (flow) => {
      let isPaid = false;
      flow.onSignal('paid', () => void (isPaid = true));
      await flow.condition('paid', () => isPaid);
      await flow.publish(topic<string>('confirmed'), flow.id);
      await flow.handlersFinished();
    },
    BOUNDED,
  ],
])('the deadline of %s', (_subject, run, options) => {
  it.each([
    ['comes after', 7, 'workers'],
    ['comes before', 10.5, 'workers'],
    ['comes after', 7, 'store'],
    ['comes before', 10.5, 'store'],
  ])('%s a signal of minute %d, with the %s down', async (order, minute, away) => {
    const { fleet, api, start, status } = await deploy(run, options);
    await start();
    await fleet.advanceBy(minutes(6));
    const reconnect = away === 'store' ? fleet.isolateDatabase() : undefined;
    if (away === 'workers') await fleet.scale(0);
    await fleet.advanceBy(minutes(minute - 6));
    await (away === 'store' ? publishingClient(fleet.broker) : api).signal('booking', 'a', 'paid');
    await fleet.advanceBy(minutes(12 - minute));
    reconnect?.();
    await fleet.scale(1);
    await fleet.advanceBy(minutes(1));

    const timedOut = options.timeoutMs === undefined ? 'failed' : 'cancelled';
    expect(await status()).toBe(order === 'comes after' ? 'completed' : timedOut);
  });
});

it('a run that no worker has begun receives a signal from before its deadline', async () => {
  const { fleet, api, start, status } = await deploy((flow) => flow.signal('paid'), TIMEOUT);
  await fleet.scale(0);
  await start();
  await api.signal('booking', 'a', 'paid');
  await fleet.advanceBy(minutes(12));
  await fleet.scale(1);
  await fleet.advanceBy(minutes(1));

  expect(await status()).toBe('completed');
});

it.each<[string, Code, Options, number]>([
  ['waits for a late signal', (flow) => flow.step('confirm', () => null).then(() => flow.signal('late')), TIMEOUT, 14],
  [
    'races a child with a late signal',
    (flow) => flow.race({ bill: flow.child('bill', null), late: flow.signal('late') }),
    TIMEOUT,
    18,
  ],
  ['sleeps for longer than that', (flow) => flow.sleep('settle', minutes(5)), TIMEOUT, 14],
  [
    'races a short sleep with a late signal',
    (flow) => flow.race({ over: flow.sleep('cool off', seconds(5)), late: flow.signal('late') }),
    TIMEOUT,
    14,
  ],
  ['needs time to clean up', (flow) => flow.child('bill', null), { ...TIMEOUT, graceMs: minutes(6) }, 15],
])('a run that is reached four minutes late still times out if it %s', async (_, next, options, expected) => {
  const { fleet, api, start, lifetime } = await deploy(
    (flow) => flow.signal('paid').then(() => next(flow)),
    options,
    (flow) => flow.signal('never'),
  );
  await start();
  await fleet.advanceBy(minutes(1));
  await fleet.scale(0);
  await api.signal('booking', 'a', 'paid');
  await fleet.advanceBy(minutes(13));
  await api.signal('booking', 'a', 'late');
  await fleet.scale(1);

  expect(await lifetime()).toBe(expected);
});

it.each([
  ['a paused child', 'bill'],
  ['a paused grandchild', 'trip'],
  ['a held child', 'bill'],
])('%s from minute 4 to minute 21 extends the timeout of the parent', async (cause, name) => {
  const isHold = cause.includes('held');
  let hasBug = isHold;
  const { fleet, api, start, lifetime } = await deploy(
    async (flow) => {
      await flow.sleep('scan', minutes(4));
      await flow.child(name, null, { id: 'b' });
      await flow.signal('never');
    },
    BOUNDED,
    (flow) => flow.step('bill', () => (hasBug ? fail() : null), { ...ONCE, onExhausted: 'hold' }),
  );
  if (!isHold) await api.pauseType('bill');
  await start();
  await fleet.advanceBy(minutes(21));
  hasBug = false;
  await (isHold ? api.resume('bill', 'b') : api.resumeType('bill'));

  expect(await lifetime()).toBe(27);
});

describe.each(['type', 'workflow'])('a pause of a %s from minute 1 to minute 30', (scope) => {
  const thenWait =
    (first: Code): Code =>
    (flow) =>
      first(flow).then(() => flow.signal('never'));

  it.each<[string, Code, number]>([
    ['a sleep that ends in minute 4', thenWait((flow) => flow.sleep('scan', minutes(4))), 36],
    ['a signal of minute 7', thenWait((flow) => flow.signal('paid')), 33],
    ['a signal timeout in minute 2', thenWait((flow) => flow.signal('other', { timeoutMs: minutes(2) })), 38],
    [
      'a sleep before continueAsNew',
      (flow) =>
        flow.run > 1 ? flow.signal('never') : flow.sleep('scan', minutes(4)).then(() => flow.continueAsNew(null)),
      36,
    ],
    ['nothing, if no work was due before the deadline', (flow) => flow.sleep('scan', minutes(20)), 30],
  ])('extends the timeout by the delay of %s', async (work, run, expected) => {
    const { fleet, api, start, lifetime } = await deploy(run, BOUNDED);
    await start();
    await fleet.advanceBy(minutes(1));
    await (scope === 'type' ? api.pauseType('booking') : api.pause('booking', 'a'));
    await fleet.advanceBy(minutes(6));
    if (work.includes('minute 7')) await api.signal('booking', 'a', 'paid');
    await fleet.advanceBy(minutes(23));
    await (scope === 'type' ? api.resumeType('booking') : api.unpause('booking', 'a'));
    await fleet.advanceBy(seconds(20));
    await fleet.restart();

    expect(await lifetime()).toBe(expected);
  });
});

it('a run that starts during a pause gets its whole timeout, and its retry gets no more', async () => {
  const { fleet, api, start, lifetime } = await deploy((flow) => flow.signal('never'), BOUNDED);
  await api.pauseType('booking');
  await fleet.advanceBy(minutes(1));
  await start();
  await fleet.advanceBy(minutes(30));
  await api.resumeType('booking');
  expect(await lifetime()).toBe(40);
  await api.retry('booking', 'a');

  expect(await lifetime()).toBe(55);
});

describe('a hold', () => {
  const HOLDS = { ...BOUNDED, onStepExhausted: 'hold' } as const;

  it('stops the timeout each time, and a pause during it is not counted twice', async () => {
    let attempts = 0;
    const { fleet, api, start, status, lifetime } = await deploy(async (flow) => {
      await flow.sleep('scan', minutes(4));
      await flow.step('extract', () => (++attempts < 3 ? fail() : null), ONCE);
      await flow.signal('never');
    }, HOLDS);
    await start();
    await fleet.advanceBy(minutes(30));
    await api.resume('booking', 'a');
    await fleet.advanceBy(minutes(10));
    await api.pause('booking', 'a');
    await fleet.advanceBy(minutes(20));
    expect(await status()).toBe('stuck');
    await api.unpause('booking', 'a');
    await api.resume('booking', 'a');

    expect(await lifetime()).toBe(66);
  });

  it('ends with a cancellation, which compensates', async () => {
    let undone = 0;
    const { fleet, api, start, status } = await deploy(async (flow) => {
      await flow.step('store', () => null, {
        compensate: () => {
          undone++;
        },
      });
      await flow.step('extract', fail, { ...ONCE, compensate: 'unnecessary' });
    }, HOLDS);
    await start();
    await fleet.advanceBy(hours(1));
    expect(undone).toBe(0);
    await api.cancel('booking', 'a');
    await fleet.advanceBy(seconds(10));

    expect([await status(), undone]).toEqual(['cancelled', 1]);
  });

  it.each([
    ['fail', 'completed', HOLDS],
    ['hold', 'stuck', {}],
  ] as const)('follows a step with onExhausted: %s', async (onExhausted, expected, options) => {
    const { fleet, start, status } = await deploy(
      (flow) => flow.step('sms', fail, { ...ONCE, onExhausted }).catch(() => flow.step('email', () => null)),
      options,
    );
    await start();
    await fleet.advanceBy(seconds(10));

    expect(await status()).toBe(expected);
  });
});
