// Checks that the value with which a run ends reaches its parent or its next run whole.
import { hasEnded } from '../../../core/formats/workflow-journal.js';
import type { WorkflowParent } from '../../../ports/workflow/workflow-store.js';
import { findVersion, type RunnableWorkflow } from '../../define/runnable-workflow.js';
import type { WorkflowRecords } from '../../storage/workflow-records.js';
import type { Execution } from '../../execution/execution.js';
import type { WorkflowEndWrite } from '../leased/workflow-end.js';

export interface EndMistakeDependencies {
  readonly records: WorkflowRecords;
  versions(name: string): readonly RunnableWorkflow[];
}

export async function describeMistakeInEnd(
  { record, values }: Execution,
  { change, resultProblem }: WorkflowEndWrite,
  deps: EndMistakeDependencies,
): Promise<string | undefined> {
  if (change.status === 'continued') {
    // A run that collects again repeats its own input, as it was sent.
    if (change.input === record.input) return undefined;
    const next = findVersion(deps.versions(record.name), change.version);
    const problem = await values.describeRepeatedTransform(next?.options.input, change.input);
    return problem && `the input of continueAsNew() ${problem}`;
  }
  if (resultProblem === undefined || record.parent === undefined) return undefined;
  const isAwaited = await awaitsResult(record.parent, deps);
  return isAwaited ? `the result of the workflow cannot reach its parent: ${resultProblem}` : undefined;
}

/** A parent in another store is unknown here, and only a saga tells its child that the child is attached. */
async function awaitsResult(parent: WorkflowParent, { records }: EndMistakeDependencies): Promise<boolean> {
  const key = { name: parent.name, id: parent.id };
  const [found, excerpt] = await Promise.all([records.runs.get(key), records.runs.readCancellation(key)]);
  if (found === undefined || excerpt === undefined) return parent.isSaga === true;
  return !hasEnded(found.status) && excerpt.run === parent.run && !excerpt.detachedCommands.has(parent.at);
}
