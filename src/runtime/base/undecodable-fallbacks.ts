// Lets one of Pulsework's own handlers settle a message that it cannot decode, instead of dead-lettering it.
import type { Delivery } from '../../core/handler/delivery.js';
import type { Outcome } from '../../core/outcome/outcome.js';

/** @param delivery has no payload. @param rejection the outcome that dead-letters the message */
export type UndecodableFallback = (delivery: Delivery, rejection: Outcome) => Promise<Outcome>;

/** The key is the handler's `handle` function. */
export const undecodableFallbacks: WeakMap<object, UndecodableFallback> = new WeakMap();
