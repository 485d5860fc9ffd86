// Forks many ended workflows from one step. The id of each fork derives from its original, so a repeated request
// continues with the others and forks nothing twice.
import { ConfigurationError } from '../../../core/base/errors.js';
import { ignoreDamagedOrUnreadable } from '../../../core/formats/damaged-data.js';
import {
  hasEnded,
  isCommandEntry,
  readRunOrigin,
  type WorkflowEndStatus,
} from '../../../core/formats/workflow-journal.js';
import type { WorkflowKey, WorkflowRecord, WorkflowSnapshot } from '../../../ports/workflow/workflow-store.js';
import { ReadMemo } from '../../../workflow/client/repair/read-memo.js';
import { describeFork } from '../../../workflow/client/repair/rerun-preview.js';
import type { WorkflowClient } from '../../../workflow/client/workflow-client.js';
import { describeKey } from '../../../workflow/define/workflow-errors.js';
import { isStartOfFork } from '../../../workflow/events/run-identity.js';
import { performAction } from './actions.js';
import { skipReasonOf, type BulkResult } from './bulk-actions.js';
import { MAX_SELECTED_WORKFLOWS, searchAll, type BulkFilter, type SelectionScope } from './bulk-selection.js';
import type { SelectedWorkflow } from './selected-workflow.js';
import { isRoot, wasCancelled, wasStopped } from './bulk-retry-scope.js';
import { redactWarning } from './bulk-texts.js';
import { describeRerun } from './rerun-warnings.js';
import { describeCancelledChildren } from './stopped-descendants.js';
import { findUnaskedWork, type UnaskedWork } from './unasked-work.js';
import type { WorkflowOperations } from './workflow-operations.js';

export const DEFAULT_FORK_SUFFIX = '-fork';

export interface BulkFork {
  /** The name of the first step to run again. */
  readonly from: string;
  readonly withSignals: boolean;
  /** Follows the original's id. Without it, a workflow that has any fork is left out. */
  readonly suffix?: string | undefined;
}

export interface SelectedOriginal extends Omit<SelectedWorkflow, 'detail'> {
  readonly forkId: string;
}

export type LeftOutReason = 'alreadyForked' | 'isFork' | 'lacksStep';

export interface ForkSelection extends Pick<BulkResult, 'skipped'> {
  readonly workflows: readonly SelectedOriginal[];
  readonly hasMore: boolean;
  /** The numbers of matching workflows that need no fork. */
  readonly leftOut: Readonly<Record<LeftOutReason, number>>;
  /** The failed workflows that somebody has stopped, wholly or in part. Only a filter with an id selects one. */
  readonly leftOutCancelled: readonly WorkflowKey[];
  /** The children that did not complete, whose parents may have undone their work. Only a filter with an id selects one. */
  readonly leftOutChildren: readonly WorkflowKey[];
  /** The workflows whose fork would repeat unasked work. Only a filter with an id selects one. */
  readonly leftOutUnasked: readonly (WorkflowKey & { readonly reason: UnaskedWork })[];
}

/** @param filter matches completed workflows, unless it has another status */
export async function selectOriginals(
  operations: WorkflowOperations,
  filter: BulkFilter & { readonly status?: WorkflowEndStatus | undefined },
  fork: BulkFork,
  { limit = MAX_SELECTED_WORKFLOWS, onProgress }: SelectionScope = {},
): Promise<ForkSelection> {
  const workflows: SelectedOriginal[] = [];
  const skipped: BulkResult['skipped'][number][] = [];
  const leftOut = { alreadyForked: 0, isFork: 0, lacksStep: 0 };
  const leftOutCancelled: WorkflowKey[] = [];
  const leftOutChildren: WorkflowKey[] = [];
  const leftOutUnasked: ForkSelection['leftOutUnasked'][number][] = [];
  const selection = { workflows, leftOut, leftOutCancelled, leftOutChildren, leftOutUnasked, skipped };
  const memo = new ReadMemo();
  const isLeftStopped = async (source: WorkflowRecord): Promise<boolean> =>
    filter.id === undefined && (await wasStopped(operations, source, memo).catch(ignoreDamagedOrUnreadable)) === true;
  const isLeftToParent = async (source: WorkflowRecord): Promise<boolean> =>
    filter.id === undefined && source.status !== 'completed' && !(await isRoot(operations, source, memo));
  const select = async ({ name, id }: WorkflowKey, source: WorkflowRecord): Promise<void> => {
    const preview = await previewFork(operations, source, fork, memo);
    const reason = filter.id === undefined ? preview.unasked : undefined;
    if (reason === undefined) workflows.push({ ...preview, forkId: id + (fork.suffix ?? DEFAULT_FORK_SUFFIX) });
    else leftOutUnasked.push({ name, id, reason });
  };
  for await (const record of searchAll(operations, filter, [filter.status ?? 'completed'], onProgress)) {
    const { name, id } = record;
    const client = operations.clientFor(name);
    try {
      const forks = await descendantForksOf(client, record, memo);
      const reason = await findReasonToLeaveOut(client, record, forks, fork);
      const unfinished = forks.find(({ status }) => !hasEnded(status));
      // The original still has the results that an earlier repair has corrected.
      const source = forks.findLast((each) => each.status === 'completed') ?? record;
      if (reason !== undefined) leftOut[reason] += 1;
      else if (unfinished !== undefined) skipped.push({ name, id, reason: describeUnfinishedFork(record, unfinished) });
      else if (await isLeftToParent(source)) leftOutChildren.push({ name, id });
      else if (await isLeftStopped(source)) leftOutCancelled.push({ name, id });
      else if (workflows.length >= limit) return { ...selection, hasMore: true };
      else await select(record, source);
    } catch (error) {
      skipped.push({ name, id, reason: skipReasonOf(record, error) });
    }
  }
  return { ...selection, hasMore: false };
}

