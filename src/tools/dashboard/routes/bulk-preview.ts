// Adds to the selection of a bulk action the state of each workflow, and says which of them will not move.
import { ignoreDamagedOrUnreadable, ignoreOutOfReach } from '../../../core/formats/damaged-data.js';
import { hasIrreversibleWork, isCommandEntry } from '../../../core/formats/workflow-journal.js';
import type { BulkAction } from '../../operations/workflows/bulk-actions.js';
import { isPaused } from '../../operations/workflows/bulk-eligibility.js';
import { mapInGroups } from '../../../workflow/client/bulk-groups.js';
import {
  selectWorkflows,
  type SelectionFilter,
  type WorkflowSelection,
} from '../../operations/workflows/bulk-selection.js';
import type { SelectedWorkflow } from '../../operations/workflows/selected-workflow.js';
import type { WorkflowOperations } from '../../operations/workflows/workflow-operations.js';
import type { WorkflowKey, WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import type { WorkflowHistory } from '../../../workflow/client/workflow-handle.js';
import { stuckStepsOf } from '../../../workflow/storage/runs/stuck-commands.js';
import { withControlNames, withoutCommands } from '../command-wording.js';
import { previewText } from '../value-preview.js';
import { canResume } from './run-facts.js';

const MAX_DETAIL_LENGTH = 200;

/** Why a stored request has no effect yet. */
export type Delay = 'paused' | 'type-paused' | 'blocked' | 'stuck';

/** Why a workflow would refuse the request: it waits for an answer, or has passed its point of no return. */
export type Obstacle = 'question' | 'irreversible';

interface PreviewedWorkflow extends SelectedWorkflow {
  /** The request sends it back. */
  readonly state: string;
  readonly delay?: Delay | undefined;
}

export interface ImmovableWorkflow extends WorkflowKey {
  readonly kind: Obstacle;
}

export interface BulkPreview extends WorkflowSelection {
  readonly workflows: readonly PreviewedWorkflow[];
  /** They are left out. Absent if there are none. */
  readonly immovable?: readonly ImmovableWorkflow[] | undefined;
}

export async function previewBulkAction(
  operations: WorkflowOperations,
  action: BulkAction,
  filter: SelectionFilter,
): Promise<BulkPreview> {
  const selection = await selectWorkflows(operations, action, filter);
  const pausedTypes = await operations.listPausedTypes();
  const inspect = (workflow: SelectedWorkflow): Promise<PreviewedWorkflow | ImmovableWorkflow> =>
    inspectWorkflow(operations, action, workflow, pausedTypes);
  const inspected: (PreviewedWorkflow | ImmovableWorkflow)[] = [];
  for await (const group of mapInGroups(operations, selection.workflows, inspect)) inspected.push(...group);
  const immovable = inspected.filter((each) => 'kind' in each);
  return {
    ...selection,
    workflows: inspected.filter((each) => 'state' in each),
    refused: selection.refused?.map((each) => ({ ...each, reason: withControlNames(each.reason) })),
    ...(immovable.length > 0 && { immovable }),
  };
}

async function inspectWorkflow(
  operations: WorkflowOperations,
  action: BulkAction,
  workflow: SelectedWorkflow,
  pausedTypes: readonly string[],
): Promise<PreviewedWorkflow | ImmovableWorkflow> {
  const { name, id } = workflow;
  const client = operations.clientFor(name);
  const record = await client.describeOrOutline(name, id);
  // No state is empty, so the request skips a workflow that has been deleted.
  if (record === undefined) return { ...workflow, state: '' };
  const state = await client.stateOf(record);
  const history = needsHistory(action, record) ? await client.history(name, id).catch(ignoreOutOfReach) : undefined;
  const kind = history && findObstacle(action, history);
  if (kind !== undefined) return { name, id, kind };
  const delay = pausedTypes.includes(name) ? 'type-paused' : await findOwnDelay(operations, action, record, history);
  const question = record.status === 'stuck' && action !== 'retry-now' ? record.error?.message : undefined;
  const detail = question && previewText(withoutCommands(question), operations.redactRuleFor(name), MAX_DETAIL_LENGTH);
  return { ...workflow, state, delay, detail: detail ?? workflow.detail };
}

/** The history of a blocked workflow may be too large to load. */
function needsHistory(action: BulkAction, { status }: WorkflowRecord): boolean {
  return (action === 'resume' || action === 'cancel') && (status === 'stuck' || status === 'running');
}

function findObstacle(action: BulkAction, history: WorkflowHistory): Obstacle | undefined {
  if (action === 'resume') return canResume(stuckStepsOf(history)) ? undefined : 'question';
  return hasIrreversibleWork(history.journal) ? 'irreversible' : undefined;
}

async function findOwnDelay(
  operations: WorkflowOperations,
  action: BulkAction,
  record: WorkflowRecord,
  history: WorkflowHistory | undefined,
): Promise<Delay | undefined> {
  // These leave out a paused workflow, and are the remedy for the other states.
  if (action === 'resume' || action === 'retry') return undefined;
  if (record.status === 'blocked') return 'blocked';
  if (await isPaused(operations, record).catch(ignoreDamagedOrUnreadable)) return 'paused';
  if (record.status !== 'stuck' || action !== 'cancel') return undefined;
  return history !== undefined && cancellationEndsHolds(history) ? undefined : 'stuck';
}

/** A cancellation does not interrupt a rollback. A saga also waits for the result of any held step that has an effect. */
function cancellationEndsHolds(history: WorkflowHistory): boolean {
  const commands = history.journal.filter(isCommandEntry);
  const isSaga = commands.some(({ rerunsByDefault, compensate }) => (rerunsByDefault ?? compensate) !== undefined);
  return stuckStepsOf(history).every(
    ({ kind, at }) =>
      kind === 'held-step' && (!isSaga || commands.find((each) => each.at === at)?.compensate === 'unnecessary'),
  );
}
