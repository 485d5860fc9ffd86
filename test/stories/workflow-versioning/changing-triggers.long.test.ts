// docs/guides/workflows/workflow-versioning.md, "Change a trigger": old workers forward messages while a rollout is halfway.
import { hours, minutes, seconds, skip, topic } from 'pulsework';
import type { FleetRelease, TestFleet } from 'pulsework/testing';
import {
  defineWorkflow,
  memoryWorkflowStore,
  resolveOn,
  signalOn,
  startOn,
  type WorkflowOptions,
} from 'pulsework/workflow';
import * as v from 'valibot';
import { describe, expect, test } from 'vitest';
import { z } from 'zod';
import { IS_FULL } from '../../support/sample.js';
import { withLetters } from '../support/shop.js';
import { ids, running, startFleet } from '../support/story.js';

const ORDERS = ids('order', 12);
const payments = topic('payments', { payload: z.string() });
const paidAs = (signal: string) => signalOn(payments, { signal, id: ({ payload }) => payload });
const order = (version: number, options: Partial<WorkflowOptions>, timeoutMs = hours(1)) =>
  defineWorkflow({
    name: 'order',
    version,
    input: z.unknown(),
    ...options,
    run: async (flow) => (await flow.signal(version === 1 ? 'paid' : 'settled', { timeoutMs })) ?? 'timed out',
  });
const first = order(1, { triggers: [paidAs('paid')] });
const results = async (fleet: TestFleet) =>
  (await fleet.workflows.list({ name: 'order' })).map(({ result, status }) => result ?? status);

/** The new worker takes three seconds to pick up forwarded messages. */
async function startOnNewWorker(second: typeof first) {
  // A redrive skips the dead letters of a store named "memory".
  const workflowStore = Object.assign(memoryWorkflowStore(), { name: 'shared' });
  const fleet = await startFleet(running(first), { workflowStore });
  const acquire = workflowStore.acquire.bind(workflowStore);
  workflowStore.acquire = async (key, lease) => {
    if (key.name === 'pulsework/triggers/order') {
      await new Promise<void>((resolve) => fleet.clock.setTimer(seconds(3), resolve));
    }
    return acquire(key, lease);
  };
  await fleet.deploy(running(first, second), { workers: 1 });
  for (const id of ORDERS) await fleet.worker(1).workflows.start('order', { id, input: null });
  return fleet;
}

async function payAll(fleet: TestFleet) {
  for (const id of ORDERS) await fleet.publish(payments, id, { key: id });
  await fleet.advanceBy(seconds(30));
}

test.each([
  ['its signal schema', { triggers: [paidAs('settled')], signals: { settled: z.number() } }],
  ['its trigger', { triggers: [signalOn(payments, { signal: 'settled', id: () => '' })] }],
])('a payment that the new version rejects in %s is dead-lettered, and can be redriven', async (_, faulty) => {
  const fleet = await startOnNewWorker(order(2, faulty));
  await payAll(fleet);
  expect(fleet.deadLetters('payments')).toHaveLength(ORDERS.length);
  await fleet.deploy(running(first, order(2, { triggers: [paidAs('settled')] })));
  await withLetters(fleet, (letters) => letters.redrive());
  await fleet.advanceBy(seconds(30));
  expect(await results(fleet)).toEqual(ORDERS);
});

test('a rejected payment waits in the store until the broker accepts its dead letter', async () => {
  const second = order(2, { triggers: [paidAs('settled')], signals: { settled: z.number() } });
  const fleet = await startOnNewWorker(second);
  for (const id of ORDERS) await fleet.publish(payments, id, { key: id });
  await fleet.settled();
  expect(fleet.deadLetters('payments').length).toBeLessThan(ORDERS.length);
  const end = fleet.isolateBroker();
  await fleet.advanceBy(minutes(1));
  end();
  await fleet.advanceBy(minutes(1));
  expect(fleet.deadLetters('payments')).toHaveLength(ORDERS.length);
});

