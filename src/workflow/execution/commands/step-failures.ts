// The failed attempts of a step, summed up for its retry limit, its backoff and the reports about it.
import type { EntryOfKind } from '../../../core/formats/decoded-entry.js';
import type { JournalError } from '../../../core/formats/workflow-journal.js';

export interface StepFailures {
  /** Failed attempts that count towards the retry limit. */
  readonly counted: number;
  /** The error of the latest such attempt, or of a later hold. */
  readonly lastError: JournalError | undefined;
  /** Consecutive failures that do not count towards the retry limit. */
  readonly uncounted: number;
  /** When the first attempt failed since the start, the latest deferral or the latest resume. */
  readonly sinceMs: number | undefined;
  /** When the latest attempt failed. */
  readonly lastMs: number;
  /** How the latest attempt failed, where that changes what follows. */
  readonly lastKind: 'deferral' | 'uncounted-timeout' | 'other';
}

export const NO_FAILURES: StepFailures = {
  counted: 0,
  lastError: undefined,
  uncounted: 0,
  sinceMs: undefined,
  lastMs: 0,
  lastKind: 'other',
};

export function withFailure(failures: StepFailures, entry: EntryOfKind<'attempt-failed'>): StepFailures {
  const { atMs, spent, error } = entry;
  const lastKind = kindOfFailure(entry);
  return {
    counted: spent ? failures.counted + 1 : failures.counted,
    lastError: spent ? error : failures.lastError,
    uncounted: spent ? 0 : failures.uncounted + 1,
    sinceMs: lastKind === 'deferral' ? undefined : (failures.sinceMs ?? atMs),
    lastMs: atMs,
    lastKind,
  };
}

/** After an interrupted attempt or a resume, the next timeout is not the second in a row. */
export function withoutLastTimeout(failures: StepFailures): StepFailures {
  return failures.lastKind === 'uncounted-timeout' ? { ...failures, lastKind: 'other' } : failures;
}

/** A resumed step has all its attempts again. */
export function withNewAttempts(failures: StepFailures): StepFailures {
  return { ...withoutLastTimeout(failures), counted: 0, sinceMs: undefined };
}

function kindOfFailure({ isDeferred, spent, error }: EntryOfKind<'attempt-failed'>): StepFailures['lastKind'] {
  if (isDeferred === true) return 'deferral';
  return !spent && error.code === 'WORKFLOW_STEP_TIMED_OUT' ? 'uncounted-timeout' : 'other';
}
