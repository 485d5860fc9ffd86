// Adds to the selection of a bulk action what each request will have to wait for.
import { ignoreDamagedOrUnreadable, ignoreOutOfReach } from '../../core/records/damaged-data.js';
import type { BulkAction } from '../../operations/workflows/bulk-actions.js';
import { isPaused } from '../../operations/workflows/bulk-eligibility.js';
import { mapInGroups } from '../../operations/workflows/bulk-groups.js';
import {
  selectWorkflows,
  type SelectedWorkflow,
  type SelectionFilter,
  type WorkflowSelection,
} from '../../operations/workflows/bulk-selection.js';
import type { WorkflowOperations } from '../../operations/workflows/workflow-operations.js';
import { stuckStepsOf } from '../../workflow/records/stuck-commands.js';

/** Why a stored request has no effect yet. */
export type Delay = 'paused' | 'type-paused' | 'blocked' | 'stuck';

type PreviewedWorkflow = SelectedWorkflow & { readonly delay?: Delay | undefined };

export interface BulkPreview extends WorkflowSelection {
  readonly workflows: readonly PreviewedWorkflow[];
}

export async function previewBulkAction(
  operations: WorkflowOperations,
  action: BulkAction,
  filter: SelectionFilter,
): Promise<BulkPreview> {
  const selection = await selectWorkflows(operations, action, filter);
  const pausedTypes = await operations.listPausedTypes();
  const addDelay = async (workflow: SelectedWorkflow): Promise<PreviewedWorkflow> => ({
    ...workflow,
    delay: pausedTypes.includes(workflow.name) ? 'type-paused' : await findOwnDelay(operations, action, workflow),
  });
  const workflows: PreviewedWorkflow[] = [];
  for await (const group of mapInGroups(operations, selection.workflows, addDelay)) workflows.push(...group);
  return { ...selection, workflows };
}

async function findOwnDelay(
  operations: WorkflowOperations,
  action: BulkAction,
  { name, id, status }: SelectedWorkflow,
): Promise<Delay | undefined> {
  // These leave out a paused workflow, and are the remedy for the other states.
  if (action === 'resume' || action === 'retry') return undefined;
  if (status === 'blocked') return status;
  const record = await operations.clientFor(name).describeOrOutline(name, id);
  if (record !== undefined && (await isPaused(operations, record).catch(ignoreDamagedOrUnreadable))) return 'paused';
  if (status !== 'stuck' || action !== 'cancel') return undefined;
  // A cancellation ends a hold, but does not interrupt a rollback.
  const history = await operations.clientFor(name).history(name, id).catch(ignoreOutOfReach);
  return history !== undefined && stuckStepsOf(history).every(({ kind }) => kind === 'held-step') ? undefined : status;
}
