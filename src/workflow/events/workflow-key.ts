// Checks the two arguments with which a caller names a workflow or a schedule.
import { OptionChecker } from '../../core/base/options.js';
import type { WorkflowKey } from '../../ports/workflow/workflow-store.js';
import { workflowNameOf, type WorkflowReference } from '../define/definition.js';

/** @throws ConfigurationError, whose problems begin with `subject` */
export function toWorkflowKey(subject: 'workflow' | 'schedule', workflow: WorkflowReference, id: string): WorkflowKey {
  const name = workflowNameOf(workflow);
  const check = new OptionChecker(subject);
  check.required({ id }, { id: 'a string' });
  check.nonEmptyString('id', id);
  if (name === undefined) check.problem('expected a workflow name, definition or class');
  check.throwIfAny();
  return { name: name ?? '', id };
}
