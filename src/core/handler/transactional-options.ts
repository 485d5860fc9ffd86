// The `transactional` handler option, which publishes and acknowledges in one transaction.
import { describeValue } from '../base/errors.js';
import { seconds, type OptionChecker } from '../base/options.js';

export interface TransactionalOptions {
  /**
   * Milliseconds until the broker aborts an open transaction. After a crash, the input message and readers of the
   * output topics wait this long.
   * @default 10 seconds
   */
  readonly timeoutMs?: number | undefined;
}

/** Transaction options with defaults applied. */
export interface TransactionalPlan {
  readonly timeoutMs: number;
}

export const DEFAULT_TRANSACTIONAL: TransactionalPlan = { timeoutMs: seconds(10) };

/** Returns undefined if transactions are disabled. */
export function resolveTransactional(
  option: boolean | TransactionalOptions | undefined,
): TransactionalPlan | undefined {
  if (option === undefined || option === false) return undefined;
  return { timeoutMs: (option === true ? undefined : option.timeoutMs) ?? DEFAULT_TRANSACTIONAL.timeoutMs };
}

export function checkTransactional(option: unknown, check: OptionChecker): void {
  if (option === undefined || typeof option === 'boolean') return;
  if (typeof option !== 'object' || option === null || Array.isArray(option))
    return check.problem(`"transactional" must be true, false or { timeoutMs }, got ${describeValue(option)}`);
  check.unknownOptions(option, Object.keys(DEFAULT_TRANSACTIONAL), 'transactional.');
  check.durationMs('transactional.timeoutMs', (option as TransactionalOptions).timeoutMs, { minMs: 1 });
}
