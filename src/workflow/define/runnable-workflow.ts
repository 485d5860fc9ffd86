// A validated workflow definition, ready to run.
import type { StandardSchemaV1 } from '@standard-schema/spec';
import { toError } from '../../core/base/errors.js';
import { formatValidationIssues } from '../../handlers/base/payload.js';
import type { WorkflowMethod, WorkflowOptions } from './definition.js';
import type { JudgeCall } from './determinism.js';
import { findDroppedGetter } from './dropped-getters.js';
import { findLostGetters } from './lost-getters.js';
import { fromStoredValue, toStoredValue } from './plain-value.js';
import { WorkflowError } from './workflow-errors.js';

/** The part of a definition that a client knows. */
export interface DeclaredWorkflow {
  readonly name: string;
  readonly options: WorkflowOptions;
}

export interface RunnableWorkflow extends DeclaredWorkflow {
  /** Returns the method for one execution. A class is resolved on each call. */
  readonly method: () => Promise<WorkflowMethod<never, unknown>>;
  /** Undefined if the determinism guard is off. */
  readonly judgeCall?: JudgeCall | undefined;
}

export function findVersion<W extends DeclaredWorkflow>(
  versions: readonly W[],
  version: number | undefined,
): W | undefined {
  return versions.find(({ options }) => options.version === version);
}

/** False for the contracts of a client, which may leave out options that the workers have. */
export function isRunnable(workflow: DeclaredWorkflow): workflow is RunnableWorkflow {
  return 'method' in workflow;
}

export type ValidationResult = { readonly value: unknown } | { readonly problem: string };

/** Like `validateValue`, for a value in its stored form. The result shares nothing with `stored`. */
export async function validateStoredValue(
  schema: StandardSchemaV1 | undefined,
  stored: unknown,
): Promise<ValidationResult> {
  try {
    return await validateValue(schema, fromStoredValue(stored));
  } catch (error) {
    return { problem: `it cannot be read: ${toError(error).message}` };
  }
}

/**
 * Validates a caller's value and returns its stored form, which is taken at once because the caller may change the value.
 * @throws WorkflowError WORKFLOW_VALUE_INVALID if the value matches the schema but cannot be stored whole
 */
export async function toValidatedStoredValue(
  schema: StandardSchemaV1 | undefined,
  value: unknown,
  what: string,
): Promise<ValidationResult> {
  const validating = validateValue(schema, value);
  try {
    const stored = toStoredValue(value, what);
    const mayLoseGetters = schema !== undefined && findLostGetters(value) !== undefined;
    const checked = await validating;
    if ('problem' in checked) return checked;
    if (mayLoseGetters) rejectDroppedGetter(value, checked.value, await validateStoredValue(schema, stored), what);
    return { value: stored };
  } catch (error) {
    const checked = await validating;
    if ('problem' in checked) return checked;
    throw error;
  }
}

/** A stored copy that fails the schema is rejected where it is received. */
function rejectDroppedGetter(given: unknown, checked: unknown, received: ValidationResult, what: string): void {
  const path = 'value' in received ? findDroppedGetter(given, checked, received.value) : undefined;
  if (path === undefined) return;
  throw new WorkflowError(
    'WORKFLOW_VALUE_INVALID',
    `${what} would lose a field of its schema: ${path} is a getter or is not enumerable; pass a plain object`,
  );
}

/** Returns the parsed value or a validation problem. Without a schema, every value is valid. */
export async function validateValue(schema: StandardSchemaV1 | undefined, value: unknown): Promise<ValidationResult> {
  if (schema === undefined) return { value };
  try {
    const result = await schema['~standard'].validate(value);
    return result.issues === undefined ? { value: result.value } : { problem: formatValidationIssues(result.issues) };
  } catch (error) {
    return { problem: `the schema threw: ${toError(error).message}` };
  }
}