async function previewFork(
  operations: WorkflowOperations,
  source: WorkflowRecord,
  fork: BulkFork,
  memo: ReadMemo,
): Promise<Omit<SelectedOriginal, 'forkId'>> {
  const { name, id, status, createdMs } = source;
  const warning = await describeRerun(operations.clientFor(name), source, { ...fork, kind: 'fork' }, memo);
  const isRevived = status === 'failed' && (await wasCancelled(operations, source).catch(ignoreDamagedOrUnreadable));
  const stoppedChildren = await describeCancelledChildren(operations, source, { from: fork.from }, memo);
  // The id keeps the command from merging this warning with those of other workflows.
  const cancellation = isRevived ? `${describeKey(source)} was cancelled, and its fork revives it.` : stoppedChildren;
  const unasked = findUnaskedWork(warning, stoppedChildren);
  const texts = redactWarning(operations, name, warning, cancellation);
  return { name, id, status, createdMs, ...texts, ...(unasked && { unasked }) };
}

/** A second fork would lack the correction of the first, and both would run the remaining steps. */
function describeUnfinishedFork(original: WorkflowRecord, fork: WorkflowRecord): string {
  return `${describeKey(original)}: its ${describeFork(fork)}; wait for its end or cancel it, and repeat the command`;
}

/** The existing forks of a workflow and of those forks, oldest first. */
export async function descendantForksOf(
  client: WorkflowClient,
  record: WorkflowRecord,
  memo: ReadMemo,
): Promise<WorkflowRecord[]> {
  const family = new Map([[record.id, record]]);
  for (const member of family.values()) {
    for (const fork of await memo.once('forks', member, () => readForks(client, member))) family.set(fork.id, fork);
  }
  return [...family.values()].slice(1).toSorted((a, b) => a.createdMs - b.createdMs);
}

async function readForks(client: WorkflowClient, original: WorkflowRecord): Promise<WorkflowRecord[]> {
  const forks: WorkflowRecord[] = [];
  for (const { id, status } of await client.forksOf(original)) {
    const fork = status === 'gone' ? undefined : await client.describeOrOutline(original.name, id);
    if (fork !== undefined) forks.push(fork);
  }
  return forks;
}

async function findReasonToLeaveOut(
  client: WorkflowClient,
  record: WorkflowRecord,
  forks: readonly WorkflowRecord[],
  { from, suffix }: BulkFork,
): Promise<LeftOutReason | undefined> {
  if (forks.some(({ id }) => suffix === undefined || id === record.id + suffix)) return 'alreadyForked';
  const history = await client.history(record.name, record.id);
  if (isFork(history)) return 'isFork';
  return history.journal.some((entry) => isCommandEntry(entry) && entry.name === from) ? undefined : 'lacksStep';
}

/** The start id outlives a retry and `continueAsNew`. Older forks have only their origin. */
function isFork({ record, journal }: Pick<WorkflowSnapshot, 'record' | 'journal'>): boolean {
  return isStartOfFork(record) || (readRunOrigin(journal)?.id ?? record.id) !== record.id;
}

/**
 * @param onProgress receives the number of workflows that are done, and may throw to stop.
 * @throws the errors of the store or the broker.
 */
export async function forkOriginals(
  operations: WorkflowOperations,
  originals: readonly SelectedOriginal[],
  { from, withSignals }: BulkFork,
  onProgress?: (done: number) => void,
): Promise<BulkResult> {
  const skipped: BulkResult['skipped'][number][] = [];
  for (const [index, original] of originals.entries()) {
    const { name, id, forkId } = original;
    try {
      await performAction(operations.clientFor(name), original, { kind: 'fork', id: forkId, from, withSignals });
    } catch (error) {
      // The suffix may make an id too long.
      const reason =
        error instanceof ConfigurationError
          ? `${describeKey(original)}: ${error.message}`
          : skipReasonOf(original, error);
      skipped.push({ name, id, reason });
    }
    onProgress?.(index + 1);
  }
  return { completed: originals.length - skipped.length, skipped };
}
