// The callback recipes of docs/guides/workflows/workflow-callbacks.md on three workers.
import { aesGcmCodec, days, hours, minutes, seconds, topic } from 'pulsework';
import type { TestFleet } from 'pulsework/testing';
import {
  Workflow,
  defineWorkflow,
  memoryWorkflowStore,
  resolveOn,
  workflowContract,
  type ExtendedFlow,
} from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { IS_FULL } from '../../support/sample.js';
import { EVENTS, SHORT_EVENTS, stayDown } from '../support/events.js';
import { ids, running, startFleet } from '../support/story.js';

/** `npm test` takes only the crash. */
const sample = (events: typeof EVENTS) => events.filter(([name]) => IS_FULL || name.includes('crash'));

const Decision = z.object({ by: z.string() });
const contract = workflowContract({ name: 'expense', version: 1, input: z.null() });

const resultOf = async (fleet: TestFleet, name: string, id: string) =>
  (await fleet.workflows.describe(name, id))?.result;

async function expenses(config = {}, workflowStore = memoryWorkflowStore()) {
  const tokens = new Map<string, string>();
  const paid: string[] = [];
  @Workflow('expense', contract)
  class Expense {
    async run(flow: ExtendedFlow<Expense>) {
      const { token, result } = await flow.callback('approval', { payload: Decision, timeoutMs: days(2) });
      await flow.step('ask', () => void tokens.set(flow.id, token));
      const decision = await result;
      if (decision === undefined) return 'expired';
      await flow.step('pay', () => paid.push(`${flow.id} ${decision.by}`));
      return decision.by;
    }
  }
  const fleet = await startFleet({ ...running(Expense), ...config }, { workflowStore });
  const client = await fleet.connectClient([contract]);
  await client.start(contract, { id: 'a', input: null });
  await fleet.advanceBy(seconds(1));
  return { fleet, client, paid, token: tokens.get('a')! };
}

describe('a webhook', () => {
  it.each(sample(EVENTS))('answers once with a link that was sent before %s', async (_, event) => {
    const { fleet, client, paid, token } = await expenses();
    await event(fleet);
    await fleet.advanceBy(minutes(1));
    const outcomes = await fleet.run(Promise.all(['ann', 'bob', 'cy'].map((by) => client.resolve(token, { by }))));
    await fleet.advanceBy(minutes(1));
    expect(outcomes).toEqual(['accepted', 'repeated', 'repeated']);
    expect(paid).toEqual(['a ann']);
    expect(await client.resolve(token, { by: 'ann' })).toBe('repeated');
  });

  it('an answer whose call timed out without workers counts, although the deadline passes before they return', async () => {
    const { fleet, client, paid, token } = await expenses();
    await fleet.scale(0);
    const failure = await client
      .resolve(token, { by: 'ann' }, { timeoutMs: seconds(10) })
      .catch((error: unknown) => error);
    expect(failure).toMatchObject({ code: 'CALL_TIMED_OUT' });
    expect(String(failure)).not.toContain(token);
    await stayDown(fleet, days(3));
    await fleet.advanceBy(minutes(1));
    expect([paid, await client.resolve(token, { by: 'ann' })]).toEqual([['a ann'], 'repeated']);
  });

  it.each(['cancel', 'terminate', 'timeout'] as const)('hears "gone" after a %s', async (end) => {
    const { fleet, client, paid, token } = await expenses();
    await (end === 'timeout' ? fleet.advanceBy(days(2.1)) : client[end](contract, 'a'));
    expect([await client.resolve(token, { by: 'ann' }), paid]).toEqual(['gone', []]);
  });

  it('an invalid body does not use up the link', async () => {
    const { client, token } = await expenses();
    await expect(client.resolve(token, { by: 1 })).rejects.toMatchObject({ code: 'WORKFLOW_VALUE_INVALID' });
    expect(await client.resolve(token, { by: 'ann' })).toBe('accepted');
  });

  it('leaves neither its token nor its answer in an encrypted store', async () => {
    const workflowCodec = aesGcmCodec({ keys: { k1: Buffer.alloc(32, 1).toString('base64') }, encryptWith: 'k1' });
    const store = memoryWorkflowStore();
    const { fleet, token } = await expenses({ workflowCodec }, store);
    expect(await fleet.workflows.resolve(token, { by: 'annabel' })).toBe('accepted');
    const stored = JSON.stringify(await store.read({ name: 'expense', id: 'a' }));
    expect([stored.includes(token), stored.includes('annabel')]).toEqual([false, false]);
  });
});

