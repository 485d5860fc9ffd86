// Limits the unacknowledged messages that wait in a worker: delayed nacks, in-memory retries and per-key queues. At the
// limit, the subscription stops receiving.
import type { Logger } from '../../ports/logger.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import type { DeliveryRegistry } from '../state/delivery-registry.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import type { DelayedDeliveries } from './delayed-deliveries.js';
import type { KeyQueues } from './key-queues.js';
import type { ReadyDeliveries } from './ready-deliveries.js';
import { describeFullBuffer, type FullBuffer } from './full-buffer.js';

/** Resume below this fraction of the limits, to avoid pausing for each message. */
const RESUME_BELOW_LIMIT_RATIO = 0.9;
/** Enough to read past a typical producer batch of one key. */
const READ_AHEAD_MESSAGES_PER_SETTLEMENT = 128;
/** Well below the broker's default limit of 50,000 unacknowledged messages per consumer. */
const MAX_READ_AHEAD_MESSAGES = 10_000;
/** Bounds waiting and queued messages together. Leaves room for the prefetch below the same broker limit. */
const MAX_UNACKNOWLEDGED = 40_000;
/** Four workers with this many waiting messages approach the 10,000 acknowledged ranges that a broker persists. */
const ACK_HOLE_WARNING_THRESHOLD = 2_000;
/** Messages that need not wait in memory may do so up to this fraction of a limit. */
const SPARE_ROOM_LIMIT_RATIO = 0.5;
/** Warn at this fraction of a limit. */
const WARN_AT_LIMIT_RATIO = 0.8;

const NEAR_MAX_HELD_WARNING =
  'waiting messages are close to "maxHeld" or "maxHeldBytes", where the subscription pauses; fix the failures, set "retryTopic", or raise these limits and the broker\'s maxUnackedMessagesPerConsumer';
const MANY_UNACKED_BATCHES_WARNING =
  'waiting messages keep many producer batches unacknowledged; the broker may stop delivering at 50,000 messages; set "retryTopic", enable batch index acknowledgement or raise the broker\'s maxUnackedMessagesPerConsumer';
const MANY_ACK_HOLES_WARNING =
  'many messages are waiting unacknowledged; above 10,000 across all workers, a broker restart can repeat finished messages; set "retryTopic" or raise the broker\'s managedLedgerMaxUnackedRangesToPersist';

export const BACKPRESSURE_REASONS = ['held-full', 'lane-full'] as const;
export type BackpressureReason = (typeof BACKPRESSURE_REASONS)[number];

export interface BackpressureLimitsOptions {
  readonly plan: HandlerPlan;
  readonly registry: Pick<DeliveryRegistry, 'delayedNackCount'>;
  readonly delayedDeliveries: DelayedDeliveries;
  readonly keyQueues: KeyQueues | undefined;
  readonly readyDeliveries: ReadyDeliveries;
  readonly gate: { readonly isDraining: boolean };
  readonly logger: Logger;
}

export class BackpressureLimits {
  readonly #options: BackpressureLimitsOptions;
  readonly #activeWarnings: Set<string> = new Set();

  constructor(options: BackpressureLimitsOptions) {
    this.#options = options;
  }

  /** Whether no more messages should wait in this worker, because `maxHeld` is reached or it is shutting down. */
  get isFull(): boolean {
    const { plan, gate } = this.#options;
    return gate.isDraining || this.#waitingRetryCount >= plan.maxHeld;
  }

  /** Whether any message waits for a retry or a delay. */
  get hasDelayedDeliveries(): boolean {
    const { registry, delayedDeliveries } = this.#options;
    return registry.delayedNackCount + delayedDeliveries.size > 0;
  }

  /** A key whose ordering or quota queue is full, if any. */
  get keyWithFullQueue(): string | undefined {
    const { keyQueues, readyDeliveries } = this.#options;
    return keyQueues?.keyWithFullQueue ?? readyDeliveries.keyWithFullQueue;
  }

  /**
   * Whether slots that the settlement window has freed should receive more messages. Those may only queue behind their
   * keys, so reading ahead stops at half of each limit that would pause the subscription.
   */
  mayReadAhead(inSettlementWindow: number): boolean {
    const { plan, keyQueues, readyDeliveries } = this.#options;
    const queued = this.#queuedCount;
    if (queued === 0) return true;
    if (keyQueues?.hasHalfFullQueue === true || readyDeliveries.throttledCount >= plan.maxLaneMessages / 2) {
      return false;
    }
    return (
      this.#bufferedBytes < plan.maxHeldBytes / 2 &&
      queued < Math.min(inSettlementWindow * READ_AHEAD_MESSAGES_PER_SETTLEMENT, MAX_READ_AHEAD_MESSAGES)
    );
  }

