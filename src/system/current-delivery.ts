// Tracks the current delivery. Opt-in, because entering an async context costs time for each message.
import { AsyncLocalStorage } from 'node:async_hooks';
import type { Delivery } from '../core/handler/delivery.js';

const deliveryStorage = new AsyncLocalStorage<Delivery | undefined>();

/**
 * Returns the delivery being handled in this async context. Requires the runtime option `currentDelivery: true`.
 * Returns undefined outside handlers and in batch handlers.
 */
export function currentDelivery(): Delivery | undefined {
  return deliveryStorage.getStore();
}

/** Calls `run` with `delivery` as the current delivery. */
export function withCurrentDelivery<T>(delivery: Delivery | undefined, run: () => T): T {
  return deliveryStorage.run(delivery, run);
}
