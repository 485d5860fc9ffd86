// The states of a step. `StepAttempt` follows the journal's entries for the step, and `StopState` follows the stops of
// its run and its scope. The two are independent, because a stopped step may go on with its attempts.
import type { JournalError } from '../../../core/formats/workflow-journal.js';

/** The failure of an attempt that matches one of the workflow's `outage` rules. */
export interface AwaitedOutage {
  readonly dependency: string;
  readonly failedMs: number;
  readonly error: JournalError;
}

/**
 * `interruptions` counts the consecutive earlier attempts that have no recorded result. `isExtended` means that an outage
 * has moved `dueMs`, which happens only once.
 */
export type StepAttempt =
  | { readonly kind: 'ready' | 'failed' }
  /** If this attempt is interrupted too, the next one starts at `nextMs`. */
  | { readonly kind: 'running'; readonly interruptions: number; readonly nextMs: number }
  | {
      readonly kind: 'sent';
      readonly interruptions: number;
      readonly dueMs: number | undefined;
      readonly isExtended: boolean;
    }
  /**
   * A remote attempt has timed out, and was the last or its step is stopped. A result that arrives before `dueMs` is
   * compensated. `retryMs` is the end of the backoff, if an attempt is left.
   */
  | {
      readonly kind: 'overdue';
      readonly dueMs: number;
      readonly retryMs: number | undefined;
      readonly isExtended: boolean;
    }
  /** `isUnanswered` means that a handler may still be running the failed attempt. */
  | {
      readonly kind: 'backing-off';
      readonly nextMs: number;
      readonly isUnanswered: boolean;
      readonly outage?: AwaitedOutage | undefined;
    }
  /**
   * The step, compensation or question needs manual intervention. `isNextQuestion` means that another question has been
   * answered since.
   */
  | { readonly kind: 'stuck'; readonly error: JournalError; readonly isNextQuestion: boolean }
  /** `isDoneByHand` means that an operator has done the work, so no code does. */
  | { readonly kind: 'completed'; readonly isDoneByHand: boolean };

export type StopState =
  /** No stop has changed the step's retries. */
  | 'unstopped'
  /** The step is not retried. */
  | 'cancelled'
  /** The step has `onCancel: 'rerun'`, and goes on until it knows its result. */
  | 'rerunning'
  /** No option has asked for it, but the step goes on, because the saga needs its result. */
  | 'awaited-by-saga';