test('a payment that is forwarded just before its timeout arrives in time', async () => {
  const fleet = await startOnNewWorker(order(2, { triggers: [paidAs('settled')] }, 20_500));
  await fleet.worker(1).workflows.start('order', { id: 'unpaid', input: null });
  await fleet.advanceBy(20_400);
  await payAll(fleet);
  expect(await results(fleet)).toEqual([...ORDERS, 'timed out']);
});

test('a payment that is forwarded during a rollback wins over its timeout when the release returns', async () => {
  const second = order(2, { triggers: [paidAs('settled')] }, minutes(2));
  const fleet = await startOnNewWorker(second);
  await fleet.settled();
  await fleet.deploy(running(first));
  await payAll(fleet);
  await fleet.advanceBy(minutes(3));
  await fleet.deploy(running(first, second));
  expect(await results(fleet)).toEqual(ORDERS);
});

test('a message starts one run although the new version gives it another id', async () => {
  const starting = (version: number) =>
    order(version, {
      triggers: [startOn(payments, { id: version === 1 ? (m) => m.payload : (m) => `eu-${m.payload}` })],
    });
  const fleet = await startFleet(running(starting(1)));
  await fleet.deploy(running(starting(1), starting(2)), { workers: 1 });
  await payAll(fleet);
  expect(await results(fleet)).toHaveLength(ORDERS.length);
});

const euros = topic('payments', { payload: z.object({ order: z.string(), currency: z.enum(['EUR']) }) });
const anyCurrency = topic('payments', { payload: z.object({ order: z.string(), currency: z.enum(['EUR', 'USD']) }) });
const paidIn = (source: typeof euros | typeof anyCurrency, signal: string) =>
  signalOn(source, { signal, id: ({ payload }) => payload.order, payload: ({ payload }) => payload.currency });
const inEuros = order(1, { triggers: [paidIn(euros, 'paid')] }, hours(24));
const inAnyCurrency = defineWorkflow({
  name: 'order',
  version: 2,
  input: z.unknown(),
  triggers: [paidIn(anyCurrency, 'paid')],
  run: (flow) => flow.signal('paid'),
});

async function payIn(fleet: TestFleet, currency: string) {
  const unchecked = topic('payments', { payload: z.unknown() });
  for (const id of ORDERS) await fleet.publish(unchecked, { order: id, currency }, { key: id });
  await fleet.advanceBy(seconds(30));
}

test('old workers leave a payment that only the new topic schema accepts to the new worker', async () => {
  const fleet = await startFleet(running(inEuros));
  for (const id of ORDERS.slice(0, 6)) await fleet.workflows.start('order', { id, input: null });
  await fleet.deploy(running(inEuros, inAnyCurrency), { workers: 1 });
  for (const id of ORDERS.slice(6)) await fleet.worker(1).workflows.start('order', { id, input: null });
  await payIn(fleet, 'USD');
  expect(fleet.deadLetters('payments')).toEqual([]);
  expect(await results(fleet)).toEqual(ORDERS.map(() => 'USD'));
  await payIn(fleet, 'no currency');
  expect(fleet.deadLetters('payments')).toHaveLength(ORDERS.length);
});

test('a payment that only the new topic schema accepts waits through a rollback', async () => {
  const fleet = await startFleet(running(inEuros, inAnyCurrency));
  for (const id of ORDERS) await fleet.workflows.start('order', { id, input: null });
  await fleet.deploy(running(inEuros));
  await payIn(fleet, 'USD');
  await fleet.deploy(running(inEuros, inAnyCurrency));
  await fleet.advanceBy(seconds(30));
  expect(await results(fleet)).toEqual(ORDERS.map(() => 'USD'));
});

test('a payment that old workers cannot read is dead-lettered if the new version never returns', async () => {
  const fleet = await startFleet(running(inEuros, inAnyCurrency), { workers: 1 });
  await fleet.deploy(running(inEuros));
  await payIn(fleet, 'USD');
  await fleet.advanceBy(hours(4));
  expect(fleet.deadLetters('payments')).toHaveLength(ORDERS.length);
});