  /** Whether one more message can wait in memory, and still leave half of each limit to the others. */
  hasSpareRoomFor({ payloadBytes }: Pick<DeliveryRecord, 'payloadBytes'>): boolean {
    const { maxHeld, maxHeldBytes } = this.#options.plan;
    return this.#usedRatio + Math.max(1 / maxHeld, payloadBytes / maxHeldBytes) <= SPARE_ROOM_LIMIT_RATIO;
  }

  /** Excludes delayed messages that the broker released early, usually by less than a second. */
  get #waitingRetryCount(): number {
    const { plan, registry, delayedDeliveries } = this.#options;
    return (
      registry.delayedNackCount +
      delayedDeliveries.size -
      (plan.delaysInClient ? 0 : delayedDeliveries.awaitingDeliverAtCount)
    );
  }

  get #queuedCount(): number {
    const { keyQueues, readyDeliveries } = this.#options;
    return (keyQueues?.waitingCount ?? 0) + readyDeliveries.throttledCount;
  }

  get #waitingCount(): number {
    const { registry, delayedDeliveries } = this.#options;
    return registry.delayedNackCount + delayedDeliveries.size + this.#queuedCount;
  }

  /** The used fraction of the limit that is closest. */
  get #usedRatio(): number {
    const { maxHeld, maxHeldBytes, maxLaneMessages } = this.#options.plan;
    const maxAll = Math.max(MAX_UNACKNOWLEDGED, maxHeld, maxLaneMessages);
    return Math.max(this.#waitingRetryCount / maxHeld, this.#waitingCount / maxAll, this.#bufferedBytes / maxHeldBytes);
  }

  get #bufferedBytes(): number {
    const { delayedDeliveries, keyQueues, readyDeliveries } = this.#options;
    return delayedDeliveries.totalPayloadBytes + (keyQueues?.waitingBytes ?? 0) + readyDeliveries.throttledBytes;
  }

  /** Whether receiving must pause. @param waiting whether it is already paused. */
  mustPauseReceiving(waiting: boolean): boolean {
    const { delayedDeliveries } = this.#options;
    const all = this.#waitingCount;
    if (all === 0 && this.#activeWarnings.size === 0) return false;
    const retries = this.#waitingRetryCount;
    const used = this.#usedRatio;
    // Full queues without a failed or delayed message are ordinary backpressure.
    this.#warnOnceAtThreshold(NEAR_MAX_HELD_WARNING, retries === 0 ? 0 : used / WARN_AT_LIMIT_RATIO, all);
    this.#warnOnceAtThreshold(MANY_ACK_HOLES_WARNING, retries / ACK_HOLE_WARNING_THRESHOLD, all);
    this.#warnOnceAtThreshold(
      MANY_UNACKED_BATCHES_WARNING,
      delayedDeliveries.unackedBatchMessageCount / MAX_UNACKNOWLEDGED,
      all,
    );
    return used >= (waiting ? RESUME_BELOW_LIMIT_RATIO : 1);
  }

  /** Visits every queue, so do not call it for each message. */
  explain(reason: BackpressureReason): FullBuffer {
    const { plan, delayedDeliveries, keyQueues, readyDeliveries } = this.#options;
    const describe = (limit: FullBuffer['limit'], isMostlyQueues: boolean): FullBuffer => {
      const queues = isMostlyQueues
        ? [...(keyQueues?.nonEmptyQueues() ?? []), ...readyDeliveries.throttledQueues()]
        : [];
      return describeFullBuffer(limit, queues, plan.redact);
    };
    if (reason === 'lane-full') return describe('maxLaneMessages', true);
    if (this.#waitingRetryCount / plan.maxHeld >= this.#usedRatio) return describe('maxHeld', false);
    return this.#bufferedBytes / plan.maxHeldBytes >= this.#usedRatio
      ? describe('maxHeldBytes', delayedDeliveries.totalPayloadBytes <= this.#bufferedBytes / 2)
      : describe('unacknowledged', this.#queuedCount >= this.#waitingCount / 2);
  }

  /** Warns when `level` reaches 1, and again only after it has dropped below half. */
  #warnOnceAtThreshold(text: string, level: number, waiting: number): void {
    if (level < 0.5) this.#activeWarnings.delete(text);
    if (level < 1 || this.#activeWarnings.has(text)) return;
    this.#activeWarnings.add(text);
    const { name: handler, maxHeld, maxHeldBytes } = this.#options.plan;
    this.#options.logger.warn(text, { handler, waiting, waitingBytes: this.#bufferedBytes, maxHeld, maxHeldBytes });
  }
}
