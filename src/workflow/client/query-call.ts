// The caller's side of a query: its request, and the parsing of its answer.
import { assertValidOptions, option, type OptionTable } from '../../core/base/option-table.js';
import type { WorkflowKey } from '../../ports/workflow/workflow-store.js';
import type { QueryOptions } from '../define/contract-types.js';
import { normalizeQuerySchemas } from '../define/decorated-methods.js';
import { toStoredValue } from '../define/plain-value.js';
import { validateStoredValue, type DeclaredWorkflow } from '../define/runnable-workflow.js';
import { WorkflowError, describeKey } from '../define/workflow-errors.js';

export interface QueryCall extends QueryOptions {
  readonly key: WorkflowKey;
  readonly name: string;
  /** In its stored form. */
  readonly input?: unknown;
}

const QUERY_OPTIONS = {
  timeoutMs: option.durationMs(),
} satisfies OptionTable<QueryOptions>;

/** @throws ConfigurationError; WorkflowError WORKFLOW_VALUE_INVALID */
export function createQueryCall(key: WorkflowKey, name: string, input: unknown, options: QueryOptions = {}): QueryCall {
  assertValidOptions('query', QUERY_OPTIONS, options);
  return { key, name, input: toStoredValue(input, `the input of query ${JSON.stringify(name)}`), ...options };
}

/** Parses a stored answer with the query's result schema. */
export async function parseQueryResult(
  workflow: DeclaredWorkflow | undefined,
  call: QueryCall,
  stored: unknown,
): Promise<unknown> {
  const checked = await validateStoredValue(
    normalizeQuerySchemas(workflow?.options.queries?.[call.name]).result,
    stored,
  );
  if ('value' in checked) return checked.value;
  throw queryError(call, `does not match its schema: ${checked.problem}`);
}

export function queryError({ key, name }: QueryCall, problem: string, options: ErrorOptions = {}): WorkflowError {
  const message = `query ${JSON.stringify(name)} of workflow ${describeKey(key)} ${problem}`;
  return new WorkflowError('WORKFLOW_VALUE_INVALID', message, { workflow: key, ...options });
}
