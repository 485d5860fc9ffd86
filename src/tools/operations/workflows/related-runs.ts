// The children and forks of a workflow, and its position while it is queued behind a limit.
import { toError } from '../../../core/base/errors.js';
import { ignoreOutOfReach } from '../../../core/formats/damaged-data.js';
import { mayOmitWaits, hasEnded, type WorkflowStatus } from '../../../core/formats/workflow-journal.js';
import type { WorkflowKey, WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import { workflowKeyString } from '../../../workflow/events/workflow-ids.js';
import type { KnownFork } from '../../../workflow/storage/internal/fork-links.js';
import { isHistoryTooLarge } from '../../../workflow/storage/runs/history-limits.js';
import { isChildOf } from '../../../workflow/storage/events/left-children.js';
import { describeWait, isQueuedStep } from '../../../workflow/execution/command.js';
import { buildWorkflowSpans, type Span } from './spans.js';
import type { WorkflowOperations } from './workflow-operations.js';

export const MAX_CHILDREN_SHOWN = 20;
/** The oldest are read, so a stuck child comes into view as the healthy ones end. */
const MAX_AWAITED_CHILDREN_READ = 100;
/** The limits of the search for stuck descendants, over all levels. The dashboard repeats it every few seconds. */
const MAX_DESCENDANT_READS = { histories: 20, records: 100 };

export interface ChildRun extends WorkflowKey {
  /** Undefined if the child was not read, has not started, was deleted or belongs to another service. */
  readonly status?: WorkflowStatus | undefined;
}

/** Each field is undefined if there is nothing to say. */
export interface RelatedRuns {
  /** Those of the current run, in start order. */
  readonly children: readonly ChildRun[] | undefined;
  /** The stuck and blocked runs below the children, for which this run waits. The nearest come first. */
  readonly stuckDescendants?: readonly ChildRun[] | undefined;
  /** Set if the search for them has reached a limit, or has met an unreadable run. */
  readonly mayMissDescendants?: true | undefined;
  readonly forks: readonly KnownFork[] | undefined;
  /** `limit` describes the limit. `ahead` is an estimate. */
  readonly queue: { readonly limit: string; readonly ahead: number } | undefined;
}

export async function findRelatedRuns(
  operations: WorkflowOperations,
  record: WorkflowRecord,
  spans: readonly Span[],
): Promise<RelatedRuns> {
  const { children, awaited } = await readChildren(operations, record, spans);
  const forks = (await operations.clientFor(record.name).forksOf(record)).filter(({ status }) => status !== 'gone');
  return {
    children: children.length > 0 ? children : undefined,
    ...(await findStuckDescendants(operations, hasEnded(record.status) ? [] : awaited)),
    forks: forks.length > 0 ? forks : undefined,
    queue: record.status === 'running' ? await findPlaceInQueue(operations, record) : undefined,
  };
}

/** The place of the run itself, or of its first queued step. */
async function findPlaceInQueue(operations: WorkflowOperations, record: WorkflowRecord): Promise<RelatedRuns['queue']> {
  const [first] = record.waits;
  if (first?.limiter !== undefined) return { limit: first.name, ahead: await operations.countAhead(record) };
  const step = record.waits.find(isQueuedStep);
  return step && { limit: describeWait(step), ahead: await operations.countStepsAhead(record.name, step.permit) };
}

/** Reads the status of the first children, and of those for which the run still waits. */
async function readChildren(
  operations: WorkflowOperations,
  parent: WorkflowKey,
  spans: readonly Span[],
): Promise<{ readonly children: ChildRun[]; readonly awaited: WorkflowRecord[] }> {
  const latest = new Map<string, WorkflowKey & { readonly isAwaited: boolean }>();
  for (const { name, childId: id, endMs } of spans) {
    if (id !== undefined) latest.set(workflowKeyString({ name, id }), { name, id, isAwaited: endMs === undefined });
  }
  const children: ChildRun[] = [];
  const awaited: WorkflowRecord[] = [];
  let awaitedCount = 0;
  for (const { isAwaited, ...key } of latest.values()) {
    if (isAwaited) awaitedCount += 1;
    const isRead = children.length < MAX_CHILDREN_SHOWN || (isAwaited && awaitedCount <= MAX_AWAITED_CHILDREN_READ);
    const child = isRead ? await describeIfRegistered(operations, key).catch(ignoreOutOfReach) : undefined;
    if (isAwaited && child !== undefined) awaited.push(withoutValues(child));
    // Another workflow may have taken the id of a child that has ended.
    children.push(child && (isAwaited || isChildOf(child, parent)) ? { ...key, status: child.status } : key);
  }
  return { children, awaited };
}

/** The inputs of many children could fill the heap. */
function withoutValues(record: WorkflowRecord): WorkflowRecord {
  return { ...record, input: undefined, result: undefined };
}

/** Follows the children for which each run waits, level by level. */
async function findStuckDescendants(
  operations: WorkflowOperations,
  awaited: readonly WorkflowRecord[],
): Promise<Pick<RelatedRuns, 'stuckDescendants' | 'mayMissDescendants'>> {
  const stuck: ChildRun[] = [];
  const left = { ...MAX_DESCENDANT_READS };
  let mayMissDescendants: true | undefined;
  const read = async <T>(kind: keyof typeof left, call: () => Promise<T>): Promise<T | undefined> => {
    left[kind] -= 1;
    try {
      if (left[kind] >= 0) return await call();
    } catch (error) {
      if (!isHistoryTooLarge(toError(error))) ignoreOutOfReach(error);
    }
    mayMissDescendants = true;
    return undefined;
  };
  const parents = awaited.filter(mayWaitForChild);
  for (const parent of parents) {
    const history = await read('histories', () => operations.clientFor(parent.name).history(parent.name, parent.id));
    for (const { name, childId: id, endMs } of history ? buildWorkflowSpans(history) : []) {
      if (id === undefined || endMs !== undefined) continue;
      const child = await read('records', () => describeIfRegistered(operations, { name, id }));
      if (child === undefined || !isChildOf(child, parent)) continue;
      if (needsOperator(child)) stuck.push({ name, id, status: child.status });
      else if (mayWaitForChild(child)) parents.push(withoutValues(child));
    }
  }
  return {
    stuckDescendants: stuck.length > 0 ? stuck : undefined,
    mayMissDescendants,
  };
}

/** A full list of waits may omit a child. */
function mayWaitForChild({ status, waits }: WorkflowRecord): boolean {
  return status === 'running' && (mayOmitWaits(waits) || waits.some(({ command }) => command === 'child'));
}

/** A child may belong to another service. */
export async function describeIfRegistered(
  operations: WorkflowOperations,
  { name, id }: WorkflowKey,
): Promise<WorkflowRecord | undefined> {
  return operations.workflowNames.includes(name) ? operations.clientFor(name).describeOrOutline(name, id) : undefined;
}

export function needsOperator({ status }: ChildRun): boolean {
  return status === 'stuck' || status === 'blocked';
}

/** The children that a view lists: the stuck and blocked ones, and then the first. */
export function childrenToShow(children: readonly ChildRun[]): readonly ChildRun[] {
  return children.toSorted((a, b) => Number(needsOperator(b)) - Number(needsOperator(a))).slice(0, MAX_CHILDREN_SHOWN);
}
