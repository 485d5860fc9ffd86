// Limits the unacknowledged messages that wait in a worker: delayed nacks, in-memory retries and per-key queues. At the
// limit, the subscription stops receiving.
import type { Logger } from '../../ports/logger.js';
import type { DeliveryRegistry } from '../state/delivery-registry.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import type { DelayedDeliveries } from './delayed-deliveries.js';
import type { KeyQueues } from './key-queues.js';
import type { ReadyDeliveries } from './ready-deliveries.js';

/** Resume below this fraction of the limits, to avoid pausing for each message. */
const RESUME_FRACTION = 0.9;
/** Enough to read past a typical producer batch of one key. */
const READ_AHEAD_PER_SETTLEMENT = 128;
/** Well below the broker's default limit of 50,000 unacknowledged messages per consumer. */
const MAX_READ_AHEAD = 10_000;
/** Bounds waiting and queued messages together. Leaves room for the prefetch below the same broker limit. */
const MAX_UNACKNOWLEDGED = 40_000;
/** Four workers with this many waiting messages approach the 10,000 acknowledged ranges that a broker persists. */
const ACK_HOLE_WARNING_THRESHOLD = 2_000;
/** Warn at this fraction of a limit. */
const WARN_FRACTION = 0.8;

const NEAR_LIMIT_WARNING =
  'waiting messages are close to "maxHeld" or "maxHeldBytes", where the subscription pauses; fix the failures, set "retryTopic", or raise these limits and the broker\'s maxUnackedMessagesPerConsumer';
const NEAR_BATCH_LIMIT_WARNING =
  'waiting messages keep many producer batches unacknowledged; the broker may stop delivering at 50,000 messages; set "retryTopic", enable batch index acknowledgement or raise the broker\'s maxUnackedMessagesPerConsumer';
const NEAR_RANGE_LIMIT_WARNING =
  'many messages are waiting unacknowledged; above 10,000 across all workers, a broker restart can repeat finished messages; set "retryTopic" or raise the broker\'s managedLedgerMaxUnackedRangesToPersist';

export interface BackpressureLimitsOptions {
  readonly plan: HandlerPlan;
  readonly registry: Pick<DeliveryRegistry, 'delayedNackCount'>;
  readonly delayed: DelayedDeliveries;
  readonly keyQueues: KeyQueues | undefined;
  readonly ready: ReadyDeliveries;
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
  get hasDelayed(): boolean {
    const { registry, delayed } = this.#options;
    return registry.delayedNackCount + delayed.size > 0;
  }

  /** A key whose ordering or quota queue is full, if any. */
  get keyWithFullQueue(): string | undefined {
    const { keyQueues, ready } = this.#options;
    return keyQueues?.keyWithFullQueue ?? ready.keyWithFullQueue;
  }

  /**
   * Whether slots that the settlement window has freed should receive more messages. Those may only queue behind their
   * keys, so reading ahead stops at half of each limit that would pause the subscription.
   */
  mayReadAhead(inSettlementWindow: number): boolean {
    const { plan, keyQueues, ready } = this.#options;
    const queued = (keyQueues?.waitingCount ?? 0) + ready.throttledCount;
    if (queued === 0) return true;
    if (keyQueues?.hasHalfFullQueue === true || ready.throttledCount >= plan.maxLaneMessages / 2) return false;
    return (
      this.#bufferedBytes < plan.maxHeldBytes / 2 &&
      queued < Math.min(inSettlementWindow * READ_AHEAD_PER_SETTLEMENT, MAX_READ_AHEAD)
    );
  }

  /** Excludes delayed messages that the broker released early, usually by less than a second. */
  get #waitingRetryCount(): number {
    const { plan, registry, delayed } = this.#options;
    return registry.delayedNackCount + delayed.size - (plan.delaysInClient ? 0 : delayed.notYetDeliverableCount);
  }

  get #bufferedBytes(): number {
    const { delayed, keyQueues, ready } = this.#options;
    return delayed.bytes + (keyQueues?.waitingBytes ?? 0) + ready.throttledBytes;
  }

  /** Whether receiving must pause. @param waiting whether it is already paused. */
  mustPause(waiting: boolean): boolean {
    const { plan, registry, delayed, keyQueues, ready } = this.#options;
    const retries = this.#waitingRetryCount;
    const all = registry.delayedNackCount + delayed.size + (keyQueues?.waitingCount ?? 0) + ready.throttledCount;
    if (all === 0 && this.#activeWarnings.size === 0) return false;
    const maxAll = Math.max(MAX_UNACKNOWLEDGED, plan.maxHeld, plan.maxLaneMessages);
    const used = Math.max(retries / plan.maxHeld, all / maxAll, this.#bufferedBytes / plan.maxHeldBytes);
    // Full queues without a failed or delayed message are ordinary backpressure.
    this.#warn(NEAR_LIMIT_WARNING, retries === 0 ? 0 : used / WARN_FRACTION, all);
    this.#warn(NEAR_RANGE_LIMIT_WARNING, retries / ACK_HOLE_WARNING_THRESHOLD, all);
    this.#warn(NEAR_BATCH_LIMIT_WARNING, delayed.pinnedBatchMessages / MAX_UNACKNOWLEDGED, all);
    return used >= (waiting ? RESUME_FRACTION : 1);
  }

  /** Warns when `level` reaches 1, and again only after it has dropped below half. */
  #warn(text: string, level: number, waiting: number): void {
    if (level < 0.5) this.#activeWarnings.delete(text);
    if (level < 1 || this.#activeWarnings.has(text)) return;
    this.#activeWarnings.add(text);
    const { name: handler, maxHeld, maxHeldBytes } = this.#options.plan;
    this.#options.logger.warn(text, { handler, waiting, waitingBytes: this.#bufferedBytes, maxHeld, maxHeldBytes });
  }
}
