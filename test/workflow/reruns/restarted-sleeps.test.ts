// A retry restarts the sleep in which its run was stopped.
import { days, poison } from 'pulsework';
import { testWorkflow } from 'pulsework/testing';
import { defineWorkflow, signalOn, type ExtendedFlow } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { define } from '../../support/workflow/fleet-tools.js';

type Period = (flow: ExtendedFlow, today: () => number) => Promise<unknown>;

/** Starts a membership on day 0, and stops it on day 29. */
async function stopOnDay29(period: Period, stop: 'cancel' | 'terminate' = 'cancel', updates = {}) {
  const renewedOn: number[] = [];
  const run = async (flow: ExtendedFlow) => {
    await period(flow, today);
    await flow.step('renew', () => renewedOn.push(today()));
  };
  const membership = defineWorkflow({ name: 'membership', version: 1, input: z.any(), updates, run });
  const children = [define('period', (flow) => sleep30(flow)), define('plan', (flow) => flow.child('period', null))];
  const test = await testWorkflow([membership, ...children]);
  onTestFinished(() => test.close());
  const startMs = test.clock.now();
  const today = (): number => Math.round((test.clock.now() - startMs) / days(1));
  const handle = await test.start(membership, { id: 'a', input: null });
  await test.advanceBy(days(29));
  await handle[stop]();
  await test.settled();
  const renewalDay = async (id = 'a') => (await test.result(membership, id), renewedOn.join());
  return { test, handle, renewalDay };
}

const bill = (flow: ExtendedFlow) => flow.step('bill', () => 1);
const sleep30 = (flow: ExtendedFlow) => flow.sleep('period', days(30));
const billWithRefund = (flow: ExtendedFlow) => flow.step('bill', () => 1, { compensate: () => 0 });
const billAndSleep: Period = (flow) => bill(flow).then(() => sleep30(flow));

const RESTARTED: Record<string, Period> = {
  'is the first operation': sleep30,
  'follows a step': billAndSleep,
  'began beside a step that has finished': (flow) => Promise.all([sleep30(flow), bill(flow)]),
  'follows a race that is decided': async (flow) => {
    await flow.race({ never: flow.signal('never'), late: flow.sleep('late', days(90)), soon: flow.sleep('soon', 1) });
    await sleep30(flow);
  },
  'began beside a step whose failure was handled': (flow) =>
    Promise.all([sleep30(flow), flow.step('notify', () => poison('no address')).catch(() => undefined)]),
  'belongs to a child': (flow) => flow.child('period', null),
  'belongs to a grandchild that follows a step': (flow) => bill(flow).then(() => flow.child('plan', null)),
  'follows a refunded step': (flow) => billWithRefund(flow).then(() => sleep30(flow)),
  'began beside a refunded step': (flow) => Promise.all([sleep30(flow), billWithRefund(flow)]),
  'belongs to a child that follows a refunded step': (flow) =>
    billWithRefund(flow).then(() => flow.child('period', null)),
  'belongs to a grandchild that follows a refunded step': (flow) =>
    billWithRefund(flow).then(() => flow.child('plan', null)),
  'belongs to a child beside a refunded step': (flow) =>
    Promise.all([flow.child('period', null), billWithRefund(flow)]),
  'belongs to a child that races a signal wait': (flow) =>
    flow.race({ late: flow.child('period', null), paid: flow.signal('paid') }),
  'races an earlier signal wait': (flow) => flow.race({ paid: flow.signal('paid'), late: sleep30(flow) }),
  'races a later signal wait': (flow) => flow.race({ late: sleep30(flow), paid: flow.signal('paid') }),
  'races a wait from an earlier turn': async (flow) => {
    const paid = flow.signal('paid');
    await bill(flow);
    await flow.race({ paid, late: sleep30(flow) });
  },
  'leaves time for a signal handler': (flow) => {
    flow.onSignal('object', () => undefined);
    return sleep30(flow);
  },
  'belongs to the child of a run with a signal handler': (flow) => {
    flow.onSignal('object', () => undefined);
    return flow.child('period', null);
  },
  'is the timeout of a wait': (flow) => flow.signal('paid', { timeoutMs: days(30) }),
  'is in a scope with a timeout': (flow) => flow.scope('term', () => sleep30(flow), { timeoutMs: days(40) }),
};

