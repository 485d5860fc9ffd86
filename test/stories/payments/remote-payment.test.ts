// The remote payment of docs/guides/workflows/remote-steps.md, as it is printed, while the bank loses its answers.
import { minutes, topic } from 'pulsework';
import { defineWorkflow, type ExtendedFlow } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { loadRecipe } from '../support/runbook-commands.js';
import { running, startFleet } from '../support/story.js';

/** Longer than the attempts of a handler last. */
const OUTAGE_MS = minutes(120);

async function placeOrder(losesAnswersTo: 'charges' | 'refunds') {
  const bank = { chargeKeys: new Set<string>(), refundKeys: new Set<string>(), hasRecovered: false };
  const book = (kind: typeof losesAnswersTo, keys: Set<string>) => async (_: string, idempotencyKey: string) => {
    keys.add(idempotencyKey);
    if (kind === losesAnswersTo && !bank.hasRecovered) throw new Error('the gateway timed out');
    return 'payment-1';
  };
  const { charge, Payments } = loadRecipe('remote-steps', 'payments.ts', {
    chargeCard: book('charges', bank.chargeKeys),
    refundPayment: book('refunds', bank.refundKeys),
  }) as { charge: (flow: ExtendedFlow, orderId: string) => Promise<string>; Payments: new () => object };
  const fulfil = defineWorkflow({
    name: 'fulfil-order',
    version: 1,
    input: z.null(),
    publishes: [topic('charges'), topic('refunds')],
    async run(flow) {
      await charge(flow, flow.id);
      await flow.signal('packed');
    },
  });
  const fleet = await startFleet({ handlers: [Payments], ...running(fulfil) });
  const order = await fleet.workflows.start(fulfil, { id: 'A-1', input: null });
  const outcome = async () => ({
    status: (await order.describe())?.status,
    charges: bank.chargeKeys.size,
    refunds: bank.refundKeys.size,
  });
  const recoverAndResume = async () => {
    bank.hasRecovered = true;
    await order.resume();
    await fleet.advanceBy(minutes(1));
  };
  return { bank, fleet, order, outcome, recoverAndResume };
}

describe('a remote payment whose answers are lost', () => {
  it.each([
    { moment: 'between its attempts', afterMs: 100 },
    { moment: 'after its last attempt', afterMs: minutes(10) },
  ])('is held with its key, and refunded after a cancellation $moment and a resume', async ({ afterMs }) => {
    const { bank, fleet, order, outcome, recoverAndResume } = await placeOrder('charges');
    await fleet.advanceBy(afterMs);

    await order.cancel();
    await fleet.advanceBy(OUTAGE_MS);

    expect(await outcome()).toEqual({ status: 'stuck', charges: 1, refunds: 0 });
    expect(new Set(fleet.logs.flatMap(({ fields }) => fields['idempotencyKey'] ?? []))).toEqual(bank.chargeKeys);
    await recoverAndResume();
    expect(await outcome()).toEqual({ status: 'cancelled', charges: 1, refunds: 1 });
  });

  it('is charged once after a resume without a cancellation', async () => {
    const { fleet, order, outcome, recoverAndResume } = await placeOrder('charges');
    await fleet.advanceBy(OUTAGE_MS);
    expect(await outcome()).toMatchObject({ status: 'stuck' });

    await recoverAndResume();
    await order.signal('packed');
    await fleet.advanceBy(minutes(1));

    expect(await outcome()).toEqual({ status: 'completed', charges: 1, refunds: 0 });
  });
});

it('a remote refund whose answers are lost is held, and keeps its key after a resume', async () => {
  const { fleet, order, outcome, recoverAndResume } = await placeOrder('refunds');
  await fleet.advanceBy(minutes(1));

  await order.cancel();
  await fleet.advanceBy(OUTAGE_MS);

  expect(await outcome()).toEqual({ status: 'stuck', charges: 1, refunds: 1 });
  await recoverAndResume();
  expect(await outcome()).toEqual({ status: 'cancelled', charges: 1, refunds: 1 });
});
