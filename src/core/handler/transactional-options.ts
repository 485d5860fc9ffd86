// The `transactional` handler option, which publishes and acknowledges in one transaction.
import { describeValue } from '../base/errors.js';
import {
  checkOptions,
  defaultsOf,
  option,
  withDefaults,
  type OptionTable,
  type WithDefaults,
} from '../base/option-table.js';
import { seconds } from '../base/options.js';

export interface TransactionalOptions {
  /**
   * Milliseconds until the broker aborts an open transaction. After a crash, the input message and readers of the
   * output topics wait this long.
   * @default 10 seconds
   */
  readonly timeoutMs?: number | undefined;
  /**
   * Commits the outcomes that are ready at the same time in one transaction, which is many times faster. No outcome
   * waits for others to arrive. An abort or a crash can run the handler again for the whole group, without counting as
   * an attempt. A group holds up to 250 outgoing messages and 1 MiB, and with `ordering` one message per partition.
   * With `false`, each input has its own transaction, and `concurrency` limits the inputs in open transactions. The
   * option has no effect with `batch`, or with a `concurrency` of 1.
   * @default true
   */
  readonly group?: boolean | undefined;
}

export const TRANSACTIONAL_OPTIONS = {
  timeoutMs: option.durationMs({ minMs: 1, default: seconds(10) }),
  group: option.boolean({ default: true }),
} satisfies OptionTable<TransactionalOptions>;

export const DEFAULT_TRANSACTIONAL_OPTIONS = defaultsOf(TRANSACTIONAL_OPTIONS);
export type ResolvedTransactionalOptions = WithDefaults<TransactionalOptions, typeof TRANSACTIONAL_OPTIONS>;

/** Returns undefined if transactions are disabled. */
export function resolveTransactional(value: boolean | TransactionalOptions): ResolvedTransactionalOptions | undefined {
  if (typeof value === 'object') return withDefaults(TRANSACTIONAL_OPTIONS, value);
  return value ? DEFAULT_TRANSACTIONAL_OPTIONS : undefined;
}

export const transactionalOption = option.custom(
  (check, name, value) => {
    if (typeof value === 'object' && value !== null && !Array.isArray(value)) {
      checkOptions(TRANSACTIONAL_OPTIONS, value, check, `${name}.`);
    } else if (typeof value !== 'boolean') {
      check.problem(`"${name}" must be true, false or { timeoutMs, group }, got ${describeValue(value)}`);
    }
  },
  { default: false },
);
