// Lets a built-in plugin make a run wait without using up the handler's timeouts.
import type { Delivery } from './delivery.js';

/** A method of the deliveries that the runtime creates. */
export const WAIT_UNTIMED: unique symbol = Symbol.for('pulsework.wait-untimed') as never;

/** Suspends `timeoutMs` and `ackTimeoutMs` until `wait` settles. Both then start again from zero. */
export function waitUntimed(
  delivery: Delivery & { [WAIT_UNTIMED]?(wait: Promise<void>): Promise<void> },
  wait: Promise<void>,
): Promise<void> {
  return delivery[WAIT_UNTIMED]?.(wait) ?? wait;
}
