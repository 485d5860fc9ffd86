// Sweep intervals, retention and limits of the transaction coordinator.
import {
  checkOptions,
  defaultsOf,
  option,
  withDefaults,
  type OptionTable,
  type WithDefaults,
} from '../../../core/base/option-table.js';
import { OptionChecker, minutes } from '../../../core/base/options.js';

export interface CoordinatorOptions {
  /**
   * Milliseconds between sweeps that abort timed-out transactions. A transaction can outlive its timeout by this much.
   * @default 1 minute, as Pulsar's transactionCoordinatorScalableTopicsTimeoutSweepIntervalSeconds
   */
  readonly sweepIntervalMs?: number | undefined;
  /** Milliseconds between garbage collections of ended transactions. @default 5 minutes, as in Pulsar */
  readonly collectionIntervalMs?: number | undefined;
  /**
   * Minimum retention of finished transactions in milliseconds. A commit can be retried during this time.
   * @default 15 minutes, as Pulsar
   */
  readonly retentionMs?: number | undefined;
  /** Maximum open transactions per coordinator, or 0 for no limit. @default 0, as Pulsar */
  readonly maxActiveTransactions?: number | undefined;
}

const COORDINATOR_OPTIONS = {
  sweepIntervalMs: option.durationMs({ minMs: 1, default: minutes(1) }),
  collectionIntervalMs: option.durationMs({ minMs: 1, default: minutes(5) }),
  retentionMs: option.durationMs({ default: minutes(15) }),
  maxActiveTransactions: option.satisfying(
    'a non-negative integer',
    (value) => Number.isSafeInteger(value) && Number(value) >= 0,
    { default: 0 },
  ),
} satisfies OptionTable<CoordinatorOptions>;

export type ResolvedCoordinatorOptions = WithDefaults<CoordinatorOptions, typeof COORDINATOR_OPTIONS>;

export const DEFAULT_COORDINATOR_OPTIONS: ResolvedCoordinatorOptions = defaultsOf(COORDINATOR_OPTIONS);

/** @throws ConfigurationError listing every problem. */
export function resolveCoordinatorOptions(options: CoordinatorOptions): ResolvedCoordinatorOptions {
  const check = new OptionChecker('transactions');
  if (check.object('options', options)) checkOptions(COORDINATOR_OPTIONS, options, check);
  check.throwIfAny();
  return withDefaults(COORDINATOR_OPTIONS, options);
}
