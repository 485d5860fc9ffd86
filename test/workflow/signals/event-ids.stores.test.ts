// An accepted event takes effect once, or its loss is reported.
import { PulseworkError, Runtime, minutes, poison, seconds, topic } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { defineWorkflow, signalOn, type WorkflowStore } from 'pulsework/workflow';
import { expect } from 'vitest';
import { z } from 'zod';
import { NO_SCANS, define, publishEvent, withOutage } from '../../support/workflow/fleet-tools.js';
import { codeOf } from '../../support/workflow/ledger-workflow.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { testCodec } from '../../support/workflow/test-codec.js';
import { inVirtualTime, type VirtualFleet } from '../../support/workflow/virtual-fleet.js';

const settled = <T>(fleet: VirtualFleet, call: Promise<T>): Promise<T> => fleet.during(call, seconds(1));

for (const first of ['topic', 'client']) {
  inVirtualTime(
    `a start from an outage takes effect once if the ${first} stores it before a deletion`,
    async (fleet) => {
      const paid: unknown[] = [];
      const pay = define('pay', (flow, cents) => flow.step('pay', () => void paid.push(cents)));
      const runtime = await fleet.runtime();
      const outage = withOutage(fleet.newStore());
      const workflows = await fleet.worker([pay], { runtime, store: outage.store });
      const events = runtime.subscription('pulsework-workflows', 'pulsework-workflow-pay');
      events.pause();
      outage.isDown = true;
      await settled(fleet, workflows.start(pay, { id: '1', input: 100 }));
      outage.isDown = false;
      if (first === 'topic') events.resume();
      // The call and the workflow first wait in vain for the paused topic.
      else await Promise.all([workflows.unpause(pay, '1'), fleet.advanceBy(minutes(2))]);
      await fleet.advanceBy(seconds(1));
      expect(await workflows.list({ name: 'pay' })).toMatchObject([{ status: 'completed' }]);
      await outage.store.delete({ name: 'pay', id: '1' });
      events.resume();
      await fleet.advanceBy(seconds(1));
      await settled(fleet, workflows.start(pay, { id: '1', input: 7 }));

      expect(paid).toEqual([100, 7]);
    },
  );
}

inVirtualTime('a repeated cancellation does not cancel the retry', async (fleet) => {
  const workflows = await fleet.worker([define('wait', (flow) => flow.signal('go'))], NO_SCANS);
  const handle = await settled(fleet, workflows.start('wait', { id: '1', input: null }));
  const cancel = () => settled(fleet, publishEvent(fleet.broker, 'wait', { id: '1', kind: 'cancel', eventId: 'c' }));
  await cancel();
  await handle.retry();
  await cancel();
  await settled(fleet, handle.signal('go', 'approved'));

  expect((await handle.describe())?.result).toBe('approved');
});

inVirtualTime('a tick whose start is repeated runs once, although its id can be reused', async (fleet) => {
  const runs: string[] = [];
  const payroll = defineWorkflow({
    name: 'payroll',
    version: 1,
    input: z.null(),
    idReuse: 'after-end',
    run: (flow) => flow.step('pay', () => void runs.push(flow.id)),
  });
  const inner = fleet.newStore();
  let hasFailed = false;
  const store = storeWith(inner, {
    async start(key, workflow, nowMs) {
      const isNew = await inner.start(key, workflow, nowMs);
      if (key.name !== 'payroll' || hasFailed) return isNew;
      hasFailed = true;
      await workflows.resume(payroll, key.id);
      throw new PulseworkError('STORE_UNREACHABLE', 'the answer was lost');
    },
  });
  const workflows = await fleet.worker([payroll], { store });
  await workflows.schedules.set(payroll, 'yearly', { cron: '1 0 1 1 *', input: null });
  await fleet.advanceBy(minutes(3));

  expect([hasFailed, runs]).toEqual([true, ['yearly@2026-01-01T00:01:00.000Z']]);
});

inVirtualTime('the overlap policy "replace" cancels a workflow again after its retry', async (fleet) => {
  const workflows = await fleet.worker([define('job', (flow) => flow.signal('never'))]);
  await workflows.schedules.set('job', 's', { everyMs: minutes(1), overlap: 'replace', input: null });
  await fleet.advanceBy(minutes(2) + seconds(10));
  const first = workflows.handle('job', 's@2026-01-01T00:01:00.000Z');
  await workflows.terminate('job', 's@2026-01-01T00:02:00.000Z');
  await fleet.advanceBy(seconds(1));
  await first.retry();
  await fleet.advanceBy(minutes(1));

  expect(await first.describe()).toMatchObject({ status: 'cancelled', retries: 1 });
});

