// What the runtime and the operations need to know about a handler that consumes a workflow's triggers.
import type { Outcome } from '../outcome/outcome.js';
import type { Delivery } from './delivery.js';

/** A signal that a trigger of one workflow version sends. A cancellation has a reserved name. */
export interface TriggerSignal {
  readonly workflow: string;
  readonly version: number;
  readonly signal: string;
}

/** @param delivery has no payload. @param rejection the outcome that dead-letters the message */
export type UndecodableFallback = (delivery: Delivery, rejection: Outcome) => Promise<Outcome>;

export interface TriggerTraits {
  /** A trigger can name its own subscription, so the handler's name does not say which workflow it serves. */
  readonly workflow: string;
  /** Workers report these, so that a rehearsal can tell when a release stops sending one. Undefined for callbacks. */
  readonly signals: readonly TriggerSignal[] | undefined;
  /** Pulsework orders the handler by key, although its messages need no order. See `SubscriptionSpec.mayLackKeys`. */
  readonly mayLackKeys: boolean;
  /** Settles a message that the handler cannot decode, instead of dead-lettering it. */
  readonly onUndecodable: UndecodableFallback;
}
