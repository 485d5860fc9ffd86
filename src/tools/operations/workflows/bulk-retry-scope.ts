// A bulk retry selects only root workflows, and leaves out those that somebody has stopped. Neither rule applies
// to a retry that stays in its run.
import { ignoreDamagedOrUnreadable, ignoreOutOfReach } from '../../../core/formats/damaged-data.js';
import { isCommandEntry, type JournalError } from '../../../core/formats/workflow-journal.js';
import type { WorkflowKey, WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import { ReadMemo } from '../../../workflow/client/repair/read-memo.js';
import type { WorkflowHistory } from '../../../workflow/client/workflow-handle.js';
import { workflowKeyString } from '../../../workflow/events/workflow-ids.js';
import { isChildOf } from '../../../workflow/storage/events/left-children.js';
import { hasReceivedCancellation } from '../../../workflow/storage/events/received-cancellation.js';
import { awaitResultNameOf } from '../../../workflow/execution/flow/child-commands.js';
import { findFailurePoint } from '../../../workflow/rerun/failure-point.js';
import { findRerunRisks } from '../../../workflow/rerun/repeated-work.js';
import { retriesInPlace } from '../../../workflow/rerun/stuck-retry.js';
import { SCHEDULE_ID_SEARCH_ATTRIBUTE } from '../../../workflow/schedules/schedule-state.js';
import { describeIfRegistered } from './related-runs.js';
import type { WorkflowOperations } from './workflow-operations.js';

interface FailedChild {
  readonly key: WorkflowKey;
  readonly at: number;
  readonly error: JournalError;
  /** Where the parent's journal has the failure. */
  readonly index: number;
}

/** Whether a retry only gives a held step or a failed compensation new attempts. */
export async function staysInItsRun(
  operations: WorkflowOperations,
  record: WorkflowRecord,
  memo: ReadMemo,
): Promise<boolean> {
  if (record.status !== 'stuck') return false;
  return memo.once('stays in its run', record, async () => retriesInPlace(await historyOf(operations, record)));
}

/**
 * Whether a retry must not run beside others. It reads its whole family, whose histories may be large, and its schedule
 * may allow only one run at a time.
 */
export async function retriesAlone(operations: WorkflowOperations, key: WorkflowKey): Promise<boolean> {
  if (!operations.workflowNames.includes(key.name)) return false;
  const run = await operations.snapshotOf(key).catch(ignoreDamagedOrUnreadable);
  if (run === undefined || retriesInPlace(run)) return false;
  const { parent, attributes } = run.record;
  const hasChildren = run.journal.some((entry) => isCommandEntry(entry) && entry.child !== undefined);
  return hasChildren || parent !== undefined || attributes[SCHEDULE_ID_SEARCH_ATTRIBUTE] !== undefined;
}

/**
 * A parent has undone its own work or gone on without its failed child, so that child must not run alone. A detached
 * child is a root while its parent's history shows how it was started, unless the parent awaits a result of its type.
 */
export async function isRoot(operations: WorkflowOperations, record: WorkflowRecord, memo: ReadMemo): Promise<boolean> {
  const { parent } = record;
  if (parent === undefined) return true;
  if (!operations.workflowNames.includes(parent.name)) return false;
  const read = async (): Promise<ReadonlySet<string>> => {
    const { journal } = await historyOf(operations, parent);
    const commands = journal.filter(isCommandEntry);
    const awaited = new Set(commands.filter(({ awaits }) => awaits === 'result').map(({ name }) => name));
    const starts = commands.filter(({ awaits, name }) => awaits === 'start' && !awaited.has(awaitResultNameOf(name)));
    return new Set(starts.map(({ name, child: id = '' }) => workflowKeyString({ name, id })));
  };
  const detached = await memo.once('detached children', parent, read).catch(ignoreOutOfReach);
  return detached?.has(workflowKeyString(record)) === true;
}

/**
 * Whether a failed or stuck run was cancelled, or failed because its scope or a descendant was stopped. The retry of
 * such a run would revive that work, and so would its fork.
 */
export function wasStopped(
  operations: WorkflowOperations,
  record: WorkflowRecord,
  memo: ReadMemo = new ReadMemo(),
): Promise<boolean> {
  return memo.once('stopped', record, () => readWasStopped(operations, record, memo));
}

async function readWasStopped(
  operations: WorkflowOperations,
  record: WorkflowRecord,
  memo: ReadMemo,
): Promise<boolean> {
  if (record.status !== 'failed' && record.status !== 'stuck') return false;
  if (record.error?.code === 'WORKFLOW_SCOPE_CANCELLED') return true;
  const history = await historyOf(operations, record);
  if (failedOnStoppedResult(history) || (await hasCancellation(operations, record, history))) return true;
  for (const { key, error } of childrenThatFailedFirst(history)) {
    const child = await describeIfRegistered(operations, key).catch(ignoreOutOfReach);
    const isStopped =
      child !== undefined && isChildOf(child, record)
        ? await wasChildStopped(operations, child, memo)
        : isStopError(error);
    if (isStopped) return true;
  }
  return false;
}

/** Whether a parent has recorded that its child was cancelled or terminated. */
export function isStopError({ code }: JournalError): boolean {
  return code === 'WORKFLOW_CANCELLED' || code === 'WORKFLOW_TERMINATED';
}

/** A retry does not restart a workflow whose result it only awaits, so it would fail in the same way. */
function failedOnStoppedResult(history: WorkflowHistory): boolean {
  const { journal } = history;
  const entry = journal[findFailurePoint(history, undefined).index];
  if (entry?.kind !== 'failed' || !isStopError(entry.error)) return false;
  return journal.filter(isCommandEntry)[entry.at]?.awaits === 'result';
}

async function wasChildStopped(
  operations: WorkflowOperations,
  child: WorkflowRecord,
  memo: ReadMemo,
): Promise<boolean> {
  if (child.status === 'cancelled' || child.status === 'terminated') return true;
  return (await wasStopped(operations, child, memo).catch(ignoreOutOfReach)) === true;
}

/** A child that ended after the failure was usually stopped by the failing run itself. */
function childrenThatFailedFirst(history: WorkflowHistory): readonly FailedChild[] {
  const failure = findFailurePoint(history, undefined);
  // An operator has answered for a terminated child, which a retry then starts over.
  const askedAbout = new Set(history.journal.filter(isCommandEntry).map(({ question }) => question?.about));
  const answered = failedChildrenOf(history).filter(({ at }) => askedAbout.has(at));
  return [...failedChildrenToRerun(history), ...answered].filter(({ index }) => index <= failure.index);
}

/**
 * Leaves out the children that a scope has stopped. A child with a compensation that the failing run itself cancelled
 * stays, because the history records that like a cancellation from outside.
 */
function failedChildrenOf({ journal }: WorkflowHistory): readonly FailedChild[] {
  const commands = journal.filter(isCommandEntry);
  return journal.flatMap((entry, index) => {
    if (entry.kind !== 'failed' || entry.isStopped === true) return [];
    const { name = '', child: id } = commands[entry.at] ?? {};
    return id === undefined ? [] : { key: { name, id }, at: entry.at, error: entry.error, index };
  });
}

function failedChildrenToRerun(history: WorkflowHistory): readonly FailedChild[] {
  const failed = failedChildrenOf(history);
  if (failed.length === 0) return [];
  const rerun = new Set(findRerunRisks(history, { kind: 'retry' }).childrenInDoubt.map(workflowKeyString));
  return failed.filter(({ key }) => rerun.has(workflowKeyString(key)));
}

/**
 * Whether a failed or stuck run was cancelled. The last error does not tell, because a cleanup may have failed. A timeout
 * does not count, because nobody chose it.
 */
export async function wasCancelled(operations: WorkflowOperations, failed: WorkflowRecord): Promise<boolean> {
  return hasCancellation(operations, failed, await historyOf(operations, failed));
}

async function hasCancellation(
  operations: WorkflowOperations,
  failed: WorkflowRecord,
  { journal }: WorkflowHistory,
): Promise<boolean> {
  // A cancellation that came too late has stopped nothing. One after the point of no return was forced.
  const passedIndex = journal.findIndex((entry) => 'hasIrreversibleWork' in entry);
  if (hasReceivedCancellation(journal.slice(passedIndex + 1))) return true;
  // A cancellation that arrives during the compensations stays unread.
  return (await operations.hasPendingEvent(failed, 'cancel')) || operations.hasLateCancellation(failed);
}

function historyOf(operations: WorkflowOperations, { name, id }: WorkflowKey): Promise<WorkflowHistory> {
  return operations.clientFor(name).history(name, id);
}
