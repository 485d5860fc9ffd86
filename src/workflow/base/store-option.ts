// Checks that an option is a complete workflow store. A store that lacks a member could lose signals or starts.
import { hasMethod, type OptionChecker } from '../../core/base/options.js';
import { WORKFLOW_STORE_METHODS, type WorkflowStore } from '../../ports/workflow/workflow-store.js';

const METHODS = ['open', 'close', ...WORKFLOW_STORE_METHODS];
const CHANGES_METHODS = ['watch', 'announce'];

export function checkWorkflowStore(check: OptionChecker, name: string, value: unknown): void {
  if (value === undefined) return;
  if (!hasMethod(value, 'acquire')) return check.methods(name, value, METHODS, 'e.g. memoryWorkflowStore()');
  const { changes } = value as Partial<WorkflowStore>;
  const missing = [
    ...METHODS.filter((method) => !hasMethod(value, method)),
    ...CHANGES_METHODS.filter((method) => !hasMethod(changes, method)).map((method) => `changes.${method}`),
  ];
  if (missing.length === 0) return;
  const remedy = 'implement every member of WorkflowStore, and test the store with workflowStoreCases';
  check.problem(`${JSON.stringify(name)} lacks ${missing.join(', ')}; ${remedy}`);
}
