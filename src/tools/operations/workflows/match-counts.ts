// Counts the matches of a search by status.
import { hasEnded, type WorkflowStatus } from '../../../core/formats/workflow-journal.js';
import { MAX_SELECTED_WORKFLOWS, type BulkFilter } from './bulk-selection.js';
import type { WorkflowOperations } from './workflow-operations.js';

/** The number of workflows with one status. */
export interface StatusCount {
  readonly status: WorkflowStatus;
  readonly count: number;
  /** Whether there are more than `count`. */
  readonly isCapped: boolean;
  /** The running workflows that wait for a limit, if there are any. Absent if the filter covers only a part of a type. */
  readonly queued?: number | undefined;
}

const UNFINISHED = ['running', 'blocked', 'stuck'] as const;
const ENDED = ['failed', 'completed', 'cancelled', 'terminated'] as const;
const MAX_COUNTED_PER_END_STATUS = 100;

/** A store counts only the unfinished workflows of whole types, so other matches are listed up to a limit. */
export async function countByStatus(
  operations: WorkflowOperations,
  filter: Omit<BulkFilter, 'status'>,
): Promise<readonly StatusCount[]> {
  const coversTypes = coversWholeTypes(filter);
  const counts = coversTypes ? await countUnfinished(operations, filter.name) : [];
  for (const status of coversTypes ? ENDED : [...UNFINISHED, ...ENDED]) {
    counts.push(await countByListing(operations, filter, status));
  }
  return counts;
}

function coversWholeTypes({
  id,
  attributes = {},
  createdFromMs,
  createdBeforeMs,
  hasFailingStep,
}: BulkFilter): boolean {
  const hasAttributes = Object.keys(attributes).length > 0;
  return (id ?? createdFromMs ?? createdBeforeMs) === undefined && !hasAttributes && hasFailingStep !== true;
}

async function countUnfinished(operations: WorkflowOperations, name: string | undefined): Promise<StatusCount[]> {
  const unfinished = await operations.countWaiting(name === undefined ? undefined : [name]);
  const queued = unfinished.reduce((sum, { waiting }) => sum + (waiting?.limit.count ?? 0), 0);
  return UNFINISHED.map((status) => {
    const count = unfinished.reduce((sum, each) => sum + (each.status === status ? each.count : 0), 0);
    return { status, count, isCapped: false, ...(status === 'running' && queued > 0 && { queued }) };
  });
}

async function countByListing(
  operations: WorkflowOperations,
  filter: BulkFilter,
  status: WorkflowStatus,
): Promise<StatusCount> {
  if (filter.hasFailingStep === true && status !== 'running') return { status, count: 0, isCapped: false };
  const limit = hasEnded(status) ? MAX_COUNTED_PER_END_STATUS : MAX_SELECTED_WORKFLOWS;
  const { records, hasMore } = await operations.search({ ...filter, status, limit }, limit);
  return { status, count: records.length, isCapped: hasMore };
}
