// Rejects values that a JSON round trip would silently change, and names the offending field.
import { describeValue, toError } from '../../core/base/errors.js';
import { WorkflowError } from './workflow-errors.js';

/**
 * Returns the value as it will be read back from the store. Allows `undefined`.
 * @param what names the value in errors, for example `the result of step "charge"`
 * @throws WorkflowError WORKFLOW_VALUE_INVALID
 */
export function plainValue(value: unknown, what: string): unknown {
  if (value === undefined) return undefined;
  const invalid = (problem: string, options?: { readonly cause: unknown }): Error =>
    new WorkflowError('WORKFLOW_VALUE_INVALID', `${what} must be plain JSON-serializable data: ${problem}`, options);
  let problem: string | undefined;
  try {
    problem = problemIn(value, '', new Set());
    if (problem === undefined) return JSON.parse(JSON.stringify(value)) as unknown;
  } catch (error) {
    // A getter threw, or deep nesting overflowed the stack.
    throw invalid(`it cannot be read: ${toError(error).message}`, { cause: error });
  }
  throw invalid(problem);
}

function problemIn(value: unknown, path: string, above: ReadonlySet<object>): string | undefined {
  const place = path === '' ? 'it' : path;
  if (typeof value === 'number' && !Number.isFinite(value)) return `${place} is ${value}`;
  if (['bigint', 'symbol', 'function'].includes(typeof value)) return `${place} is a ${typeof value}`;
  if (typeof value !== 'object' || value === null) return undefined;
  if (above.has(value)) return `${place} is a circular reference`;
  if (isChanged(value)) return `${place} is ${describeValue(value)}`;
  const inside = new Set([...above, value]);
  // Array `entries()` also visits holes.
  for (const [name, part] of Array.isArray(value) ? value.entries() : Object.entries(value)) {
    const problem = problemInPart(part, Array.isArray(value), `${path}.${name}`, inside);
    if (problem !== undefined) return problem;
  }
  return undefined;
}

/** An undefined property reads back the same, but an undefined array element would become null. */
function problemInPart(part: unknown, isInList: boolean, path: string, above: ReadonlySet<object>): string | undefined {
  if (part !== undefined) return problemIn(part, path, above);
  return isInList ? `${path} is undefined` : undefined;
}

/** Detects objects with custom serialization or internal state, such as a promise that was not awaited. */
function isChanged(value: object): boolean {
  if (Array.isArray(value)) return false;
  const isOwnKind = Object.prototype.toString.call(value) !== '[object Object]';
  return isOwnKind || Symbol.iterator in value || value instanceof Error || hasToJson(value);
}

function hasToJson(value: object): boolean {
  return typeof (value as { readonly toJSON?: unknown }).toJSON === 'function';
}
