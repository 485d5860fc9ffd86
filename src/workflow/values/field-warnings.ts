// Warns about a field of a workflow's values once for each definition, however many runs have that field.
import type { Logger } from '../../ports/logger.js';
import type { WorkflowKey } from '../../ports/workflow-store.js';
import type { DeclaredWorkflow } from '../define/runnable-workflow.js';

/** Per definition. */
const MAX_WARNINGS = 100;
const warningsByWorkflow = new WeakMap<DeclaredWorkflow, Set<string>>();

export function warnOnce(
  { workflow, record }: { readonly workflow: DeclaredWorkflow; readonly record: WorkflowKey },
  logger: Logger | undefined,
  message: string,
  field: string,
): void {
  const warned = warningsByWorkflow.get(workflow) ?? new Set<string>();
  if (logger === undefined || warned.has(message + field) || warned.size >= MAX_WARNINGS) return;
  warningsByWorkflow.set(workflow, warned.add(message + field));
  logger.warn(message, { workflow: record.name, id: record.id, field });
}
