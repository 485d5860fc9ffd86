// Selects the workflows for a bulk action, with the warnings that the operator sees before confirming it.
import { pluralizeCount } from '../../../core/base/pluralize.js';
import { ignoreDamagedOrUnreadable } from '../../../core/formats/damaged-data.js';
import { WORKFLOW_STATUSES, hasEnded, type WorkflowStatus } from '../../../core/formats/workflow-journal.js';
import type { WorkflowKey, WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import { ReadMemo } from '../../../workflow/client/repair/read-memo.js';
import { workflowKeyString } from '../../../workflow/events/workflow-ids.js';
import { isBlockedForCrashes } from '../../../workflow/storage/runs/crash-counts.js';
import type { RerunChoice } from '../../../workflow/rerun/rerun-request.js';
import { canRetry } from './actions.js';
import { RESUMABLE_STATUSES, runsAloneFor, skipReasonOf, type BulkAction, type BulkResult } from './bulk-actions.js';
import type { WorkflowOperations, WorkflowSearch } from './workflow-operations.js';
import { describeWaitingRetry, findResumeObstacle, isPaused, latestRequestMsOf } from './bulk-eligibility.js';
import { mapInGroups } from '../../../workflow/client/bulk-groups.js';
import { previewRetries } from './bulk-retry-preview.js';
import { isRoot, staysInItsRun, wasStopped } from './bulk-retry-scope.js';
import { redactDetail } from './bulk-texts.js';
import type { LeftOutWorkflow, SelectedWorkflow } from './selected-workflow.js';
import { StepsAtRiskFinder } from './steps-at-risk.js';
import { findAlreadyCancelled } from './stop-warnings.js';

/** The limit of one request, such as that of a dashboard. */
export const MAX_SELECTED_WORKFLOWS = 1_000;
/** A custom store lists the inputs too, so few are read at a time. */
const PAGE_SIZE = 100;

export interface SelectionScope {
  /** @default MAX_SELECTED_WORKFLOWS */
  readonly limit?: number | undefined;
  /** Receives a text such as `Checked 300 workflows`. */
  readonly onProgress?: ((text: string) => void) | undefined;
}

export type BulkFilter = Omit<WorkflowSearch, 'after' | 'limit'>;

export interface SelectionFilter extends BulkFilter {
  /** Lets a resume select the workflows that crash their workers. @default true with `id`, otherwise false */
  readonly includesCrashing?: boolean | undefined;
  /** Selects for a forced cancellation, which also applies to a workflow that has an unread one. @default false */
  readonly force?: boolean | undefined;
  /** Selects for a retry with these options. @default a plain retry */
  readonly choice?: RerunChoice | undefined;
}

interface CandidateSearch extends SelectionFilter, SelectionScope {
  readonly limit: number;
}

interface Candidates {
  readonly found: Map<string, Candidate>;
  readonly cancelled: readonly WorkflowKey[];
  readonly leftOut: readonly LeftOutWorkflow[];
}

interface Candidate extends SelectedWorkflow {
  /** When the workflow last had the request, or 0. */
  readonly requestMs?: number;
}

/** Why a match is left out, or its candidate. It has none of these if the action has nothing to do. */
interface Inspection {
  readonly leftOut?: LeftOutWorkflow;
  readonly cancelled?: WorkflowKey;
  readonly candidate?: Candidate;
}

export interface WorkflowSelection {
  readonly workflows: readonly SelectedWorkflow[];
  /** Whether more workflows match than the limit allows. */
  readonly hasMore: boolean;
  /** The matches whose retry is refused, each with the redacted refusal. Absent if there are none. */
  readonly refused?: BulkResult['skipped'] | undefined;
  /** Set if there are too many later workflows to find every fork of the one that is selected by its id. */
  readonly mayMissForks?: true | undefined;
  /** The workflows that a retry leaves out, because they or the children that they needed were stopped. Absent if there are none. */
  readonly leftOutCancelled?: readonly WorkflowKey[] | undefined;
  /** The selected workflows whose cleanup a forced cancellation can abort. Absent if there are none. */
  readonly alreadyCancelled?: readonly WorkflowKey[] | undefined;
  /** The workflows that the action leaves out for another reason. Absent if there are none. */
  readonly leftOut?: readonly LeftOutWorkflow[] | undefined;
}

/** Finds the matches to which the action applies. If there are too many, a repeated action reaches the others. */
export async function selectWorkflows(
  operations: WorkflowOperations,
  action: BulkAction,
  filter: SelectionFilter,
  { limit = MAX_SELECTED_WORKFLOWS, onProgress }: SelectionScope = {},
  finder: StepsAtRiskFinder = new StepsAtRiskFinder(operations),
): Promise<WorkflowSelection> {
  const memo = new ReadMemo();
  const search = { ...filter, limit, onProgress };
  let { found, cancelled, leftOut } = await findCandidates(operations, action, search, async () => 0);
  const hasMore = found.size > limit;
  // A workflow that has had the request may match again, for example because its retry has failed too.
  if (hasMore) {
    const requestMsOf = async (record: WorkflowRecord): Promise<number> => {
      // A refused retry goes to the end of the line, or a repeated command would never reach the others.
      const request = { ...filter.choice, kind: 'retry' } as const;
      if (action === 'retry') await operations.clientFor(record.name).checkRerun(record.name, record.id, request, memo);
      return latestRequestMsOf(operations, action, record);
    };
    ({ found, cancelled, leftOut } = await findCandidates(operations, action, search, (record) =>
      requestMsOf(record).catch((error: unknown) => {
        // This rethrows an error that is no reason to skip the workflow.
        skipReasonOf(record, error);
        return Infinity;
      }),
    ));
  }
  const last = lastInLine(found, limit);
  if (last !== undefined) found.delete(workflowKeyString(last));
  const selected = [...found.values()].map(({ requestMs: _requestMs, ...workflow }) => workflow);
  if (action === 'cancel') {
    const alreadyCancelled = await findAlreadyCancelled(operations, selected);
    const workflows = await withStepsAtRisk(finder, selected);
    return {
      workflows,
      hasMore,
      ...(alreadyCancelled.length > 0 && { alreadyCancelled }),
      ...(leftOut.length > 0 && { leftOut }),
    };
  }
  if (action !== 'retry') return { workflows: selected, hasMore, ...(leftOut.length > 0 && { leftOut }) };
  const retries = selected.map((workflow) => ({ ...workflow, ...filter.choice }));
  const previews = await previewRetries(operations, retries, {
    isById: filter.id !== undefined,
    memo,
    onProgress: (count) => onProgress?.(`Previewed ${count} of ${retries.length}`),
  });
  const { workflows, refused, mayMissForks } = previews;
  leftOut = [...leftOut, ...previews.leftOut];
  return {
    workflows,
    hasMore,
    ...(refused.length > 0 && { refused }),
    ...(mayMissForks && { mayMissForks }),
    ...(cancelled.length > 0 && { leftOutCancelled: cancelled }),
    ...(leftOut.length > 0 && { leftOut }),
  };
}

/** Returns the candidates with the oldest requests, in the order of the search. One more than the limit may remain. */
async function findCandidates(
  operations: WorkflowOperations,
  action: BulkAction,
  { limit, onProgress, includesCrashing, force, choice: _choice, ...filter }: CandidateSearch,
  requestMsOf: (record: WorkflowRecord) => Promise<number>,
): Promise<Candidates> {
  const found = new Map<string, Candidate>();
  const cancelled: WorkflowKey[] = [];
  const leftOut: LeftOutWorkflow[] = [];
  const memo = new ReadMemo();
  const isCrashingWanted = includesCrashing ?? filter.id !== undefined;
  let last: Candidate | undefined;
  const inspect = async (record: WorkflowRecord): Promise<Inspection> => {
    const { name, id, retriedMs = 0 } = record;
    if (retriedMs > (last?.requestMs ?? Infinity)) return {};
    const reason = await findObstacle(operations, action, record, { isCrashingWanted, force, memo });
    if (reason !== undefined) return { leftOut: { name, id, reason } };
    const candidate = await toCandidate(operations, action, record, { force, memo });
    if (candidate?.wasCancelled === true && filter.id === undefined) return { cancelled: { name, id } };
    return candidate === undefined ? {} : { candidate: { ...candidate, requestMs: await requestMsOf(record) } };
  };
  const records = searchAll(operations, filter, eligibleStatusesFor(action, filter.status), onProgress);
  for await (const inspections of mapInGroups(operations, records, inspect, runsAloneFor(operations, action))) {
    for (const each of inspections) {
      if (each.leftOut !== undefined) leftOut.push(each.leftOut);
      if (each.cancelled !== undefined) cancelled.push(each.cancelled);
      if (each.candidate === undefined) continue;
      found.set(workflowKeyString(each.candidate), each.candidate);
      if (found.size > limit + 1) found.delete(workflowKeyString(lastInLine(found, limit) as Candidate));
      last = lastInLine(found, limit);
      if (last?.requestMs === 0) return { found, cancelled, leftOut };
    }
  }
  return { found, cancelled, leftOut };
}

/** The candidate with the latest request, if there are more than the limit. */
function lastInLine(found: ReadonlyMap<string, Candidate>, limit: number): Candidate | undefined {
  if (found.size <= limit) return undefined;
  return [...found.values()].reduce((last, each) => ((each.requestMs ?? 0) >= (last.requestMs ?? 0) ? each : last));
}

export async function* searchAll(
  operations: WorkflowOperations,
  filter: BulkFilter,
  statuses: readonly (WorkflowStatus | undefined)[],
  onProgress?: SelectionScope['onProgress'],
): AsyncGenerator<WorkflowRecord> {
  let count = 0;
  for (const status of statuses) {
    for (let after: WorkflowRecord | undefined, hasMore = true; hasMore;) {
      const page = await operations.search({ ...filter, status, after, limit: PAGE_SIZE });
      yield* page.records;
      count += page.records.length;
      if (page.hasMore) onProgress?.(`Checked ${pluralizeCount(count, 'workflow')}`);
      after = page.records.at(-1);
      hasMore = page.hasMore;
    }
  }
}

/** The action itself reports a workflow whose inbox is unreadable. */
async function findObstacle(
  operations: WorkflowOperations,
  action: BulkAction,
  record: WorkflowRecord,
  { isCrashingWanted, force, memo }: { isCrashingWanted: boolean; force: boolean | undefined; memo: ReadMemo },
): Promise<LeftOutWorkflow['reason'] | undefined> {
  if (action === 'retry') {
    const staysInRun = await staysInItsRun(operations, record, memo).catch(ignoreDamagedOrUnreadable);
    if (staysInRun !== true && !(await isRoot(operations, record, memo))) return 'child';
    if (await isPaused(operations, record).catch(ignoreDamagedOrUnreadable)) return 'paused';
  }
  if (action === 'resume') {
    const obstacle = await findResumeObstacle(operations, record, isCrashingWanted).catch(ignoreDamagedOrUnreadable);
    if (obstacle !== undefined) return obstacle;
  }
  if (action === 'retry-now' || force === true) return undefined;
  return (await hasUnreadRequest(operations, action, record)) ? 'requested' : undefined;
}

async function toCandidate(
  operations: WorkflowOperations,
  action: BulkAction,
  record: WorkflowRecord,
  { force, memo }: { force: boolean | undefined; memo: ReadMemo },
): Promise<Candidate | undefined> {
  const { name, id, status, createdMs, run, error } = record;
  const detail =
    action === 'retry-now'
      ? await describeWaitingRetry(operations, record).catch((cause: unknown) => void skipReasonOf(record, cause))
      : error?.message;
  if (action === 'retry-now' && (detail === undefined || (await hasUnreadRequest(operations, action, record)))) {
    return undefined;
  }
  const candidate = { name, id, status, createdMs, detail: redactDetail(operations, name, detail) };
  if (force === true) return { ...candidate, force };
  if (action === 'resume' && isBlockedForCrashes(record)) return { ...candidate, crashesWorkers: true };
  if (action !== 'retry') return candidate;
  if (await staysInItsRun(operations, record, memo).catch(ignoreDamagedOrUnreadable)) return { ...candidate, run };
  const isCancelled = await wasStopped(operations, record).catch((cause: unknown) => void skipReasonOf(record, cause));
  return { ...candidate, run, ...(isCancelled === true && { wasCancelled: true }) };
}

async function hasUnreadRequest(
  operations: WorkflowOperations,
  action: BulkAction,
  record: WorkflowRecord,
): Promise<boolean> {
  // An earlier resume stays in the inbox for as long as the workflow is blocked.
  if (hasEnded(record.status) || (action === 'resume' && record.status === 'blocked')) return false;
  const request = action === 'retry' ? 'resume' : action;
  return (await operations.hasPendingEvent(record, request).catch(ignoreDamagedOrUnreadable)) === true;
}

async function withStepsAtRisk(
  finder: StepsAtRiskFinder,
  selected: readonly SelectedWorkflow[],
): Promise<SelectedWorkflow[]> {
  await finder.readAhead(selected);
  const workflows: SelectedWorkflow[] = [];
  for (const workflow of selected) {
    const stepsAtRisk = await finder.find(workflow);
    workflows.push(stepsAtRisk.length > 0 ? { ...workflow, stepsAtRisk } : workflow);
  }
  return workflows;
}

/** Somebody chose to end a cancelled or terminated workflow, so it is retried only if its status is asked for. */
function eligibleStatusesFor(action: BulkAction, wanted: WorkflowStatus | undefined): readonly WorkflowStatus[] {
  if (action === 'resume') return RESUMABLE_STATUSES.filter((status) => status === (wanted ?? status));
  const applies = action === 'retry' ? canRetry : (status: WorkflowStatus): boolean => !hasEnded(status);
  const candidates = action === 'retry' ? (['stuck', 'failed'] as const) : WORKFLOW_STATUSES;
  return (wanted === undefined ? candidates : [wanted]).filter(applies);
}
