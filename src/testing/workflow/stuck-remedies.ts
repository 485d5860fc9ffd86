// Tells the author of a test how to get a stuck workflow to its end. The run's own error names only terminal commands.
import type { WorkflowKey, WorkflowRecord, WorkflowStore } from '../../ports/workflow/workflow-store.js';
import type { WorkflowHistory } from '../../workflow/client/workflow-handle.js';
import { describeKey } from '../../workflow/define/workflow-errors.js';
import { workflowKeyString } from '../../workflow/events/workflow-ids.js';
import { stuckStepsOf, type StuckStep } from '../../workflow/storage/runs/stuck-commands.js';

const MAX_CHECKED_WORKFLOWS = 1_000;

/** @returns undefined unless the workflow or one of its descendants is stuck, or a descendant is blocked */
export async function describeStuckRemedy(
  store: WorkflowStore,
  record: WorkflowRecord,
  readHistory: (key: WorkflowKey) => Promise<WorkflowHistory>,
): Promise<string | undefined> {
  const stuck = record.status === 'stuck' ? record : await findDescendant(store, record, 'stuck');
  if (stuck === undefined) return describeBlockedDescendant(store, record);
  const history = await readHistory(stuck);
  const [step] = stuckStepsOf(history);
  if (step === undefined) return undefined;
  const remedy = `In a test, ${remedyFor(stuck, step)}.`;
  if (stuck === record) return remedy;
  return `Its descendant ${describeKey(stuck)} is stuck: ${history.record.error?.message}\n${remedy}`;
}

async function describeBlockedDescendant(store: WorkflowStore, ancestor: WorkflowKey): Promise<string | undefined> {
  const blocked = await findDescendant(store, ancestor, 'blocked');
  return blocked && `Its descendant ${describeKey(blocked)} is blocked: ${blocked.error?.message}`;
}

async function findDescendant(
  store: WorkflowStore,
  ancestor: WorkflowKey,
  status: 'stuck' | 'blocked',
): Promise<WorkflowRecord | undefined> {
  for (const halted of await store.list({ status, limit: MAX_CHECKED_WORKFLOWS })) {
    // Reused ids can form a cycle.
    const visited = new Set<string>();
    let link = halted.parent;
    while (link !== undefined && !visited.has(workflowKeyString(link))) {
      if (workflowKeyString(link) === workflowKeyString(ancestor)) return halted;
      visited.add(workflowKeyString(link));
      link = (await store.get(link))?.parent;
    }
  }
  return undefined;
}

function remedyFor({ name, id }: WorkflowKey, { kind, stepName, stepNumber, effect }: StuckStep): string {
  const run = `${JSON.stringify(name)}, ${JSON.stringify(id)}`;
  const step = JSON.stringify(effect?.step ?? stepName);
  switch (kind) {
    case 'held-step':
      return `let ${step} return poison() instead of throwing if it has had no effect, or call workflows.markFailed(${run}, ${stepNumber})`;
    case 'unknown-effect':
      return `give ${step} a "compensate": a function, 'unnecessary' or 'impossible'. Or let it return poison() if it has had no effect, or call workflows.markFailed(${run}, ${stepNumber})`;
    case 'completed-child':
      return `give flow.child a "compensate" that undoes ${step}, or call workflows.markDone(${run}, ${stepNumber})`;
    case 'failed-compensation':
      return `let the compensation of ${step} succeed and call workflows.retry(${run}), or call workflows.markDone(${run}, ${stepNumber})`;
  }
}