test('a long rollback keeps a limited amount of payments in the store, and loses none', async () => {
  const workflowStore = Object.assign(memoryWorkflowStore(), { name: 'shared' });
  const both = running(first, order(2, { triggers: [paidAs('settled')] }));
  const fleet = await startFleet(both, { workflowStore, workers: 1 });
  const stranded = ids('new', 10);
  const handled = ids('old', 40);
  for (const id of stranded) await fleet.workflows.start('order', { id, input: null });
  await fleet.deploy(running(first));
  for (const id of handled) await fleet.workflows.start('order', { id, input: null });
  const properties = { receipt: 'x'.repeat(2 ** 19) };
  for (const id of [...stranded.slice(0, 5), ...handled, ...stranded.slice(5)]) {
    await fleet.publish(payments, id, { key: id, properties });
    await fleet.advanceBy(seconds(10));
  }
  const copies = await workflowStore.inbox({ name: 'pulsework/triggers/order', id: '2' }, 0);
  expect(JSON.stringify(copies).length).toBeLessThan(34 * 2 ** 20);
  expect(fleet.deadLetters('payments')).toHaveLength(5);
  await fleet.deploy(both);
  await withLetters(fleet, (letters) => letters.redrive());
  await fleet.advanceBy(seconds(30));
  expect((await results(fleet)).map(String).toSorted()).toEqual([...stranded, ...handled]);
});

const toCustomer = signalOn(payments, {
  signal: 'settled',
  id: ({ properties }) => properties['customer'] ?? skip('no customer'),
});
const toCustomerAsPaid = { ...toCustomer, signal: 'paid' };

test.each([
  ['both versions have', [paidAs('paid'), toCustomerAsPaid]],
  ['only the new version has', [paidAs('paid')]],
])('in a long rollback, a payment for an old run also reaches a new run by a trigger that %s', async (_, triggers) => {
  const workflowStore = Object.assign(memoryWorkflowStore(), { name: 'shared' });
  const before = order(1, { triggers });
  const both = running(before, order(2, { triggers: [paidAs('settled'), toCustomer] }));
  const fleet = await startFleet(both, { workflowStore, workers: 1 });
  await fleet.workflows.start('order', { id: 'customer', input: null });
  await fleet.deploy(running(before));
  await fleet.workflows.start('order', { id: 'old', input: null });
  const properties = { receipt: 'x'.repeat(2 ** 20) };
  for (const id of ids('other', 17)) await fleet.publish(payments, id, { key: id, properties });
  await fleet.advanceBy(minutes(2));
  await fleet.publish(payments, 'old', { key: 'old', properties: { customer: 'customer' } });
  await fleet.advanceBy(seconds(30));
  expect(fleet.deadLetters('payments')).toHaveLength(1);
  await fleet.deploy(both);
  await withLetters(fleet, (letters) => letters.redrive());
  await fleet.advanceBy(seconds(30));
  expect(await results(fleet)).toEqual(['old', 'old']);
});

const ledger = (version: number, source: typeof euros | typeof anyCurrency) =>
  defineWorkflow({
    name: 'order',
    version,
    input: z.unknown(),
    triggers: [paidIn(source, 'paid')],
    run: async (flow) => [await flow.signal('paid'), await flow.signal('paid', { timeoutMs: minutes(5) })].join(),
  });

async function payInTurn(fleet: TestFleet, currencies: readonly string[], orders = ORDERS) {
  for (const id of orders) {
    for (const currency of currencies) await fleet.publish(anyCurrency, { order: id, currency } as never, { key: id });
  }
}

test('a payment that an old worker can read does not overtake one that it has forwarded', async () => {
  const fleet = await startFleet(running(ledger(1, euros)));
  for (const id of ORDERS) await fleet.workflows.start('order', { id, input: null });
  await fleet.deploy(running(ledger(1, euros), ledger(2, anyCurrency)), { workers: 1 });
  await payInTurn(fleet, ['USD', 'EUR']);
  await fleet.advanceBy(seconds(30));
  expect(await results(fleet)).toEqual(ORDERS.map(() => 'USD,EUR'));
});

