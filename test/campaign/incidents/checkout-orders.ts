// Brings the orders of services/faulty-checkout.ts into the states that the guides repair.
import type { WorkflowClient } from 'pulsework/workflow';
import type { HealthyWork } from './healthy-work.js';
import type { Order } from './services/checkout-order.js';
import type { Site } from './site.js';
import { connectClient, untilTried } from './workflow-runs.js';

export const CHECKOUT = new URL('services/faulty-checkout.ts', import.meta.url);

export const PAID = ['reserve', 'charge'];
export const SHIPPED = [...PAID, 'ship'];
export const REFUNDED = [...PAID, 'refund', 'release'];

export interface Shop {
  readonly workflows: WorkflowClient;
  readonly healthy: HealthyWork;
}

/** Starts a worker and a stream of healthy orders. */
export async function openShop(site: Site): Promise<Shop> {
  await site.startWorker();
  const workflows = await connectClient(site, ['checkout']);
  const healthy = site.keepBusy({ send: (id) => placeOrders(site, [{ id }]), effects: SHIPPED });
  return { workflows, healthy };
}

export async function placeOrders(site: Site, orders: readonly Order[]): Promise<void> {
  for (const order of orders) await site.publish('orders', order, { key: order.id });
}

/** Places orders, and waits until the courier has rejected each. @returns a function that repairs the courier */
export async function failShipments(site: Site, orders: readonly Order[]): Promise<() => void> {
  const ids = orders.map(({ id }) => id);
  const repair = site.ledger.disturb('ship', 'fails', ids);
  await placeOrders(site, orders);
  for (const id of ids) await untilTried(site, 'ship', id);
  return repair;
}

export async function untilAll(site: Site, ids: readonly string[], status: string): Promise<void> {
  for (const id of ids) await site.untilStatus('checkout', id, status);
}

/** Waits until a cancelled order asks about its shipment, and answers that the courier has booked nothing. */
export async function denyShipment(site: Site, id: string): Promise<void> {
  await site.until(`the question of ${id}`, async () => {
    const timeline = await site.run(`pulsework workflows show checkout ${id}`);
    return timeline.includes('The saga waits for the answer');
  });
  await site.paste(site.section('Decide about a step whose effect is unknown').block(1), { names: { 'A-1': id } });
}

/** Support refunds an order at the provider. */
export async function refundByHand(site: Site, id: string): Promise<void> {
  await fetch(`${site.ledger.url}?action=manual-refund&id=${id}`, { method: 'POST' });
}

/** Waits until new healthy orders have been shipped, which gives a wrongly continued run time to show. */
export async function letOrdersPass(site: Site, { healthy }: Shop): Promise<void> {
  const position = healthy.ids.length + 2;
  await site.until('further healthy orders', () => site.ledger.effectsOf(`healthy-${position}`).includes('ship'));
}

/** Waits until the worker has applied a pause of the type: it stores new healthy orders, but makes no calls. */
export function untilPauseApplies(site: Site, { healthy }: Shop): Promise<void> {
  return site.until('the pause of the type', async () => {
    const newest = healthy.ids.slice(-5, -1);
    const areUntouched = newest.length === 4 && newest.every((id) => site.ledger.attemptsOf('reserve', id) === 0);
    return areUntouched && (await site.statusOf('checkout', newest.at(-1)!)) === 'running';
  });
}
