// A batch handler receives many deliveries in one call. Each has its own attempt count and is settled separately.
import type { Delivery } from './delivery.js';
import type { OptionChecker } from '../base/options.js';
import type { Outcome } from '../outcome/outcome.js';

/** A batch starts as soon as any of these limits is reached. */
export interface BatchOptions {
  /**
   * Maximum deliveries per batch. Up to `concurrency` × `maxMessages` are in flight at once. Brokers stop delivering to
   * a Shared or Key_Shared consumer at 50,000 unacknowledged messages.
   * @default 100
   */
  readonly maxMessages?: number | undefined;
  /**
   * How long the first delivery waits for the batch to fill, in milliseconds. With `ordering`, each consecutive message
   * of a key waits this long. 0 batches only the messages already received. Shutdown ends the wait.
   * @default 100, like batchReceive in Pulsar's clients
   */
  readonly maxWaitMs?: number | undefined;
  /** Maximum payload bytes per batch. A larger message forms its own batch. @default 10 MiB, like Pulsar's clients */
  readonly maxBytes?: number | undefined;
}

/** Batch options with defaults applied. */
export interface BatchLimits {
  readonly maxMessages: number;
  readonly maxWaitMs: number;
  readonly maxBytes: number;
}

export const DEFAULT_BATCH_LIMITS: BatchLimits = { maxMessages: 100, maxWaitMs: 100, maxBytes: 10 * 1024 * 1024 };

/** One outcome for the whole batch, or an array with one outcome per delivery, in order. */
export type BatchOutcome = Outcome | readonly Outcome[];

/**
 * Handles a batch. A single outcome for the batch must not carry messages, because they would be published once per
 * delivery. Deliveries without an outcome are retried. If there are too many outcomes, all deliveries are retried. A
 * batch that throws is split in halves, which run again until each failing delivery is alone.
 */
export type BatchHandlerFunction<P> = (deliveries: readonly Delivery<P>[]) => BatchOutcome | Promise<BatchOutcome>;

export function resolveBatchOptions({ maxMessages, maxWaitMs, maxBytes }: BatchOptions): BatchLimits {
  return {
    maxMessages: maxMessages ?? DEFAULT_BATCH_LIMITS.maxMessages,
    maxWaitMs: maxWaitMs ?? DEFAULT_BATCH_LIMITS.maxWaitMs,
    maxBytes: maxBytes ?? DEFAULT_BATCH_LIMITS.maxBytes,
  };
}

export function checkBatchOptions(batch: unknown, check: OptionChecker): void {
  if (batch === undefined || !check.object('batch', batch, '{} (all defaults)')) return;
  check.unknownOptions(batch, Object.keys(DEFAULT_BATCH_LIMITS), 'batch.');
  check.positiveInteger('batch.maxMessages', batch['maxMessages']);
  check.durationMs('batch.maxWaitMs', batch['maxWaitMs']);
  check.positiveInteger('batch.maxBytes', batch['maxBytes']);
}