const Payment = z.object({ paymentId: z.string(), status: z.string() });
const payments = topic('payment-events', { payload: Payment });
const trigger = resolveOn(payments, { callback: 'payment', key: ({ payload }) => payload.paymentId });

/** The provider takes 10 s to return the id of a payment. */
const checkout = (version = 1, triggers = [trigger]) =>
  defineWorkflow({
    name: 'checkout',
    version,
    input: z.null(),
    triggers,
    async run(flow) {
      await flow.sleep('pay', seconds(10));
      if (triggers.length === 0) return 'no callback';
      const { result } = await flow.callback('payment', { key: flow.id, payload: Payment, timeoutMs: hours(1) });
      return (await result)?.status ?? 'timed out';
    },
  });

const pay = (fleet: TestFleet, paymentId: string, status = `paid ${paymentId}`) =>
  fleet.publish(payments, { paymentId, status }, { key: paymentId });

describe("a provider's event", () => {
  it.each(sample(SHORT_EVENTS))('reaches its order before or during the wait, through %s', async (_, event) => {
    const fleet = await startFleet(running(checkout()));
    const orders = ids('order', 6);
    for (const id of orders) await fleet.workflows.start('checkout', { id, input: null });
    for (const id of orders.slice(0, 2)) await pay(fleet, id);
    await fleet.advanceBy(seconds(10) - 1);
    for (const id of orders.slice(2, 4)) await pay(fleet, id);
    await event(fleet);
    for (const id of orders.slice(4)) await pay(fleet, id);
    for (const id of orders) await pay(fleet, id, 'refunded');
    await fleet.advanceBy(minutes(5));
    for (const id of orders) expect(await resultOf(fleet, 'checkout', id)).toBe(`paid ${id}`);
  });

  it('an event that was published in time wins over the timeout after a day without workers', async () => {
    const fleet = await startFleet(running(checkout()));
    await fleet.workflows.start('checkout', { id: 'a', input: null });
    await fleet.advanceBy(minutes(1));
    await fleet.scale(0);
    await pay(fleet, 'a');
    await stayDown(fleet, days(1));
    await fleet.advanceBy(minutes(1));
    expect(await resultOf(fleet, 'checkout', 'a')).toBe('paid a');
  });

  it('reaches the runs of a new version while the rollout stands halfway', async () => {
    const fleet = await startFleet(running(checkout(1, [])));
    await fleet.deploy(running(checkout(1, []), checkout(2)), { workers: 1 });
    const orders = ids('order', 8);
    for (const id of orders) await fleet.worker(1).workflows.start('checkout', { id, input: null });
    for (const id of orders) await pay(fleet, id);
    await fleet.advanceBy(minutes(1));
    for (const id of orders) expect(await resultOf(fleet, 'checkout', id)).toBe(`paid ${id}`);
  });

  it('outlasts a pause over the weekend that begins before the callback', async () => {
    const fleet = await startFleet({ ...running(checkout()), status: false });
    await fleet.workflows.start('checkout', { id: 'a', input: null });
    await fleet.workflows.pause('checkout', 'a');
    await pay(fleet, 'a');
    await fleet.advanceBy(days(3));
    await fleet.workflows.unpause('checkout', 'a');
    await fleet.advanceBy(minutes(1));
    expect(await resultOf(fleet, 'checkout', 'a')).toBe('paid a');
  });

  it('waits for a workflow that is paused for days, and then leaves nothing in the store', async () => {
    const workflowStore = memoryWorkflowStore();
    const fleet = await startFleet({ ...running(checkout()), status: false }, { workflowStore });
    await fleet.workflows.start('checkout', { id: 'a', input: null });
    await fleet.advanceBy(minutes(1));
    await fleet.workflows.pause('checkout', 'a');
    await pay(fleet, 'a');
    await pay(fleet, 'b');
    await fleet.advanceBy(days(8));
    await fleet.workflows.unpause('checkout', 'a');
    await fleet.workflows.start('checkout', { id: 'b', input: null });
    await fleet.advanceBy(days(15));
    expect([await resultOf(fleet, 'checkout', 'a'), await resultOf(fleet, 'checkout', 'b')]).toEqual([
      'paid a',
      'timed out',
    ]);
    expect(await workflowStore.list({ name: 'pulsework/callbacks/checkout', limit: 10 })).toEqual([]);
  });
});
