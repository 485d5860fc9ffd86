// The checkout of docs/guides/workflows/payments.md on Stripe. Each order ends with the right balance, or waits for an operator.
import { describe, expect, it } from 'vitest';
import { CUSTOMER, ID, openStripeCheckout } from './stripe-shop.js';
import { PRICE } from './unreliable-bank.js';

const SHIPPED = { status: 'completed', balance: PRICE, isShipped: true };
const HELD = { status: 'stuck', balance: 0, isShipped: false };
const FAILED = { status: 'failed', balance: 0, isShipped: false };
const CANCELLED = { status: 'cancelled', balance: 0, isShipped: false };

describe.each(['processing', 'requires_action'] as const)('an order whose payment is "%s"', (status) => {
  async function pendingOrder() {
    const shop = await openStripeCheckout();
    shop.stripe.nextCharges.push(status);
    await shop.place();
    expect(await shop.outcome()).toEqual(HELD);
    return shop;
  }

  it('is not charged again after the key has expired, and ships once it is paid', async () => {
    const shop = await pendingOrder();
    await shop.skipHours(48);
    await shop.order().resume();
    expect(await shop.outcome()).toEqual(HELD);
    shop.stripe.settle(ID, 'succeeded');

    await shop.order().resume();

    expect(await shop.outcome()).toEqual(SHIPPED);
    expect(shop.stripe.payments).toHaveLength(1);
  });

  it('fails if the payment fails on the same day', async () => {
    const shop = await pendingOrder();
    shop.stripe.settle(ID, 'failed');

    await shop.order().resume();

    expect(await shop.outcome()).toEqual(FAILED);
  });

  it.each([
    { action: 'resume', expected: SHIPPED, count: 2 },
    { action: 'cancel', expected: CANCELLED, count: 1 },
  ] as const)(
    'pays anew on resume, but not on cancel, if the payment fails days later: $action',
    async ({ action, expected, count }) => {
      const shop = await pendingOrder();
      await shop.skipHours(72);
      shop.stripe.settle(ID, 'failed');

      if (action === 'cancel') await shop.order().cancel();
      await shop.order().resume();

      expect(await shop.outcome()).toEqual(expected);
      expect(shop.stripe.payments).toHaveLength(count);
    },
  );

  it('waits after a cancellation, and is refunded once it is paid', async () => {
    const shop = await pendingOrder();
    await shop.order().cancel();
    expect(await shop.outcome()).toEqual(HELD);
    shop.stripe.settle(ID, 'succeeded');

    await shop.order().resume();

    expect(await shop.outcome()).toEqual(CANCELLED);
  });
});

describe('a declined card', () => {
  it('fails the order, which a retry pays with a new card', async () => {
    const shop = await openStripeCheckout();
    shop.stripe.nextCharges.push('declined');
    await shop.place();
    expect(await shop.outcome()).toEqual(FAILED);
    shop.payer.paymentMethodId = 'pm_2';

    await shop.order().retry();

    expect(await shop.outcome()).toEqual(SHIPPED);
  });

  it('lets a cancelled order end after the answer was lost', async () => {
    const shop = await openStripeCheckout();
    shop.stripe.nextCharges.push('declined');
    shop.stripe.network = 'fails after a write';
    await shop.place();
    expect(await shop.outcome()).toEqual(HELD);
    shop.stripe.network = 'up';

    await shop.order().cancel();
    await shop.order().resume();

    expect(await shop.outcome()).toEqual(CANCELLED);
  });
});

it.each([
  { laterPayments: 11, action: 'resume', expected: SHIPPED },
  { laterPayments: 11, action: 'cancel', expected: CANCELLED },
  { laterPayments: 211, action: 'resume', expected: SHIPPED },
] as const)(
  'a lost payment is found behind $laterPayments later ones, on $action after a weekend',
  async ({ laterPayments, action, expected }) => {
    const shop = await openStripeCheckout();
    shop.stripe.network = 'fails after a write';
    await shop.place();
    expect(await shop.outcome()).toEqual({ ...HELD, balance: PRICE });
    await shop.skipHours(60);
    shop.stripe.network = 'up';
    for (let index = 0; index < laterPayments; index++) shop.stripe.addPayment(CUSTOMER, `B-${index}`, PRICE);

    if (action === 'cancel') await shop.order().cancel();
    await shop.order().resume();

    expect(await shop.outcome()).toEqual(expected);
  },
);

describe('a 500 from Stripe', () => {
  it('holds the order through a resume on the same day, but not on the next', async () => {
    const shop = await openStripeCheckout();
    shop.stripe.nextCharges.push('500');
    await shop.place();
    expect(await shop.outcome()).toEqual(HELD);
    await shop.order().resume();
    expect(await shop.outcome()).toEqual(HELD);
    await shop.skipHours(24);

    await shop.order().resume();

    expect(await shop.outcome()).toEqual(SHIPPED);
  });

  it('ships the order with one payment if the request has charged', async () => {
    const shop = await openStripeCheckout();
    shop.stripe.nextCharges.push('500 after charging');

    await shop.place();

    expect(await shop.outcome()).toEqual(SHIPPED);
  });
});

describe('an order that is out of stock', () => {
  async function unshippableOrder(refund: 'pending' | 'failed' | '500') {
    const shop = await openStripeCheckout();
    shop.warehouse.hasStock = false;
    shop.stripe.nextRefunds.push(refund);
    await shop.place();
    return shop;
  }

  it('ends with a pending refund, and pays again in a retry', async () => {
    const shop = await unshippableOrder('pending');
    expect(await shop.outcome()).toEqual(FAILED);
    shop.warehouse.hasStock = true;

    await shop.order().retry();

    expect(await shop.outcome()).toEqual(SHIPPED);
  });

  it.each(['failed', '500'] as const)('is held if its refund gets "%s", and refunded a day later', async (refund) => {
    const shop = await unshippableOrder(refund);
    expect(await shop.outcome()).toEqual({ ...HELD, balance: PRICE });
    await shop.skipHours(24);

    await shop.order().resume();

    expect(await shop.outcome()).toEqual(FAILED);
  });

  it('cannot be refunded again on the day on which its refund has failed, and the caller learns that', async () => {
    const shop = await unshippableOrder('pending');
    expect(await shop.outcome()).toEqual(FAILED);
    shop.stripe.failRefunds(ID);

    await expect(shop.payments.refundIfPaid(ID)).rejects.toThrow('refund re_1 has the status "failed"');

    await shop.skipHours(24);
    await shop.payments.refundIfPaid(ID);
    expect(await shop.outcome()).toEqual(FAILED);
  });
});
