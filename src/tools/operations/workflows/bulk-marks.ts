// Marks the stuck steps of many workflows as done or as failed.
import type { WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import { acceptsMark, stuckStepsOf } from '../../../workflow/storage/runs/stuck-commands.js';
import { performAction, type WorkflowTarget } from './actions.js';
import { skipReasonOf, type BulkResult } from './bulk-actions.js';
import { MAX_SELECTED_WORKFLOWS, searchAll, type BulkFilter, type SelectionScope } from './bulk-selection.js';
import { previewMark, type MarkPreview, type MarkRequest } from './marks.js';
import type { WorkflowOperations } from './workflow-operations.js';

export interface MarkSelection {
  readonly workflows: readonly MarkPreview[];
  /** Whether more workflows match than the limit allows. */
  readonly hasMore: boolean;
  /** The workflows that cannot be read, or in which several steps have the name. */
  readonly skipped: BulkResult['skipped'];
}

/** Finds the matches that wait at a step which the request can mark. */
export async function selectWorkflowsToMark(
  operations: WorkflowOperations,
  request: MarkRequest,
  filter: BulkFilter,
  { limit = MAX_SELECTED_WORKFLOWS, onProgress }: SelectionScope = {},
): Promise<MarkSelection> {
  const workflows: MarkPreview[] = [];
  const skipped: BulkResult['skipped'][number][] = [];
  const statuses = (filter.status ?? 'stuck') === 'stuck' ? (['stuck'] as const) : [];
  for await (const record of searchAll(operations, filter, statuses, onProgress)) {
    const { name, id } = record;
    try {
      const preview = await previewIfWaiting(operations, record, request);
      if (preview === undefined) continue;
      if (workflows.length === limit) return { workflows, hasMore: true, skipped };
      workflows.push(preview);
    } catch (error) {
      skipped.push({ name, id, reason: skipReasonOf({ name, id }, error) });
    }
  }
  return { workflows, hasMore: false, skipped };
}

async function previewIfWaiting(
  operations: WorkflowOperations,
  record: WorkflowRecord,
  request: MarkRequest,
): Promise<MarkPreview | undefined> {
  const { name, id } = record;
  const { mark, step } = request;
  const client = operations.clientFor(name);
  const history = await client.history(name, id);
  const isWaiting = stuckStepsOf(history).some(
    ({ kind, stepName, stepNumber }) =>
      acceptsMark(kind, mark) && (typeof step === 'object' || step === stepName || step === stepNumber),
  );
  return isWaiting ? previewMark(client, record, request, operations.redactRuleFor(name)) : undefined;
}

/**
 * @param onProgress receives the number of workflows that are done, and may throw to stop.
 * @throws the errors of the store.
 */
export async function markWorkflows(
  operations: WorkflowOperations,
  { mark, step }: MarkRequest,
  targets: readonly (WorkflowTarget & Pick<MarkPreview, 'state'>)[],
  onProgress?: (done: number) => void,
): Promise<BulkResult> {
  const skipped: BulkResult['skipped'][number][] = [];
  for (const [index, { name, id, state }] of targets.entries()) {
    try {
      await performAction(operations.clientFor(name), { name, id, state }, { kind: `mark-${mark}`, step });
    } catch (error) {
      skipped.push({ name, id, reason: skipReasonOf({ name, id }, error) });
    }
    onProgress?.(index + 1);
  }
  return { completed: targets.length - skipped.length, skipped };
}
