// Finds the descendants that somebody has cancelled or terminated, and that a retry or fork would start again. A child
// that its own parent has stopped does not count, because every failing saga does that.
import { ignoreOutOfReach } from '../../../core/formats/damaged-data.js';
import { isCommandEntry, type JournalEntry } from '../../../core/formats/workflow-journal.js';
import type { WorkflowKey, WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import { ReadMemo } from '../../../workflow/client/repair/read-memo.js';
import type { WorkflowHistory } from '../../../workflow/client/workflow-handle.js';
import { describeKey } from '../../../workflow/define/workflow-errors.js';
import { workflowKeyString } from '../../../workflow/events/workflow-ids.js';
import { isChildOf } from '../../../workflow/storage/events/left-children.js';
import { hasReceivedCancellation } from '../../../workflow/storage/events/received-cancellation.js';
import { cancelCommandNameOf } from '../../../workflow/execution/flow/child-commands.js';
import { findCut } from '../../../workflow/rerun/cut.js';
import { findFailurePoint } from '../../../workflow/rerun/failure-point.js';
import type { RerunChoice } from '../../../workflow/rerun/rerun-request.js';
import { isStopError, wasCancelled } from './bulk-retry-scope.js';
import { describeIfRegistered } from './related-runs.js';
import { listSome } from './rerun-warnings.js';
import type { WorkflowOperations } from './workflow-operations.js';

type Failure = Extract<JournalEntry, { kind: 'failed' }>;

/** A child whose result the new run does not keep. */
interface RerunChild {
  readonly key: WorkflowKey;
  readonly parent: Pick<WorkflowRecord, 'name' | 'id' | 'status'>;
  /** Whether it keeps its finished work. Otherwise it starts over, with all its own children. */
  readonly resumes: boolean;
  readonly isDetached: boolean;
  /** The journal does not say which child a handle has cancelled, so this is set only if there is a call for each one. */
  readonly isCancelledByParent: boolean;
  /** The failure that its parent has received while it was still going forward. */
  readonly earlyFailure: Failure | undefined;
  /** When its parent failed, was cancelled or ended, and so stopped its children. */
  readonly parentStopMs: number;
}

interface Verdict {
  readonly wasStopped: boolean;
  readonly children: readonly RerunChild[];
}

const NOT_STOPPED: Verdict = { wasStopped: false, children: [] };

/** @returns undefined if there are none */
export async function describeCancelledChildren(
  operations: WorkflowOperations,
  { name, id }: WorkflowKey,
  choice: RerunChoice = {},
  memo: ReadMemo = new ReadMemo(),
): Promise<string | undefined> {
  const history = await operations.clientFor(name).history(name, id).catch(ignoreOutOfReach);
  if (history === undefined) return undefined;
  const stopped: string[] = [];
  const family = new Map(childrenToRerun(history, choice).map((child) => [workflowKeyString(child.key), child]));
  for (const child of family.values()) {
    const question = `stop of a child of ${workflowKeyString(child.parent)} that ${child.resumes ? 'resumes' : 'restarts'}`;
    const verdict = await memo.once(question, child.key, () => judgeChild(operations, child)).catch(ignoreOutOfReach);
    if (verdict?.wasStopped === true) stopped.push(describeKey(child.key));
    for (const each of verdict?.children ?? []) family.set(workflowKeyString(each.key), each);
  }
  return stopped.length > 0 ? `Cancelled or terminated children that may run again: ${listSome(stopped)}.` : undefined;
}

/** @param choice undefined for a run that starts over */
function childrenToRerun(history: WorkflowHistory, choice: RerunChoice | undefined): readonly RerunChild[] {
  const { record, journal } = history;
  const starts = journal
    .filter(isCommandEntry)
    .filter(({ child, awaits }) => child !== undefined && awaits !== 'result');
  if (starts.length === 0) return [];
  const cut = choice && findCut(history, choice);
  const kept = new Set(cut?.kept.flatMap(({ turn, command }) => (turn.result && command ? command.at : [])));
  const completed = new Set(journal.flatMap((entry) => (entry.kind === 'completed' ? entry.at : [])));
  const firstRestarted = cut === undefined ? 0 : (cut.point.firstRerunCommand ?? Infinity);
  const stopIndex = findStopIndex(history);
  const earlyFailures = new Map(
    journal.slice(0, stopIndex + 1).flatMap((entry) => (entry.kind === 'failed' ? [[entry.at, entry] as const] : [])),
  );
  const commandsByName = Map.groupBy(journal.filter(isCommandEntry), ({ name }) => name);
  const cancelsEach = (name: string): boolean =>
    (commandsByName.get(cancelCommandNameOf(name))?.length ?? 0) >= starts.filter((each) => each.name === name).length;
  const cancelledTypes = new Set([...new Set(starts.map(({ name }) => name))].filter(cancelsEach));
  return starts
    .filter(({ at }) => !kept.has(at))
    .map(({ at, name, child: id = '', awaits }) => ({
      key: { name, id },
      parent: { name: record.name, id: record.id, status: record.status },
      resumes: at < firstRestarted && !completed.has(at),
      isDetached: awaits === 'start',
      isCancelledByParent: cancelledTypes.has(name),
      earlyFailure: earlyFailures.get(at),
      parentStopMs: journal[stopIndex]?.atMs ?? Infinity,
    }));
}

function findStopIndex(history: WorkflowHistory): number {
  const index = history.journal.findIndex(({ kind }) => kind === 'cancelled' || kind === 'ended');
  return Math.min(index === -1 ? Infinity : index, findFailurePoint(history, undefined).index);
}

async function judgeChild(operations: WorkflowOperations, child: RerunChild): Promise<Verdict> {
  const { key, parent, resumes, earlyFailure } = child;
  const record = await describeIfRegistered(operations, key).catch(ignoreOutOfReach);
  if (record === undefined || !isChildOf(record, parent)) {
    return { wasStopped: isReportedAsStopped(earlyFailure), children: [] };
  }
  if (resumes && record.status === 'completed') return NOT_STOPPED;
  const history = await operations.clientFor(key.name).history(key.name, key.id);
  if (await wasStoppedBySomebody(operations, child, history)) return { wasStopped: true, children: [] };
  return { wasStopped: false, children: childrenToRerun(history, resumes ? {} : undefined) };
}

/** A child's history does not say who has cancelled it, so the order of events decides. */
async function wasStoppedBySomebody(
  operations: WorkflowOperations,
  { parent, isDetached, isCancelledByParent, earlyFailure, parentStopMs }: RerunChild,
  { record, journal }: WorkflowHistory,
): Promise<boolean> {
  const { status, error, endedMs = Infinity } = record;
  // Whoever selects a terminated parent also asks for the children that ended with it.
  if (status === 'terminated') return parent.status !== 'terminated' || earlyFailure !== undefined;
  if (isDetached && isCancelledByParent) return false;
  if (isDetached || earlyFailure !== undefined) {
    if (earlyFailure?.isStopped === true) return false;
    if (status === 'failed') return wasCancelled(operations, record);
    return hasReceivedCancellation(journal) || (error !== undefined && isStopError(error));
  }
  // The child was already cleaning up when its parent stopped.
  return endedMs >= parentStopMs && hasReceivedCancellation(journal.filter(({ atMs }) => atMs < parentStopMs));
}

function isReportedAsStopped(failure: Failure | undefined): boolean {
  return failure !== undefined && failure.isStopped !== true && isStopError(failure.error);
}
