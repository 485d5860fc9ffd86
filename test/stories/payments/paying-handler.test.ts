// The handler of docs/guides/workflows/payments.md, as it is printed, after the answer to its charge was lost.
import { days, hours, minutes, seconds } from 'pulsework';
import { DeadLetters } from 'pulsework/operations';
import { expect, it } from 'vitest';
import { stayDown } from '../support/events.js';
import type { PaymentService } from './payment-service.js';
import { loadRecipe } from '../support/runbook-commands.js';
import { startFleet } from '../support/story.js';
import { PRICE, UnreliableBank } from './unreliable-bank.js';

async function chargeWithoutAnswer() {
  const order = { isCancelled: false };
  const { Billing } = loadRecipe('payments', 'billing.ts', { isCancelled: async () => order.isCancelled }) as {
    Billing: new (payments: PaymentService) => object;
  };
  const fleet = await startFleet({ handlers: [] });
  const bank = new UnreliableBank(fleet.clock);
  await fleet.deploy({ handlers: [Billing], resolve: () => new Billing(bank.payments) });
  bank.faults = { failsAfter: 'charge' };
  await fleet.publish('orders', { id: 'A-1', cents: PRICE });
  await fleet.advanceBy(seconds(1));
  expect(bank.books.balanceOf('A-1')).toBe(PRICE);
  return { fleet, bank, order };
}

it.each([
  { name: 'a paid order', isRefunded: false, balance: PRICE },
  { name: 'an order that was cancelled and refunded', isRefunded: true, balance: 0 },
])('a late redrive does not charge $name again', async ({ isRefunded, balance }) => {
  const { fleet, bank, order } = await chargeWithoutAnswer();
  await fleet.advanceBy(hours(1));
  await stayDown(fleet, days(3));
  bank.recover();
  order.isCancelled = isRefunded;
  if (isRefunded) await bank.payments.refundIfPaid('A-1');

  const result = await fleet.operate((config, transport) => new DeadLetters({ ...config, transport }).redrive());
  await fleet.advanceBy(minutes(1));

  expect(result).toMatchObject({ completed: 1, failed: 0 });
  expect(bank.books.balanceOf('A-1')).toBe(balance);
});

it('an order that is cancelled while it waits for a retry is refunded', async () => {
  const { fleet, bank, order } = await chargeWithoutAnswer();

  order.isCancelled = true;
  bank.recover();
  await fleet.advanceBy(minutes(5));

  expect(bank.books.balanceOf('A-1')).toBe(0);
});
