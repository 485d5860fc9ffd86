// Tests the two-week workflow in virtual time, without an external broker.
import 'reflect-metadata';
import { days, hours } from 'pulsework';
import { replayHistory, testWorkflow, workflowCrashes, type CrashScenario } from 'pulsework/testing';
import { expect, it } from 'vitest';
import { FulfilOrder, type Order, type Payments, type Stock } from './services.js';

const ORDER: Order = { id: 'A-1', item: 'lamp', amount: 40 };
const START = { id: ORDER.id, input: ORDER };

/** Creates the workflow with fake services that log their calls. */
function shop() {
  const log: string[] = [];
  const payments: Payments = {
    charge: async (order) => (log.push(`charged ${order.id}`), { id: `ch-${order.id}` }),
    refund: async (chargeId) => void log.push(`refunded ${chargeId}`),
  };
  const stock: Stock = {
    reserve: async (order) => void log.push(`reserved ${order.item}`),
    release: async (orderId) => void log.push(`released ${orderId}`),
  };
  return { log, resolve: () => new FulfilOrder(payments, stock) };
}

it('the workflow sends the receipt two weeks after the order was packed', async () => {
  const { log, resolve } = shop();
  await using test = await testWorkflow(FulfilOrder, { resolve });
  await test.start(FulfilOrder, START);
  await test.signal(FulfilOrder, 'A-1', 'packed', { by: 'dock-3' });
  expect(await test.query(FulfilOrder, 'A-1', 'stage')).toBe('packed by dock-3');
  await test.advanceBy(days(14) - 1);
  expect(await test.published('receipts')).toEqual([]);

  expect(await test.result(FulfilOrder, 'A-1')).toEqual({ orderId: 'A-1', chargeId: 'ch-A-1' });
  expect(await test.published('receipts')).toEqual([{ orderId: 'A-1', chargeId: 'ch-A-1' }]);
  expect(log).toEqual(['charged A-1', 'reserved lamp']);
});

it('the workflow compensates an order that is not packed within two days', async () => {
  const { log, resolve } = shop();
  await using test = await testWorkflow(FulfilOrder, { resolve });
  await test.start(FulfilOrder, START);
  await test.advanceBy(hours(48));

  await expect(test.result(FulfilOrder, 'A-1')).rejects.toThrow(/never packed/);
  expect(log).toEqual(['charged A-1', 'reserved lamp', 'released A-1', 'refunded ch-A-1']);
});

it("a cancelled order is refunded although the bank's answers were lost", async () => {
  const charges = new Set<string>();
  let losesAnswers = true;
  const payments: Payments = {
    async charge(_order, idempotencyKey) {
      charges.add(idempotencyKey);
      if (losesAnswers) throw new Error('connection reset');
      return { id: idempotencyKey };
    },
    refund: async (chargeId) => void charges.delete(chargeId),
  };
  const stock: Stock = { reserve: async () => {}, release: async () => {} };
  await using test = await testWorkflow(FulfilOrder, { resolve: () => new FulfilOrder(payments, stock) });
  const order = await test.start(FulfilOrder, START);
  await test.advanceBy(hours(2));
  expect(await order.describe()).toMatchObject({ status: 'stuck' });
  expect(charges.size).toBe(1);

  losesAnswers = false;
  await test.cancel(FulfilOrder, 'A-1');
  await test.workflows.retry(FulfilOrder, 'A-1');
  await test.advanceBy(hours(1));

  expect(await order.describe()).toMatchObject({ status: 'cancelled' });
  expect(charges.size).toBe(0);
});

it('the workflow resumes after a restart', async () => {
  const { log, resolve } = shop();
  await using test = await testWorkflow(FulfilOrder, { resolve });
  await test.start(FulfilOrder, START);
  test.kill();
  await test.restart();
  await test.signal(FulfilOrder, 'A-1', 'packed', { by: 'dock-3' });

  expect(await test.result(FulfilOrder, 'A-1')).toMatchObject({ orderId: 'A-1' });
  expect(log).toEqual(['charged A-1', 'reserved lamp']);
});

it('an unpacked order is refunded and its stock released, even if the worker crashes at any of its first 20 calls', async () => {
  const events = [{ afterMs: 1_000, workflow: FulfilOrder, id: 'A-1', start: ORDER }];
  const scenario = (): CrashScenario & { readonly log: string[] } => {
    const { log, resolve } = shop();
    return { definitions: [FulfilOrder], resolve: () => resolve, events, lastsMs: hours(50), log };
  };
  // Crash only in the first 20 calls. The later ones are mostly idle polling during the two-day wait.
  const calls = (count: number) => Array.from({ length: Math.min(count, 20) }, (_, i) => i + 1);
  for await (const { scenario: world, run } of workflowCrashes(scenario, { faults: ['process-gone'], calls })) {
    expect(run.violations).toEqual([]);
    expect(run.workflows.map(({ status }) => status)).toEqual(['failed']);
    expect([...new Set(world.log)]).toEqual(['charged A-1', 'reserved lamp', 'released A-1', 'refunded ch-A-1']);
  }
});

it('a recorded history replays against the current code', async () => {
  const { resolve } = shop();
  await using test = await testWorkflow(FulfilOrder, { resolve });
  await test.start(FulfilOrder, START);

  await replayHistory(FulfilOrder, await test.history(FulfilOrder, 'A-1'), { resolve });
});
