// The rows of the workflow list, with the pauses and requests that a status does not show.
import { hasEnded } from '../../../core/formats/workflow-journal.js';
import { mapInGroups } from '../../../workflow/client/bulk-groups.js';
import type { WorkflowOperations, WorkflowSearch } from '../../operations/workflows/workflow-operations.js';
import type { WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import { NO_REQUESTS, failureOf, readRequests } from './run-facts.js';
import { workflowRow, type ListedWorkflow, type RunRequests, type WorkflowList } from './workflow-views.js';

const MAX_SCANNED_PER_REQUEST = 5_000;

type RowFacts = RunRequests & Partial<Pick<ListedWorkflow, 'detail' | 'hasFailingStep'>>;

export async function listWorkflowRows(operations: WorkflowOperations, search: WorkflowSearch): Promise<WorkflowList> {
  const { records, ...page } = await operations.search(search, MAX_SCANNED_PER_REQUEST);
  const unfinished = records.filter(({ status }) => !hasEnded(status));
  const pausedTypes = unfinished.length > 0 ? await operations.listPausedTypes() : [];
  const facts = await readRowFacts(operations, unfinished);
  const rows = records.map((record): ListedWorkflow => ({
    ...workflowRow(record, operations.redactRuleFor(record.name)),
    ...(facts.get(record) ?? NO_REQUESTS),
    isTypePaused: pausedTypes.includes(record.name),
  }));
  return { ...page, rows };
}

async function readRowFacts(
  operations: WorkflowOperations,
  records: readonly WorkflowRecord[],
): Promise<ReadonlyMap<WorkflowRecord, RowFacts>> {
  const read = async (record: WorkflowRecord): Promise<[WorkflowRecord, RowFacts]> => {
    const failure = await failureOf(operations, record);
    const requests = await readRequests(operations, record);
    return [record, { ...failure, ...requests }];
  };
  const groups = await Array.fromAsync(mapInGroups(operations, records, read));
  return new Map(groups.flat());
}
