// Sweep intervals, retention and limits of the transaction coordinator.
import { describeValue } from '../../core/base/errors.js';
import { OptionChecker, minutes } from '../../core/base/options.js';

export interface CoordinatorOptions {
  /**
   * Milliseconds between sweeps that abort timed-out transactions. A transaction can outlive its timeout by this much
   * (T-37). @default 1 minute, as Pulsar's transactionCoordinatorScalableTopicsTimeoutSweepIntervalSeconds
   */
  readonly sweepIntervalMs?: number | undefined;
  /** Milliseconds between garbage collections of ended transactions (T-37). @default 5 minutes, as in Pulsar */
  readonly collectionIntervalMs?: number | undefined;
  /**
   * Minimum retention of finished transactions in milliseconds (T-37). A commit can be retried during this time.
   * @default 15 minutes, as Pulsar
   */
  readonly retentionMs?: number | undefined;
  /** Maximum open transactions per coordinator, or 0 for no limit (T-06). @default 0, as Pulsar */
  readonly maxActiveTransactions?: number | undefined;
}

export type ResolvedCoordinatorOptions = { readonly [K in keyof CoordinatorOptions]-?: number };

export const DEFAULT_COORDINATOR_OPTIONS: ResolvedCoordinatorOptions = {
  sweepIntervalMs: minutes(1),
  collectionIntervalMs: minutes(5),
  retentionMs: minutes(15),
  maxActiveTransactions: 0,
};

/** @throws ConfigurationError listing every problem. */
export function resolveCoordinatorOptions(options: CoordinatorOptions): ResolvedCoordinatorOptions {
  const check = new OptionChecker('transactions');
  if (check.object('options', options)) checkOptions(check, options);
  check.throwIfAny();
  return {
    sweepIntervalMs: options.sweepIntervalMs ?? DEFAULT_COORDINATOR_OPTIONS.sweepIntervalMs,
    collectionIntervalMs: options.collectionIntervalMs ?? DEFAULT_COORDINATOR_OPTIONS.collectionIntervalMs,
    retentionMs: options.retentionMs ?? DEFAULT_COORDINATOR_OPTIONS.retentionMs,
    maxActiveTransactions: options.maxActiveTransactions ?? DEFAULT_COORDINATOR_OPTIONS.maxActiveTransactions,
  };
}

function checkOptions(check: OptionChecker, options: CoordinatorOptions): void {
  check.unknownOptions(options, Object.keys(DEFAULT_COORDINATOR_OPTIONS));
  check.durationMs('sweepIntervalMs', options.sweepIntervalMs, { minMs: 1 });
  check.durationMs('collectionIntervalMs', options.collectionIntervalMs, { minMs: 1 });
  check.durationMs('retentionMs', options.retentionMs);
  const { maxActiveTransactions: max } = options;
  if (max === undefined || (Number.isSafeInteger(max) && max >= 0)) return;
  check.problem(`"maxActiveTransactions" must be a non-negative integer, got ${describeValue(max)}`);
}
