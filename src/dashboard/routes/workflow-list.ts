// The rows of the workflow list, with the pauses and requests that a status does not show.
import { hasEnded } from '../../core/records/workflow-journal.js';
import type { WorkflowOperations, WorkflowSearch } from '../../operations/workflows/workflow-operations.js';
import { failureOf, readRequests } from './run-facts.js';
import { workflowRow, type ListedWorkflow, type WorkflowList } from './workflow-views.js';

const MAX_SCANNED_PER_REQUEST = 5_000;

export async function listWorkflowRows(operations: WorkflowOperations, search: WorkflowSearch): Promise<WorkflowList> {
  const { records, ...page } = await operations.search(search, MAX_SCANNED_PER_REQUEST);
  const pausedTypes = records.some(({ status }) => !hasEnded(status)) ? await operations.listPausedTypes() : [];
  const rows: ListedWorkflow[] = [];
  // One journal at a time, because a worker's dashboard shares its connection pool.
  for (const record of records) {
    rows.push({
      ...workflowRow(record, operations.redactRuleFor(record.name)),
      ...(await failureOf(operations, record)),
      ...(await readRequests(operations, record)),
      isTypePaused: pausedTypes.includes(record.name),
    });
  }
  return { ...page, rows };
}
