// The rows of the workflow list, with the pauses and requests that a status does not show.
import { ignoreDamagedOrUnreadable } from '../../core/records/damaged-data.js';
import { hasEnded } from '../../core/records/workflow-journal.js';
import { isPaused } from '../../operations/workflows/bulk-eligibility.js';
import type { WorkflowOperations, WorkflowSearch } from '../../operations/workflows/workflow-operations.js';
import type { WorkflowRecord } from '../../ports/workflow-store.js';
import { isParkedByPause } from '../../workflow/pauses/pauses.js';
import { failureOf } from './run-facts.js';
import { workflowRow, type ListedWorkflow, type WorkflowList } from './workflow-views.js';

const MAX_SCANNED_PER_REQUEST = 5_000;

type Requests = Pick<ListedWorkflow, 'isPaused' | 'hasPendingResume' | 'hasCancellation'>;

const NO_REQUESTS: Requests = { isPaused: false, hasPendingResume: false, hasCancellation: false };

export async function listWorkflowRows(operations: WorkflowOperations, search: WorkflowSearch): Promise<WorkflowList> {
  const { records, ...page } = await operations.search(search, MAX_SCANNED_PER_REQUEST);
  const pausedTypes = records.some(({ status }) => !hasEnded(status)) ? await operations.listPausedTypes() : [];
  const rows: ListedWorkflow[] = [];
  // One journal at a time, because a worker's dashboard shares its connection pool.
  for (const record of records) {
    rows.push({
      ...workflowRow(record, operations.redactRuleFor(record.name)),
      ...(await failureOf(operations, record)),
      ...((await readRequests(operations, record).catch(ignoreDamagedOrUnreadable)) ?? NO_REQUESTS),
      isTypePaused: pausedTypes.includes(record.name),
    });
  }
  return { ...page, rows };
}

async function readRequests(operations: WorkflowOperations, record: WorkflowRecord): Promise<Requests> {
  const { status } = record;
  if (hasEnded(status)) return NO_REQUESTS;
  return {
    // The inbox of a blocked workflow may be too large to load.
    isPaused: (status !== 'blocked' || isParkedByPause(record)) && (await isPaused(operations, record)),
    hasPendingResume: status === 'stuck' && (await operations.hasPendingEvent(record, 'resume')),
    hasCancellation: await operations.hasCancellation(record),
  };
}
