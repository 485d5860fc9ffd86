// The customers: each places an order, and pays it in two instalments.
import { setTimeout as sleep } from 'node:timers/promises';
import { Customers } from '../drills/customers.js';
import { isStolen } from './shop.js';

export const paymentsOf = (orderId: string): string[] => [`${orderId}/1`, `${orderId}/2`];

export class Traffic extends Customers {
  readonly confirmedOrders: Set<string> = new Set();

  protected async orderAndPay(number: number): Promise<void> {
    const orderId = `${{ 3: 'locked', 7: 'stolen' }[number % 10] ?? 'order'}-${number}`;
    const delaysMs = [3_000 * this.random(), 3_000 * this.random()];
    await this.publish('orders', orderId, { orderId });
    this.confirmedOrders.add(orderId);
    if (isStolen(orderId)) return;
    for (const [at, paymentId] of paymentsOf(orderId).entries()) {
      await sleep(delaysMs[at]);
      await this.publish('payments', orderId, { orderId, paymentId });
    }
  }
}