/** Sums deposits. The first `check` fails, and 0 closes the account. */
async function startAccount(fleet: VirtualFleet, store: WorkflowStore = fleet.newStore()) {
  let checks = 0;
  const transfers = topic<number>('transfers');
  const account = defineWorkflow({
    name: 'account',
    version: 1,
    input: z.number(),
    updates: { fee: { input: z.number(), result: z.number() } },
    triggers: [signalOn(transfers, { signal: 'deposit', id: () => 'ann', eventId: ({ payload }) => `t-${payload}` })],
    async run(flow, balance): Promise<number> {
      for (let cents; (cents = Number(await flow.signal('deposit'))) !== 0; balance += Math.max(cents, 0)) {
        if (cents === -1) return flow.continueAsNew(balance);
        if (cents !== -2) continue;
        await flow.step('check', () => (checks++ === 0 ? poison('down') : 'ok'));
        flow.onUpdate('fee', (fee) => (balance -= fee));
      }
      return balance;
    },
  });
  const workflows = await fleet.worker([account], { ...NO_SCANS, store });
  const handle = await workflows.start(account, { id: 'ann', input: 0 });
  const deposit = async (id: string, ...amounts: number[]): Promise<unknown> => {
    for (const cents of amounts) {
      await settled(fleet, workflows.signal(account, id, 'deposit', cents, { eventId: `t-${cents}` }));
    }
    return (await workflows.describe(account, id))?.result;
  };
  return { handle, deposit };
}

inVirtualTime('a retry remembers the signals of its run and of the runs before, on any route', async (fleet) => {
  const { handle, deposit } = await startAccount(fleet);
  await deposit('ann', 1, -1, 10, -2);
  await handle.retry();
  await settled(fleet, fleet.broker.publish('transfers', { payload: Buffer.from('10'), key: 'ann', properties: {} }));

  expect(await deposit('ann', 1, 10, 100, 0)).toBe(111);
});

inVirtualTime('a retry from a step accepts the later signals again', async (fleet) => {
  const { handle, deposit } = await startAccount(fleet);
  await deposit('ann', 1, -2);
  await handle.retry();
  await deposit('ann', 10);
  await settled(fleet, handle.terminate());
  await handle.retry({ from: 'check' });

  expect(await deposit('ann', 1, 10, 10, 0)).toBe(11);
});

inVirtualTime('a fork remembers the signals that it copies, and no others', async (fleet) => {
  const { handle, deposit } = await startAccount(fleet);
  await deposit('ann', 1, -2);
  await handle.retry();
  await deposit('ann', 10);
  await settled(fleet, handle.terminate());
  await handle.fork({ id: 'bob', from: 'check' });

  expect(await deposit('bob', 1, 10, 0)).toBe(11);
});

inVirtualTime('a fork receives the early signals for its id, but not an early cancellation', async (fleet) => {
  const pair = define('pair', async (flow) => [await flow.signal('item'), await flow.signal('item')]);
  const workflows = await fleet.worker([pair]);
  const original = await settled(fleet, workflows.start(pair, { id: 'a', input: null }));
  const items = ['\0 \ud800 \\u', { name: 'pulsework/cancel' }];
  await settled(fleet, workflows.cancel(pair, 'b'));
  for (const item of items) await settled(fleet, workflows.signal(pair, 'b', 'item', item));
  await settled(fleet, original.terminate());
  const fork = await settled(fleet, original.fork({ id: 'b' }));

  expect(await fork.describe()).toMatchObject({ status: 'completed', result: items });
});

inVirtualTime('an update that a run did not answer can be repeated after its retry', async (fleet) => {
  const { handle, deposit } = await startAccount(fleet);
  const fee = () => handle.update('fee', 1, { updateId: 'fee' }).catch(codeOf);
  const unanswered = fee();
  await deposit('ann', 10, -2);
  expect(await unanswered).toBe('ILLEGAL_STATE');
  await handle.retry();

  expect(await settled(fleet, fee())).toBe(9);
});

