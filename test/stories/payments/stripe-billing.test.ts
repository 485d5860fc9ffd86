// The handler of docs/guides/workflows/payments.md on Stripe. Each order has the right balance, or becomes a dead letter.
import { minutes } from 'pulsework';
import { DeadLetters } from 'pulsework/operations';
import type { TestFleet } from 'pulsework/testing';
import { describe, expect, it } from 'vitest';
import { ID, openStripeBilling } from './stripe-shop.js';
import { PRICE } from './unreliable-bank.js';

const NEW_ID = `${ID}/2`;

const deadLetterReasons = (fleet: TestFleet) => fleet.deadLetters('orders').map(({ reason }) => reason);

async function redrive(fleet: TestFleet): Promise<void> {
  const result = await fleet.operate((config, transport) => new DeadLetters({ ...config, transport }).redrive());
  expect(result).toMatchObject({ completed: 1, failed: 0 });
  await fleet.advanceBy(minutes(1));
}

describe('an order that is refunded and then reinstated', () => {
  async function refundedOrder() {
    const shop = await openStripeBilling();
    await shop.place(ID);
    await shop.payments.refundIfPaid(ID);
    expect(shop.stripe.balanceOf(ID)).toBe(0);
    return shop;
  }

  it('is paid under a new reference', async () => {
    const { fleet, stripe, place } = await refundedOrder();

    await place(NEW_ID);

    expect(stripe.balanceOf(NEW_ID)).toBe(PRICE);
    expect(deadLetterReasons(fleet)).toEqual([]);
  });

  it('becomes a dead letter under its old reference', async () => {
    const { fleet, stripe, place } = await refundedOrder();

    await place(ID);

    expect(stripe.balanceOf(ID)).toBe(0);
    expect(deadLetterReasons(fleet)).toEqual(['payment pi_1 was refunded; charge again with a new reference']);
  });
});

it('a declined order is paid once under a new reference, although its dead letter is redriven', async () => {
  const { fleet, stripe, payer, cancelledIds, place, skipHours } = await openStripeBilling();
  stripe.nextCharges.push('declined');
  await place(ID);
  expect(deadLetterReasons(fleet)).toEqual(['payment declined: card_declined']);
  payer.paymentMethodId = 'pm_2';
  cancelledIds.add(ID);

  await place(NEW_ID);
  await skipHours(25);
  await redrive(fleet);

  expect(stripe.balanceOf(ID)).toBe(0);
  expect(stripe.balanceOf(NEW_ID)).toBe(PRICE);
});

it('a pending debit becomes a dead letter, and a redrive finds it once it is paid', async () => {
  const { fleet, stripe, place, skipHours } = await openStripeBilling();
  stripe.nextCharges.push('processing');
  await place(ID);
  expect(deadLetterReasons(fleet)).toEqual([expect.stringContaining('is still pending')]);
  await skipHours(72);
  stripe.settle(ID, 'succeeded');

  await redrive(fleet);

  expect(stripe.payments).toHaveLength(1);
  expect(stripe.balanceOf(ID)).toBe(PRICE);
  expect(deadLetterReasons(fleet)).toHaveLength(1);
});
