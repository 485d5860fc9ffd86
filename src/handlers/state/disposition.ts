// The values that the invoke and settle stages return to the pipeline.
import type { Outcome } from '../../core/outcome/outcome.js';
import type { StallCause } from '../base/publish-failure.js';

/**
 * A run may end without an outcome:
 * - `interrupted`: stopped by shutdown.
 * - `postponed`: the handler did not start.
 * - `reassigned`: abandoned after an ack timeout returned the message to the broker.
 */
export type RunResult = Outcome | 'interrupted' | 'postponed' | 'reassigned';

/**
 * The next step for a record:
 * - `settled`, `republished`, `left-unacked`: none.
 * - `nacked`: drop the payload and nack the message when it is due.
 * - `blocked`: keep the message until an operator intervenes.
 * - `delayed`: retry the handler in memory.
 * - `retrying-settlement`: resume the failed settlement.
 * - `awaiting-redelivery`: block the key and wait for redelivery, because the transaction may not have committed.
 */
export type Disposition =
  | { readonly kind: 'settled' | 'nacked' | 'blocked' }
  /** `isAborted` if the transaction is known to have aborted, and no other one is known to hold the message. */
  | { readonly kind: 'awaiting-redelivery'; readonly isAborted: boolean }
  /** The message is acknowledged, and its retry letter carries `attempts`. */
  | { readonly kind: 'republished'; readonly attempts: number }
  | { readonly kind: 'left-unacked'; readonly fatal: Error | undefined }
  | {
      readonly kind: 'delayed';
      readonly delayMs: number;
      readonly outage: string | undefined;
      readonly stalledBy?: StallCause | undefined;
    }
  | { readonly kind: 'retrying-settlement'; readonly delayMs: number };

/** The run could not start because of shutdown, a disconnect or a pause. */
export const POSTPONED_DISPOSITION: Disposition = { kind: 'delayed', delayMs: 0, outage: undefined };
