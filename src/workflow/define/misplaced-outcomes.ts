// An outcome counts only as the whole result of a step or a compensation. Anywhere else nothing reads it, so a failure
// would be taken for a success.
import { hasNoClass } from '../../core/base/hidden-content.js';
import { isOutcome, type Outcome, type Success } from '../../core/outcome/outcome.js';

export type FailureOutcome = Exclude<Outcome, Success>;

/** Intersect it with the type of a callback that returns `Returned`, so that the compiler refuses an outcome. */
export type ReturnsNoOutcome<Returned> = 0 extends 1 & Returned
  ? unknown
  : [Extract<Awaited<Returned>, FailureOutcome>] extends [never]
    ? unknown
    : 'an outcome counts only as the whole result of a step or a compensation';

const FUNCTION_BY_KIND = {
  skip: 'skip',
  retry: 'retry',
  'retry-after': 'retryAfter',
  defer: 'defer',
  poison: 'poison',
  'dependency-down': 'dependencyDown',
  fatal: 'fatal',
} as const satisfies Record<FailureOutcome['kind'], string>;

/** Whether a value is an outcome that says that the work was not done. A proxy that rejects unknown fields is none. */
export function isFailureOutcome(value: unknown): value is FailureOutcome {
  try {
    return isOutcome(value) && value.kind !== 'success';
  } catch {
    return false;
  }
}

/** Searches a value and its arrays, collections and plain objects. Calls no getter, and enters no other instance. */
export function findFailureOutcome(value: unknown): FailureOutcome | undefined {
  if (typeof value !== 'object' || value === null) return undefined;
  const reached = new Set<object>([value]);
  for (const each of reached) {
    if (isFailureOutcome(each)) return each;
    for (const part of partsOf(each)) if (typeof part === 'object' && part !== null) reached.add(part);
  }
  return undefined;
}

/** Continues a sentence such as "the scope returned". */
export function describeMisplacedOutcome({ kind }: FailureOutcome): string {
  return `${FUNCTION_BY_KIND[kind]}(), but an outcome counts only as the whole result of a step or a compensation`;
}

/** @param subject the workflow code that has returned `value` @returns why that blocks the run, if it does */
export function findMisplacedOutcomeProblem(subject: string, value: unknown): string | undefined {
  const outcome = findFailureOutcome(value);
  return outcome && `${subject} returned ${describeMisplacedOutcome(outcome)}; to fail, throw flow.failure(reason)`;
}

function partsOf(value: object): readonly unknown[] {
  try {
    if (Array.isArray(value)) return value;
    if (value instanceof Map || value instanceof Set) return [...(value.values() as Iterable<unknown>)];
    if (!hasNoClass(value)) return [];
    return Object.keys(value).map((name): unknown => Object.getOwnPropertyDescriptor(value, name)?.value);
  } catch {
    // A proxy may refuse to list its fields.
    return [];
  }
}
