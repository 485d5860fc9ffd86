// The `limits` option of a workflow, and its validation.
import type { OptionChecker } from '../../core/base/options.js';

/** Bounds the audit of a limiter, which reads the record of every holder. */
const MAX_CONCURRENCY_OR_RATE_LIMIT = 10_000;

export interface WorkflowLimit {
  /** The maximum number of workflows that have begun and not ended, including sleeping ones. @default unlimited */
  readonly concurrency?: number | undefined;
  /** At most `limit` workflows begin in any period of `perMs`. @default unlimited */
  readonly rate?: { readonly limit: number; readonly perMs: number } | undefined;
}

/** Limits across all workers. Workflows beyond them wait in a durable queue. */
export interface WorkflowLimits<Input = unknown> extends WorkflowLimit {
  /**
   * Limits that apply separately to each key, such as a tenant. A key has up to 256 characters, and a workflow keeps
   * the key under which it was queued. If `key` throws, the workflow is blocked.
   * @default none
   */
  readonly perKey?: (WorkflowLimit & { key(input: Input): string }) | undefined;
}

export function checkLimits(limits: unknown, check: OptionChecker): void {
  if (limits === undefined || !check.object('limits', limits, '{ concurrency, rate, perKey }')) return;
  checkLimit(limits, 'limits.', ['perKey'], check);
  const { perKey } = limits;
  if (perKey === undefined || !check.object('limits.perKey', perKey, '{ key, concurrency, rate }')) return;
  checkLimit(perKey, 'limits.perKey.', ['key'], check);
  check.required(perKey, { key: 'a function from the input to a string' }, 'limits.perKey.');
  check.function('limits.perKey.key', perKey['key']);
  if (!isLimited(perKey)) check.problem('"limits.perKey" needs "concurrency" or "rate"');
}

export function isLimited({ concurrency, rate }: WorkflowLimit): boolean {
  return concurrency !== undefined || rate !== undefined;
}

export function checkLimit(
  limit: Record<string, unknown>,
  prefix: string,
  extraOptions: readonly string[],
  check: OptionChecker,
): void {
  check.unknownOptions(limit, ['concurrency', 'rate', ...extraOptions], prefix);
  checkLimitValue(`${prefix}concurrency`, limit['concurrency'], check);
  const { rate } = limit;
  if (rate === undefined || !check.object(`${prefix}rate`, rate, '{ limit, perMs }')) return;
  check.unknownOptions(rate, ['limit', 'perMs'], `${prefix}rate.`);
  check.required(rate, { limit: 'a positive integer', perMs: 'a duration in milliseconds' }, `${prefix}rate.`);
  checkLimitValue(`${prefix}rate.limit`, rate['limit'], check);
  check.durationMs(`${prefix}rate.perMs`, rate['perMs'], { minMs: 1 });
}

function checkLimitValue(name: string, value: unknown, check: OptionChecker): void {
  check.positiveInteger(name, value);
  if (typeof value === 'number' && value > MAX_CONCURRENCY_OR_RATE_LIMIT) {
    check.problem(`"${name}" must be at most ${MAX_CONCURRENCY_OR_RATE_LIMIT}, got ${value}`);
  }
}
