// Warns about a field of a workflow's values once for each definition, however many runs have that field.
import type { Logger } from '../../ports/logger.js';
import type { WorkflowKey } from '../../ports/workflow/workflow-store.js';
import type { DeclaredWorkflow } from '../define/runnable-workflow.js';

export const STRIPPED_FIELD_WARNING =
  'workflow schema drops a field that was sent; if a release reads that field, add it in a new workflow version';

/** For each definition and message. Senders choose the names of fields. */
const MAX_WARNINGS = 100;
const MAX_FIELD_LENGTH = 200;
const warningsByWorkflow = new WeakMap<DeclaredWorkflow, Map<string, Set<string>>>();

export function warnOnce(
  { workflow, record }: { readonly workflow: DeclaredWorkflow; readonly record?: Pick<WorkflowKey, 'id'> | undefined },
  logger: Logger | undefined,
  message: string,
  path: string,
): void {
  const field = path.slice(0, MAX_FIELD_LENGTH);
  const byMessage = warningsByWorkflow.get(workflow) ?? new Map<string, Set<string>>();
  const warned = byMessage.get(message) ?? new Set<string>();
  if (logger === undefined || warned.has(field) || warned.size >= MAX_WARNINGS) return;
  warningsByWorkflow.set(workflow, byMessage.set(message, warned.add(field)));
  logger.warn(message, { workflow: workflow.name, id: record?.id, field });
}
