// Counts the workers that have stopped while they ran a run's code. The count is stored in the fields of the run's error,
// so the next write of any release removes it. A run without an error gets a placeholder, which readers do not see.
import { crashBlockText, isCrashBlockText } from '../../../core/base/released-texts.js';
import type { JournalError } from '../../../core/formats/workflow-journal.js';
import type { WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import { retryHoldOf, withRetryHold, type RetryHold } from './held-retries.js';

const PLACEHOLDER: JournalError = {
  name: 'WorkflowTakenOver',
  message: "another worker has taken over, and runs the workflow's code",
};
const CRASH_BLOCK_NAME = 'WorkflowCrashesWorkers';

/** The latest try is included in `workerDeaths`, because its worker removes the count if it survives. */
export interface CrashCount extends Omit<RetryHold, 'retryMs'> {
  readonly workerDeaths: number;
}

interface StoredTry extends Omit<RetryHold, 'retryMs'> {
  /** The write that continues a workflow as new keeps its error. */
  readonly run: number;
}

interface CountFields {
  readonly workerDeaths: number;
  readonly countedTry: StoredTry;
}

function countFieldsOf(error: JournalError | undefined): CountFields | undefined {
  const { workerDeaths, countedTry } = error?.fields ?? {};
  if (typeof workerDeaths !== 'number' || typeof countedTry !== 'object' || countedTry === null) return undefined;
  return { workerDeaths, countedTry: countedTry as StoredTry };
}

/** Needs the record of a lease. Other reads return no count. */
export function crashCountOf({ error, run }: WorkflowRecord): CrashCount | undefined {
  const fields = countFieldsOf(error);
  if (fields?.countedTry.run !== run) return undefined;
  const { lastTryMs, lastTrySeq } = fields.countedTry;
  return { workerDeaths: fields.workerDeaths, lastTryMs, lastTrySeq };
}

/** Returns the run's error with a new count. */
export function errorWithCrashCount(
  { error = PLACEHOLDER, run }: Pick<WorkflowRecord, 'error' | 'run'>,
  { workerDeaths, lastTryMs, lastTrySeq }: CrashCount,
): JournalError {
  const fields: CountFields = { workerDeaths, countedTry: { run, lastTryMs, lastTrySeq } };
  return { ...error, fields: { ...error.fields, ...fields } };
}

/** Returns a record or a change as it was before it got its count. */
export function withoutCrashCount<T extends { readonly error?: JournalError | undefined }>(state: T): T {
  if (state.error === undefined || countFieldsOf(state.error) === undefined) return state;
  const { error: counted, ...withoutError } = state;
  if (counted.name === PLACEHOLDER.name) return withoutError as T;
  const { fields: { workerDeaths: _workerDeaths, countedTry: _countedTry, ...fields } = {}, ...error } = counted;
  return { ...state, error: Object.keys(fields).length === 0 ? error : { ...error, fields } };
}

/** The error of a run that is blocked for its count. It keeps that count, and an earlier hold on retries. */
export function crashBlockError(record: WorkflowRecord, count: CrashCount): JournalError {
  const reason = { name: CRASH_BLOCK_NAME, message: crashBlockText(count.workerDeaths) };
  const hold = retryHoldOf(record);
  const error = hold === undefined ? reason : withRetryHold(reason, hold);
  return errorWithCrashCount({ error, run: record.run }, count);
}

/** Goes by the message, because a pause keeps nothing else of the error. */
export function isBlockedForCrashes({ status, error }: Pick<WorkflowRecord, 'status' | 'error'>): boolean {
  return status === 'blocked' && isCrashBlockText(error?.message ?? '');
}
