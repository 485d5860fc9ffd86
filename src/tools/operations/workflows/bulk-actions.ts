// Resumes, retries or cancels many workflows. `bulk-selection.ts` finds them first, so that only the workflows that the
// operator saw are changed.
import { PulseworkError } from '../../../core/base/errors.js';
import { isDamagedOrUnreadable } from '../../../core/formats/damaged-data.js';
import type { WorkflowStatus } from '../../../core/formats/workflow-journal.js';
import type { WorkflowKey, WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import { ReadMemo } from '../../../workflow/client/repair/read-memo.js';
import { describeKey, wrongStateError } from '../../../workflow/define/workflow-errors.js';
import type { RerunChoice } from '../../../workflow/rerun/rerun-request.js';
import { requestAction, type WorkflowAction, type WorkflowTarget } from './actions.js';
import { findResumeObstacle } from './bulk-eligibility.js';
import { mapInGroups, type RunsAlone } from '../../../workflow/client/bulk-groups.js';
import { isRoot, retriesAlone, staysInItsRun, wasStopped } from './bulk-retry-scope.js';
import { describeRerun } from './rerun-warnings.js';
import { describeCancelledChildren } from './stopped-descendants.js';
import { CAUSE_BY_UNASKED_WORK, findUnaskedWork, type UnaskedWork } from './unasked-work.js';
import type { WorkflowOperations } from './workflow-operations.js';

export const BULK_ACTIONS = ['resume', 'retry', 'cancel', 'retry-now'] as const;
export type BulkAction = (typeof BULK_ACTIONS)[number];

export const RESUMABLE_STATUSES: readonly WorkflowStatus[] = ['stuck', 'blocked'];

const REFUSAL_CODES: readonly string[] = ['ILLEGAL_STATE', 'WORKFLOW_NOT_FOUND', 'WORKFLOW_IRREVERSIBLE'];

/** The action skips a workflow with one of these risks, unless the selection has shown that risk. */
export interface AcceptedRisks extends RerunChoice {
  /** Set on a failed or stuck workflow that is selected by its id, although somebody has stopped it. */
  readonly wasCancelled?: true | undefined;
  /** Set on a workflow that is selected by its id, although its retry repeats this work. */
  readonly unasked?: UnaskedWork | undefined;
  /** Set on a workflow that is selected for a resume, although it crashes its workers. */
  readonly crashesWorkers?: true | undefined;
  /** Set on a workflow that is selected for a forced cancellation. */
  readonly force?: true | undefined;
}

export interface BulkResult {
  readonly completed: number;
  /** The workflows to which the action no longer applies, and those that are damaged or cannot be decoded. */
  readonly skipped: readonly (WorkflowKey & { readonly reason: string })[];
  /** The workflows among the completed ones whose cancellation or resume is stored, but has no effect yet. */
  readonly waiting?: BulkResult['skipped'] | undefined;
}

/** What one workflow adds to the lists of a `BulkResult`. */
type Report = Partial<Record<'skipped' | 'waiting', BulkResult['skipped'][number]>>;

export function runsAloneFor(operations: WorkflowOperations, action: BulkAction): RunsAlone | undefined {
  return action === 'retry' ? (key) => retriesAlone(operations, key) : undefined;
}

/**
 * @param onProgress receives the number of workflows that are done after each group, and may throw to stop.
 * @throws the errors of the store or the broker.
 */
export async function performBulkAction(
  operations: WorkflowOperations,
  action: BulkAction,
  targets: readonly (WorkflowTarget & AcceptedRisks)[],
  onProgress?: (done: number) => void,
): Promise<BulkResult> {
  const memo = new ReadMemo();
  const performOrSkip = async (selected: WorkflowTarget & AcceptedRisks): Promise<Report> => {
    const { name, id, state, status, createdMs, run, crashesWorkers } = selected;
    const target = { name, id, state, status, createdMs, ...(action === 'retry' && { run }) };
    const request = requestOf(action, selected);
    try {
      const { obstacle } = await requestAction(operations.clientFor(name), target, request, async (record) => {
        if (action === 'resume') await checkResumeApplies(operations, record, crashesWorkers === true);
        if (action === 'retry') await checkRetryApplies(operations, record, selected, memo);
      });
      if (obstacle === undefined) return {};
      return { waiting: { name, id, reason: wrongStateError({ name, id }, obstacle).message } };
    } catch (error) {
      const isStored = action === 'resume' && error instanceof PulseworkError && error.code === 'CALL_TIMED_OUT';
      if (isStored) return { waiting: { name, id, reason: error.message } };
      return { skipped: { name, id, reason: skipReasonOf({ name, id }, error) } };
    }
  };
  const skipped: BulkResult['skipped'][number][] = [];
  const waiting: BulkResult['skipped'][number][] = [];
  let done = 0;
  for await (const reports of mapInGroups(operations, targets, performOrSkip, runsAloneFor(operations, action))) {
    skipped.push(...reports.flatMap((report) => report.skipped ?? []));
    waiting.push(...reports.flatMap((report) => report.waiting ?? []));
    done += reports.length;
    onProgress?.(done);
  }
  return { completed: targets.length - skipped.length, skipped, ...(waiting.length > 0 && { waiting }) };
}

function requestOf(kind: BulkAction, { force, from, keepFinished }: AcceptedRisks): WorkflowAction {
  if (kind === 'retry') return { kind, from, keepFinished };
  return kind === 'cancel' ? { kind, force } : { kind };
}

/** A cancellation or a fork may have come since the selection. @throws WorkflowError ILLEGAL_STATE */
async function checkRetryApplies(
  operations: WorkflowOperations,
  record: WorkflowRecord,
  { wasCancelled, unasked: accepted, from, keepFinished }: AcceptedRisks,
  memo: ReadMemo,
): Promise<void> {
  const key = { name: record.name, id: record.id };
  if (await staysInItsRun(operations, record, memo)) return;
  if (!(await isRoot(operations, record, memo))) {
    throw wrongStateError(key, 'is not retried, because it is a child; retry its parent');
  }
  if (wasCancelled !== true && (await wasStopped(operations, record))) {
    throw wrongStateError(key, 'is not retried, because it was cancelled');
  }
  if (accepted !== undefined) return;
  const request = { kind: 'retry', from, keepFinished } as const;
  // Without `from`, the retry itself refuses a fork and a new key.
  const warning = from === undefined ? undefined : await describeRerun(operations.clientFor(key.name), record, request);
  const unasked = findUnaskedWork(warning, await describeCancelledChildren(operations, key, request));
  if (unasked !== undefined) throw wrongStateError(key, `is not retried, because ${CAUSE_BY_UNASKED_WORK[unasked]}`);
}

/** The workflow may have changed since its selection. @throws WorkflowError ILLEGAL_STATE */
async function checkResumeApplies(
  operations: WorkflowOperations,
  record: WorkflowRecord,
  isCrashingWanted: boolean,
): Promise<void> {
  const { name, id, status } = record;
  if (!RESUMABLE_STATUSES.includes(status)) {
    throw wrongStateError({ name, id }, `is now ${status}, and needs no resume`);
  }
  const obstacle = await findResumeObstacle(operations, record, isCrashingWanted);
  if (obstacle === undefined) return;
  const cause = obstacle === 'paused' ? 'is paused' : 'crashes its workers';
  throw wrongStateError({ name, id }, `is not resumed, because it ${cause}`);
}

/** @throws `error`, unless it concerns only this workflow. */
export function skipReasonOf(key: WorkflowKey, error: unknown): string {
  if (error instanceof PulseworkError && REFUSAL_CODES.includes(error.code)) {
    return error.message;
  }
  if (isDamagedOrUnreadable(error)) return `${describeKey(key)}: ${error.message}`;
  throw error;
}
