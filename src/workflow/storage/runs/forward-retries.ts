// A store replaces only an ended run, so a retry that goes forward from a stuck run terminates it first. Nobody may take
// that termination for the workflow's end, unless the retry has crashed between its two writes.
import { seconds } from '../../../core/base/options.js';
import { sleep } from '../../../core/base/async/waits.js';
import { ignoreDamagedOrUnreadable } from '../../../core/formats/damaged-data.js';
import { hasEnded, type JournalError } from '../../../core/formats/workflow-journal.js';
import type { Clock } from '../../../ports/clock.js';
import type { WorkflowKey, WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import type { Runs } from './runs.js';

const MAX_TIME_BETWEEN_WRITES_MS = seconds(30);
const POLL_INTERVAL_MS = 50;

export const ENDED_FOR_RETRY_ERROR: JournalError = {
  name: 'WorkflowError',
  code: 'WORKFLOW_TERMINATED',
  message: 'the workflow was terminated for a retry that has not begun; retry it again',
  fields: { isEndedForRetry: true },
};

export function isEndedForRetry({ error }: WorkflowRecord): boolean {
  return error?.fields?.['isEndedForRetry'] === true;
}

/** Like `hasEnded`, but false while a retry is about to replace the run. */
export function hasFinalEnd(record: WorkflowRecord, nowMs: number): boolean {
  const { status, endedMs = 0 } = record;
  const isAboutToRetry = isEndedForRetry(record) && nowMs < endedMs + MAX_TIME_BETWEEN_WRITES_MS;
  return hasEnded(status) && !isAboutToRetry;
}

/**
 * Call when the store has turned down a stop because the run had ended. Waits while a retry is about to replace that run.
 * @returns whether a retry is running, which the stop must then reach
 * @throws store errors
 */
export async function awaitForwardRetry(key: WorkflowKey, runs: Runs, clock: Clock): Promise<boolean> {
  for (;;) {
    const record = await runs.getOrOutline(key).catch(ignoreDamagedOrUnreadable);
    if (record === undefined || hasFinalEnd(record, clock.now())) return false;
    if (!hasEnded(record.status)) return record.retriedMs !== undefined;
    await sleep(clock, POLL_INTERVAL_MS);
  }
}
