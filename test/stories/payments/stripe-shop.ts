// Three workers that run the samples of docs/guides/workflows/payments.md with the example's `StripeBank`, the real `stripe`
// client and the example's model of Stripe.
import { hours, poison } from 'pulsework';
import { StripeBank } from '../../../examples/23-stripe-payments/stripe-bank.js';
import { StripeModel } from '../../../examples/23-stripe-payments/stripe-model.js';
import { stayDown } from '../support/events.js';
import { loadRecipe } from '../support/runbook-commands.js';
import { running, startFleet } from '../support/story.js';
import type { PaymentService } from './payment-service.js';
import { PRICE } from './unreliable-bank.js';

export const ID = 'A-1';
export const CUSTOMER = 'cus_1';

type ServiceClass = new (payments: PaymentService) => { run(): Promise<void> };

const { Payments } = loadRecipe('payments', 'payments.ts') as { Payments: new (bank: StripeBank) => PaymentService };

async function connectToStripe() {
  const fleet = await startFleet({ handlers: [], status: false });
  const stripe = new StripeModel(fleet.clock);
  const payer = { customerId: CUSTOMER, paymentMethodId: 'pm_1' };
  const payments = new Payments(new StripeBank(stripe.client, async () => payer));
  return { fleet, stripe, payer, payments, skipHours: (count: number) => stayDown(fleet, hours(count)) };
}

export async function openStripeCheckout() {
  const shop = await connectToStripe();
  const { fleet, stripe, payments } = shop;
  const warehouse = { hasStock: true, isShipped: false };
  const ship = () => {
    warehouse.isShipped = warehouse.hasStock;
    return warehouse.hasStock || poison('out of stock');
  };
  const hasShipped = () => warehouse.isShipped;
  const declared = { ship, hasShipped, waitForRequestTimeout: () => undefined };
  const { Checkout } = loadRecipe('payments', 'checkout.ts', declared) as { Checkout: ServiceClass };
  await fleet.deploy({ ...running(Checkout), resolve: () => new Checkout(payments), status: false });
  return {
    ...shop,
    warehouse,
    place: () => fleet.workflows.start('checkout', { id: ID, input: { id: ID, cents: PRICE } }),
    order: () => fleet.workflows.handle('checkout', ID),
    /** Waits until a failing step has used up its attempts. */
    async outcome() {
      await fleet.advanceBy(hours(2));
      const record = await fleet.workflows.describe('checkout', ID);
      return { status: record?.status, balance: stripe.balanceOf(ID), isShipped: warehouse.isShipped };
    },
  };
}

export async function openStripeBilling() {
  const shop = await connectToStripe();
  const { fleet, payments } = shop;
  const cancelledIds = new Set<string>();
  const isCancelled = async (id: string) => cancelledIds.has(id);
  const { Billing } = loadRecipe('payments', 'billing.ts', { isCancelled }) as { Billing: ServiceClass };
  await fleet.deploy({ handlers: [Billing], resolve: () => new Billing(payments), status: false });
  return {
    ...shop,
    cancelledIds,
    place: async (id: string) => {
      await fleet.publish('orders', { id, cents: PRICE });
      await fleet.advanceBy(hours(2));
    },
  };
}
