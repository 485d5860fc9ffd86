// Lets a built-in plugin make a run wait without using up the handler's timeouts.
import type { Delivery } from './delivery.js';

/** Methods of the deliveries that the runtime creates. */
export const WAIT_UNTIMED: unique symbol = Symbol.for('pulsework.wait-untimed') as never;
export const POSTPONE_IF_STOPPED: unique symbol = Symbol.for('pulsework.postpone-if-stopped') as never;

/**
 * Like `waitUntimed`, for a wait before the handler starts.
 * @throws PulseworkError DELIVERY_PUT_OFF if the subscription has paused or lost its connection meanwhile.
 */
export async function waitToStart(
  delivery: Delivery & { [POSTPONE_IF_STOPPED]?(): void },
  wait: Promise<void>,
): Promise<void> {
  await waitUntimed(delivery, wait);
  delivery[POSTPONE_IF_STOPPED]?.();
}

/** Suspends `timeoutMs` and `ackTimeoutMs` until `wait` settles. Both then start again from zero. */
export function waitUntimed(
  delivery: Delivery & { [WAIT_UNTIMED]?(wait: Promise<void>): Promise<void> },
  wait: Promise<void>,
): Promise<void> {
  return delivery[WAIT_UNTIMED]?.(wait) ?? wait;
}
