// Limits the retries of a run that awaited something outside a step. That may be a payment, which each replay repeats.
// The state is kept in the fields of the blocked run's error, which other releases ignore.
import type { JournalError } from '../../../core/formats/workflow-journal.js';
import type { WorkflowRecord } from '../../../ports/workflow/workflow-store.js';

export interface RetryHold {
  /** The time of the only automatic retry. */
  readonly retryMs: number;
  readonly lastTryMs: number;
  /** The latest inbox event at the last try. A blocked run consumes none, so earlier commands are still there. */
  readonly lastTrySeq: number;
}

export function retryHoldOf({ status, error }: WorkflowRecord): RetryHold | undefined {
  return status === 'blocked' ? (error?.fields?.['retryHold'] as RetryHold | undefined) : undefined;
}

export function withRetryHold(error: JournalError, retryHold: RetryHold): JournalError {
  return { ...error, fields: { retryHold } };
}

/** The end of the grace period needs a replay too, to find the compensations. @returns undefined if no try is left */
export function nextTryMs({ retryMs, lastTryMs }: RetryHold, graceEndMs: number): number | undefined {
  const nextMs = Math.min(...[retryMs, graceEndMs].filter((atMs) => atMs > lastTryMs));
  return nextMs === Infinity ? undefined : nextMs;
}
