// Lets a built-in plugin delay the start of a handler without using up its timeouts.
import type { Delivery } from './delivery.js';

/** Methods of the deliveries that the runtime creates. */
export const RESTART_TIMEOUTS_AFTER: unique symbol = Symbol.for('pulsework.wait-untimed') as never;
export const POSTPONE_IF_STOPPED: unique symbol = Symbol.for('pulsework.postpone-if-stopped') as never;

/**
 * Like `restartTimeoutsAfter`, for a wait before the handler starts.
 * @throws PulseworkError DELIVERY_PUT_OFF if the subscription has paused or lost its connection meanwhile.
 */
export async function waitToStart(
  delivery: Delivery & { [POSTPONE_IF_STOPPED]?(): void },
  wait: Promise<void>,
): Promise<void> {
  await restartTimeoutsAfter(delivery, wait);
  delivery[POSTPONE_IF_STOPPED]?.();
}

/** Suspends `timeoutMs` and `ackTimeoutMs` until `wait` settles. Both then start again from zero. */
export function restartTimeoutsAfter(
  delivery: Delivery & { [RESTART_TIMEOUTS_AFTER]?(wait: Promise<void>): Promise<void> },
  wait: Promise<void>,
): Promise<void> {
  return delivery[RESTART_TIMEOUTS_AFTER]?.(wait) ?? wait;
}