inVirtualTime('events that differ in their name or kind do not share an id', async (fleet) => {
  const names = ['order', 'order/paid'];
  const workflows = await fleet.worker([define('both', (flow) => flow.all(names.map((name) => flow.signal(name))))]);
  const stubborn = define('stubborn', (flow) => flow.signal('go').catch(() => flow.signal('go')));
  const other = await fleet.worker([stubborn]);
  const handle = await settled(fleet, workflows.start('both', { id: '1', input: null }));
  await handle.signal('order', 1, { eventId: 'paid/7' });
  await settled(fleet, handle.signal('order/paid', 2, { eventId: '7' }));
  await settled(fleet, other.start(stubborn, { id: '1', input: null }));
  for (const kind of ['resume', 'cancel', 'terminate']) {
    await settled(fleet, publishEvent(fleet.broker, 'stubborn', { id: '1', kind, eventId: 'ticket-1' }));
  }

  expect((await handle.describe())?.result).toEqual([1, 2]);
  expect((await other.describe(stubborn, '1'))?.status).toBe('terminated');
});

inVirtualTime('an early cancellation applies to the start, and early events are logged', async (fleet) => {
  const steps = [] as string[];
  const lines = [] as unknown[];
  const info = (message: string, fields?: object) => {
    if (message.includes('buffered')) lines.push(fields);
  };
  const logger = { debug: () => undefined, info, warn: () => undefined, error: () => undefined };
  const runtime = await Runtime.start({ transport: embedded({ broker: fleet.broker }), handlers: [], logger });
  const order = define('order', (flow) => flow.step('ship', () => void steps.push(flow.id)));
  const workflows = await fleet.worker([order], { ...NO_SCANS, runtime });
  await workflows.cancel(order, 'client');
  await settled(fleet, publishEvent(fleet.broker, 'order', { id: 'topic', kind: 'cancel' }));
  await settled(fleet, workflows.signal(order, 'typo', 'paid'));
  for (const id of ['client', 'topic']) await settled(fleet, workflows.start(order, { id, input: null }));
  await settled(fleet, workflows.signalWithStart(order, { id: 'other', input: null, signal: 'paid' }));

  expect([(await workflows.list({ status: 'cancelled' })).length, steps]).toEqual([2, ['other']]);
  expect(lines).toMatchObject([
    { id: 'client', event: 'cancel' },
    { id: 'topic', event: 'cancel' },
    { id: 'typo', event: 'signal', name: 'paid' },
  ]);
  await settled(fleet, runtime.close());
});

inVirtualTime('a value whose stored form fails its schema is rejected by the call', async (fleet) => {
  class Money {
    readonly cents = 5;
  }
  const schema = z.instanceof(Money);
  const run = async () => undefined;
  const pay = defineWorkflow({ name: 'pay', version: 1, input: schema, signals: { paid: schema }, run });
  const workflows = await fleet.worker([pay]);
  const calls = [
    () => workflows.start(pay, { id: '1', input: new Money() }),
    () => workflows.signal(pay, '1', 'paid', new Money()),
    () => workflows.signalWithStart(pay, { id: '1', input: new Money(), signal: 'paid', payload: new Money() }),
    () => workflows.schedules.set(pay, 'daily', { everyMs: minutes(1), input: new Money() }),
  ];

  for (const call of calls) expect(await settled(fleet, call().catch(codeOf))).toBe('WORKFLOW_VALUE_INVALID');
});

for (const [ending, expected] of [
  ['timeout', ['first', 'before', 'after']],
  ['cancellation', ['first', 'after']],
] as const) {
  inVirtualTime(`a signal with a start begins the next run during the compensation of a ${ending}`, async (fleet) => {
    const seen: unknown[] = [];
    const chat = defineWorkflow({
      name: 'chat',
      version: 1,
      input: z.null(),
      idReuse: 'after-end',
      timeoutMs: seconds(30),
      async run(flow) {
        await flow.step('open', () => undefined, { compensate: () => fleet.pause(seconds(10)) });
        for (;;) {
          const line = await flow.signal('line');
          await flow.step('note', () => void seen.push(line));
          if (line === 'first') await flow.signal('never');
        }
      },
    });
    const workflows = await fleet.worker([chat], NO_SCANS);
    const send = (payload: string) =>
      settled(fleet, workflows.signalWithStart(chat, { id: 'ann', input: null, signal: 'line', payload }));
    await send('first');
    await send('before');
    await (ending === 'timeout' ? fleet.advanceBy(seconds(30)) : settled(fleet, workflows.cancel(chat, 'ann')));
    await send('after');
    await fleet.advanceBy(seconds(15));

    expect(seen).toEqual(expected);
  });
}