it.each(Object.entries(RESTARTED))('a retry restarts a sleep that %s', async (_, period) => {
  const { test, renewalDay } = await stopOnDay29(period);
  await test.retry('membership', 'a');

  expect(await renewalDay()).toBe('59');
});

it.each(['before', 'after'])('a retry restarts a sleep if an update handler is registered %s it', async (when) => {
  const period: Period = async (flow) => {
    if (when === 'after') await sleep30(flow);
    flow.onUpdate('bid', () => undefined);
    if (when === 'before') await sleep30(flow);
  };
  const { test, renewalDay } = await stopOnDay29(period, 'cancel', { bid: { input: z.number() } });
  await test.retry('membership', 'a');

  expect(await renewalDay()).toBe('59');
});

it('a retry restarts a sleep beside a step that had failed', async () => {
  const { test, renewalDay } = await stopOnDay29((flow, today) =>
    Promise.all([sleep30(flow), flow.step('bill', () => (today() < 29 ? poison('declined') : 1))]),
  );
  await test.retry('membership', 'a');

  expect(await renewalDay()).toBe('59');
});

it.each([
  ['"signals"', { signals: { object: z.boolean() } }],
  ['a trigger', { triggers: [signalOn('objections', { signal: 'object', id: () => 'a' })] }],
])(
  'a retry leaves time for a signal that %s declares, and that the code reads after its sleep',
  async (_, declared) => {
    const erasure = defineWorkflow({
      ...{ name: 'erasure', version: 1, input: z.null(), ...declared },
      async run(flow) {
        await flow.sleep('notice', days(1));
        return (await flow.signal('object', { timeoutMs: 1 })) ? 'kept' : 'erased';
      },
    });
    await using test = await testWorkflow(erasure);
    const handle = await test.start(erasure, { id: 'a', input: null });
    await test.settled();
    await handle.cancel();
    await test.advanceBy(days(2));
    await test.retry('erasure', 'a');
    await test.advanceBy(days(0.5));
    expect(await handle.describe()).toMatchObject({ status: 'running' });

    await handle.signal('object', true);
    expect(await test.result(erasure, 'a')).toBe('kept');
  },
);

it('a retry restarts a sleep whose duration has been corrected', async () => {
  const { test, renewalDay } = await stopOnDay29((flow, today) => flow.sleep('period', days(today() < 29 ? 300 : 3)));
  await test.retry('membership', 'a');

  expect(await renewalDay()).toBe('32');
});

it('a fork, and a retry with "from", restart the sleep', async () => {
  const { test, renewalDay } = await stopOnDay29(billAndSleep);
  await test.fork('membership', 'a', { id: 'b' });
  await test.retry('membership', 'a', { from: 'period' });
  await renewalDay('b');

  expect(await renewalDay()).toBe('59,59');
});

it.each(['bill', 'period'])('a retry from "%s" restarts the sleep of a child', async (from) => {
  const { test, renewalDay } = await stopOnDay29((flow) => bill(flow).then(() => flow.child('period', null)));
  await test.retry('membership', 'a', { from });

  expect(await renewalDay()).toBe('59');
});

it('a sleep that became due after its termination starts again too', async () => {
  const { test, renewalDay } = await stopOnDay29(billAndSleep, 'terminate');
  await test.advanceBy(days(5));
  await test.retry('membership', 'a');

  expect(await renewalDay()).toBe('64');
});

it.each([false, true])('a second retry restarts the sleep too (the first was paused: %s)', async (isPaused) => {
  const { test, handle, renewalDay } = await stopOnDay29(billAndSleep);
  if (isPaused) await test.workflows.pauseType('membership');
  await test.retry('membership', 'a');
  await test.settled();
  await handle.terminate();
  await test.workflows.resumeType('membership');
  await test.retry('membership', 'a');

  expect(await renewalDay()).toBe('59');
});
