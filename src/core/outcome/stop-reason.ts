// What follows each way in which a step or handler is stopped. See docs/guides/workflows/sagas.md.
import type { ErrorCode } from '../base/errors.js';

export type StopReason = 'shutdown' | 'timeout' | 'cancellation' | 'termination' | 'lease lost';

/**
 * What becomes of a result that arrives after the abort, and so what runs next.
 * - `counts`: the result is recorded, and the code goes on to its cleanup or its next operation.
 * - `fails`: the attempt has failed, and the retry policy applies.
 * - `discarded`: nothing is recorded, and the work runs again unless its workflow has ended.
 */
export type ResultAfterStop = 'counts' | 'fails' | 'discarded';

interface StopRule {
  /** Code that has read its signal may have stopped early, so its result may be partial. */
  readonly partial: ResultAfterStop;
  readonly whole: ResultAfterStop;
  /** The status in which the workflow ends, and the error that its caller receives. Absent if the workflow goes on. */
  readonly end?: { readonly status: 'cancelled' | 'terminated'; readonly code: ErrorCode };
}

const RULE_BY_REASON: Readonly<Record<StopReason, StopRule>> = {
  shutdown: { partial: 'discarded', whole: 'counts' },
  timeout: { partial: 'fails', whole: 'fails' },
  // The compensation needs even a partial result.
  cancellation: { partial: 'counts', whole: 'counts', end: { status: 'cancelled', code: 'WORKFLOW_CANCELLED' } },
  termination: { partial: 'discarded', whole: 'discarded', end: { status: 'terminated', code: 'WORKFLOW_TERMINATED' } },
  'lease lost': { partial: 'discarded', whole: 'discarded' },
};

export function resultAfterStop(reason: StopReason, hasReadSignal: boolean): ResultAfterStop {
  return RULE_BY_REASON[reason][hasReadSignal ? 'partial' : 'whole'];
}

/** The error code for the caller of a workflow that has ended without a result. */
export function errorCodeOfEnd(status: string): ErrorCode {
  return Object.values(RULE_BY_REASON).find(({ end }) => end?.status === status)?.end?.code ?? 'WORKFLOW_FAILED';
}
