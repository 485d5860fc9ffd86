// A check that runs a handler's id or key functions on the sampled messages of one topic, and looks up their results.
import type { Delivery } from '../../../../core/handler/delivery.js';
import type { ArrivedMessage } from '../../../../handlers/state/arrived-message.js';
import type { RehearsalFinding } from '../base/types.js';

const MAX_LOOKUPS = 200;

export interface IdentityCheck {
  /** Such as `the idempotency keys of "charge"`. */
  readonly subject: string;
  /**
   * @param isHandled whether the running release has finished with the message
   * @returns why the handler would fail on it
   */
  add(delivery: Delivery, message: ArrivedMessage, isHandled: boolean): Promise<string | undefined>;
  /**
   * @param deadLettered returns the origin ids of the messages that the running release failed on
   * @returns the findings, or why the check cannot be made. @throws store errors
   */
  finish(deadLettered: () => Promise<{ has(originId: string): boolean }>): Promise<RehearsalFinding[] | string>;
}

/** Returns the messages that are looked up, newest first. */
export function latestOf<T extends { readonly publishTimeMs: number }>(messages: readonly T[]): T[] {
  return messages
    .toReversed()
    .sort((a, b) => b.publishTimeMs - a.publishTimeMs)
    .slice(0, MAX_LOOKUPS);
}
