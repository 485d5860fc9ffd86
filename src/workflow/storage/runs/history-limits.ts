// How much history a worker can hold. The limits follow its heap, so a larger worker can run what a smaller one blocks.
import { historyTooLargeText, isHistoryTooLargeText } from '../../../core/base/released-texts.js';
import { WorkflowError } from '../../define/workflow-errors.js';

const MIB = 2 ** 20;
/** PostgreSQL returns a journal as one string, which V8 limits to 512 MiB. */
const MAX_STRING_BYTES = 500 * MIB;

export interface HistoryLimits {
  /** From this size on, the worker warns and `flow.shouldContinue()` is true. */
  readonly largeBytes: number;
  /** During a replay, a journal is in memory as text, as entries and as the values that the code receives. */
  readonly maxLoadedBytes: number;
  /** Whether a journal between the two sizes fits depends on its values and on the store, so a worker tries it. */
  readonly maxTriedBytes: number;
  readonly maxRunningBytes: number;
  readonly cacheBytes: number;
}

export function historyLimitsFor(heapBytes: number): HistoryLimits {
  return {
    largeBytes: Math.min(16 * MIB, heapBytes / 16),
    maxLoadedBytes: Math.min(MAX_STRING_BYTES, heapBytes / 4),
    maxTriedBytes: Math.min(MAX_STRING_BYTES, heapBytes / 2),
    maxRunningBytes: heapBytes / 2,
    cacheBytes: Math.max(32 * MIB, heapBytes / 16),
  };
}

export function historyTooLargeError(bytes: number): WorkflowError {
  return new WorkflowError('WORKFLOW_VALUE_INVALID', historyTooLargeText(Math.ceil(bytes / MIB)));
}

/** A run's unread events are in memory beside its journal. With a heap of 256 MB, this is above what senders may add. */
export function maxInboxBytesFor(maxJournalBytes: number): number {
  return (maxJournalBytes * 2) / 3;
}

export function inboxTooLargeError(bytes: number): WorkflowError {
  return new WorkflowError(
    'WORKFLOW_VALUE_INVALID',
    `the run has ${Math.ceil(bytes / MIB)} MiB of unread signals, which is too much for this process; raise --max-old-space-size, or terminate the run`,
  );
}

export function isHistoryTooLarge({ message }: Pick<Error, 'message'>): boolean {
  return isHistoryTooLargeText(message);
}
