// Transaction options and defaults.
import { ConfigurationError } from '../core/base/errors.js';
import { OptionChecker, minutes } from '../core/base/options.js';
import type { TransactionOptions } from '../ports/transaction.js';

const DEFAULT_TIMEOUT_MS = minutes(1);

export interface ResolvedTransactionOptions {
  readonly timeoutMs: number;
  readonly scalable: boolean;
}

/** @throws ConfigurationError */
export function resolveTransactionOptions(options: TransactionOptions): ResolvedTransactionOptions {
  const check = new OptionChecker('transaction');
  if (!check.object('options', options)) throw new ConfigurationError(check.problems);
  check.unknownOptions(options, ['timeoutMs', 'scalable']);
  const { timeoutMs = DEFAULT_TIMEOUT_MS, scalable = false } = options as TransactionOptions;
  check.durationMs('timeoutMs', timeoutMs, { minMs: 1 });
  check.boolean('scalable', scalable);
  check.throwIfAny();
  return { timeoutMs: Math.ceil(timeoutMs), scalable };
}
