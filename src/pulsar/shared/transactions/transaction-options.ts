// Transaction options and defaults.
import { assertValidOptions, option, withDefaults, type OptionTable } from '../../../core/base/option-table.js';
import { minutes } from '../../../core/base/options.js';
import type { TransactionOptions } from '../../../ports/transaction.js';

const DEFAULT_TIMEOUT_MS = minutes(1);

export interface ResolvedTransactionOptions {
  readonly timeoutMs: number;
  readonly scalable: boolean;
}

const TRANSACTION_OPTIONS = {
  timeoutMs: option.durationMs({ minMs: 1, default: DEFAULT_TIMEOUT_MS }),
  scalable: option.boolean({ default: false }),
} satisfies OptionTable<TransactionOptions>;

/** @throws ConfigurationError */
export function resolveTransactionOptions(options: TransactionOptions): ResolvedTransactionOptions {
  assertValidOptions('transaction', TRANSACTION_OPTIONS, options);
  const { timeoutMs, scalable } = withDefaults(TRANSACTION_OPTIONS, options);
  return { timeoutMs: Math.ceil(timeoutMs), scalable };
}