test('after a rollback, a forwarded payment holds up the later ones with its key for only a minute', async () => {
  const fleet = await startFleet(running(ledger(1, euros), ledger(2, anyCurrency)), { workers: 1 });
  await fleet.deploy(running(ledger(1, euros)));
  await fleet.workflows.start('order', { id: 'a', input: null });
  await payInTurn(fleet, ['USD', 'EUR', 'USD', 'EUR'], ['a']);
  await fleet.advanceBy(seconds(75));
  expect(await results(fleet)).toEqual(['EUR,EUR']);
});

describe('without a new version', () => {
  const widened = running(ledger(1, anyCurrency));

  async function deployHalfway(before: FleetRelease, after: FleetRelease) {
    const workflowStore = Object.assign(memoryWorkflowStore(), { name: 'shared' });
    const fleet = await startFleet(before, { workflowStore });
    for (const id of ORDERS) await fleet.workflows.start('order', { id, input: null });
    await fleet.deploy(after, { workers: 1 });
    return fleet;
  }

  const inValibot = (...currencies: string[]) =>
    topic('payments', { payload: v.object({ order: v.string(), currency: v.picklist(currencies) }) }) as never;

  test.each([
    ['Zod', euros, anyCurrency],
    ['Valibot', inValibot('EUR'), inValibot('EUR', 'USD')],
  ])('payments that only the new %s schema accepts arrive in order when the rollout ends', async (_, narrow, wide) => {
    const after = running(ledger(1, wide));
    const fleet = await deployHalfway(running(ledger(1, narrow)), after);
    await payInTurn(fleet, ['USD', 'EUR']);
    await fleet.advanceBy(seconds(30));
    await fleet.deploy(after);
    expect(fleet.deadLetters('payments')).toEqual([]);
    expect(await results(fleet)).toEqual(ORDERS.map(() => 'USD,EUR'));
  });

  test('a payment that waits for the rollout wins over its timeout', async () => {
    const impatient = (source: typeof euros | typeof anyCurrency) =>
      running(order(1, { triggers: [paidIn(source, 'paid')] }, minutes(1)));
    const after = impatient(anyCurrency);
    const fleet = await deployHalfway(impatient(euros), after);
    await payIn(fleet, 'USD');
    await fleet.advanceBy(minutes(1));
    await fleet.deploy(after);
    expect(await results(fleet)).toEqual(ORDERS.map(() => 'USD'));
  });

  test('a payment that no release accepts is dead-lettered when the rollout ends', async () => {
    const fleet = await deployHalfway(running(ledger(1, euros)), widened);
    await payIn(fleet, 'no currency');
    await fleet.deploy(widened);
    expect(fleet.deadLetters('payments')).toHaveLength(ORDERS.length);
  });

  test('after a rollback, the waiting payments are dead-lettered, and can be redriven', async () => {
    const before = running(ledger(1, euros));
    const fleet = await deployHalfway(before, widened);
    await payIn(fleet, 'USD');
    await fleet.deploy(before);
    await fleet.advanceBy(minutes(1));
    expect(fleet.deadLetters('payments')).not.toEqual([]);
    await fleet.deploy(widened);
    await withLetters(fleet, (letters) => letters.redrive());
    await fleet.advanceBy(minutes(6));
    expect(await results(fleet)).toEqual(ORDERS.map(() => 'USD,'));
  });

  test('a rollout that resumes right after its rollback loses no payment', async () => {
    const fleet = await deployHalfway(widened, running(ledger(1, euros)));
    await fleet.deploy(running(ledger(1, euros)));
    await fleet.deploy(widened, { workers: 1 });
    await payIn(fleet, 'USD');
    await fleet.deploy(widened);
    expect(fleet.deadLetters('payments')).toEqual([]);
  });

  test('a release that narrows the schema by mistake loses no payment before its rollback', async () => {
    const fleet = await deployHalfway(widened, running(ledger(1, euros)));
    await payInTurn(fleet, ['USD', 'EUR']);
    await fleet.advanceBy(seconds(30));
    await fleet.deploy(widened);
    expect(await results(fleet)).toEqual(ORDERS.map(() => 'USD,EUR'));
  });

  test('the widened schema of a topic that only an older version reads loses no payment', async () => {
    const newest = order(2, {});
    const after = running(order(1, { triggers: [paidIn(anyCurrency, 'paid')] }), newest);
    const fleet = await deployHalfway(running(inEuros), running(inEuros, newest));
    await fleet.deploy(running(inEuros, newest));
    await fleet.deploy(after, { workers: 1 });
    await payIn(fleet, 'USD');
    await fleet.deploy(after);
    expect(await results(fleet)).toEqual(ORDERS.map(() => 'USD'));
  });

  const Payment = z.object({ order: z.string(), currency: z.literal('EUR') });
  const PaymentFields = { order: v.string(), currency: v.literal('EUR') };

  test.each<[string, (nowMs: number) => unknown]>([
    ['a Zod bound', (nowMs) => Payment.extend({ sentMs: z.number().min(nowMs).optional() })],
    ['a Zod example', (nowMs) => Payment.meta({ examples: [{ order: nowMs.toString(36), currency: 'EUR' }] })],
    ['a Zod description', (nowMs) => Payment.describe(`Build ${nowMs.toString(36)}`)],
    [
      'a Valibot bound',
      (nowMs) => v.object({ ...PaymentFields, sent: v.optional(v.pipe(v.date(), v.minValue(new Date(nowMs)))) }),
    ],
  ])('an invalid payment is dead-lettered at once although %s differs between workers', async (_, schemaAt) => {
    let startedMs = Date.UTC(2026, 0);
    const source = () => topic('payments', { payload: schemaAt((startedMs += 1_001)) as never }) as never;
    const fleet = await startFleet(() => running(ledger(1, source())));
    await payIn(fleet, 'no currency');
    expect(fleet.deadLetters('payments')).toHaveLength(ORDERS.length);
  });

  if (IS_FULL) {
    test('a rollout that stops halfway holds up a payment for half an hour', async () => {
      const starting = (source: typeof euros | typeof anyCurrency) =>
        running(order(1, { triggers: [startOn(source, { id: ({ payload }) => payload.order })] }));
      const fleet = await startFleet(starting(euros), { workers: 1 });
      await fleet.scale(2, starting(anyCurrency));
      await payIn(fleet, 'USD');
      await fleet.advanceBy(minutes(29));
      expect(fleet.deadLetters('payments')).toEqual([]);
      await fleet.advanceBy(minutes(1));
      expect(fleet.deadLetters('payments')).not.toEqual([]);
      expect(fleet.deadLetters('payments').length + (await results(fleet)).length).toBe(ORDERS.length);
    });
  }
});