for (const change of ['continueAsNew', 'retry']) {
  inVirtualTime(`markers and results do not displace an event id at ${change}`, async (fleet) => {
    const job = define('job', async (flow) => {
      await flow.signal('paid');
      await flow.signal('go');
      if (change === 'retry') throw flow.failure('failed');
      return flow.continueAsNew(null);
    });
    const store = fleet.newStore();
    const workflows = await fleet.worker([job], { ...NO_SCANS, store });
    const handle = await settled(fleet, workflows.start('job', { id: '1', input: null }));
    await settled(fleet, handle.signal('paid', null, { eventId: 'payment' }));
    const key = { name: 'job', id: '1' };
    const times = { nowMs: 0, keepMs: 0 };
    const marker = { kind: 'child-ended', payload: { run: 0, at: 0, sentMs: 0 } } as const;
    const forms = [
      '/marker/1',
      '/reply/result/1/0@s',
      '/step-done/1',
      'workflow/job/1/1/0/1/done',
      'workflow/child/1/1/ended@s',
    ];
    // With the two signals, these fill the limit exactly.
    const others = Array.from({ length: 998 }, (_, n) => `other/${n}`);
    for (const eventId of [...others, ...forms]) await store.append(key, { ...marker, eventId }, times);
    await settled(fleet, handle.signal('go'));
    if (change === 'retry') await settled(fleet, handle.retry());

    expect((await handle.describe())?.run).toBe(2);
    expect(await store.append(key, { kind: 'signal', name: 'paid', eventId: 'paid/payment' }, times)).toBe('known');
  });
}

/** Stores a signal as a worker of release 2.0.0 does during a rollout. Its name gives it another id in later releases. */
function appendAsReleased(store: WorkflowStore, name: string): Promise<unknown> {
  const event = { kind: 'signal', name: 'order/paid', eventId: 'order/paid/7', payload: 1 } as const;
  return store.append({ name, id: '1' }, event, { nowMs: 0, keepMs: 0 });
}

inVirtualTime('a retry from a step accepts a repeated signal that an earlier release has stored', async (fleet) => {
  const job = define('job', async (flow) => {
    await flow.step('check', () => undefined);
    return [await flow.signal('order/paid'), await flow.signal('go')];
  });
  const store = fleet.newStore();
  const workflows = await fleet.worker([job], { ...NO_SCANS, store });
  const handle = await settled(fleet, workflows.start('job', { id: '1', input: null }));
  const pay = () => settled(fleet, handle.signal('order/paid', 1, { eventId: '7' }));
  await appendAsReleased(store, 'job');
  await pay();
  await settled(fleet, handle.terminate());
  await settled(fleet, handle.retry({ from: 'check' }));
  await pay();
  await settled(fleet, handle.signal('go', 2));

  expect((await handle.describe())?.result).toEqual([1, 2]);
});

inVirtualTime('an encoded journal recognizes a signal that an earlier release has stored', async (fleet) => {
  const job = define('job', async (flow) => {
    const payments: unknown[] = [];
    flow.onSignal('order/paid', (payment) => void payments.push(payment));
    await flow.signal('go');
    await flow.signal('go');
    return payments.length;
  });
  const store = fleet.newStore();
  const transport = embedded({ broker: fleet.broker });
  const runtime = await Runtime.start({ transport, handlers: [], workflowCodec: testCodec() });
  const workflows = await fleet.worker([job], { ...NO_SCANS, store, runtime });
  const handle = await settled(fleet, workflows.start('job', { id: '1', input: null }));
  await appendAsReleased(store, 'job');
  await settled(fleet, handle.signal('go'));
  await settled(fleet, handle.signal('order/paid', 1, { eventId: '7' }));
  await settled(fleet, handle.signal('go'));

  expect((await handle.describe())?.result).toBe(1);
  await settled(fleet, runtime.close());
});