describe.each([
  ['the same version', 1],
  ['a new version', 2],
])('with a wider schema for callbacks in %s', (_, version) => {
  const awaiting = (source: typeof euros | typeof anyCurrency, ownVersion: number) =>
    defineWorkflow({
      name: 'order',
      version: ownVersion,
      input: z.unknown(),
      triggers: [resolveOn(source, { callback: 'payment', key: ({ payload }) => payload.order })],
      async run(flow) {
        const payload = z.object({ currency: z.string() });
        const { result } = await flow.callback('payment', { key: flow.id, payload, timeoutMs: minutes(1) });
        return (await result)?.currency ?? 'timed out';
      },
    });

  test('an answer that old workers cannot read waits for the rollout, and wins over its timeout', async () => {
    const before = awaiting(euros, 1);
    const after = running(awaiting(anyCurrency, version), ...(version > 1 ? [before] : []));
    const fleet = await startFleet(running(before));
    await fleet.deploy(after, { workers: 1 });
    for (const id of ORDERS) await fleet.worker(1).workflows.start('order', { id, input: null });
    await payIn(fleet, 'USD');
    await fleet.advanceBy(minutes(1));
    await fleet.deploy(after);
    expect(await results(fleet)).toEqual(ORDERS.map(() => 'USD'));
    await payIn(fleet, 'no currency');
    expect(fleet.deadLetters('payments')).toHaveLength(ORDERS.length);
  });
});
