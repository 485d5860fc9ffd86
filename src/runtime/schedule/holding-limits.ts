// Limits the unacknowledged messages that wait in a worker: delayed nacks, in-memory retries and per-key queues. At the
// limit, the subscription stops receiving.
import type { Logger } from '../../ports/logger.js';
import type { DeliveryRegistry } from '../state/delivery-registry.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import type { KeptDeliveries } from './kept-deliveries.js';
import type { Lanes } from './lanes.js';
import type { ReadyDeliveries } from './ready-deliveries.js';

/** Resume below this fraction of the limits, to avoid pausing for each message. */
const RESUME_AT = 0.9;
/** Enough to read past a typical producer batch of one key. */
const READ_AHEAD_PER_SETTLEMENT = 128;
/** Well below the broker's default limit of 50,000 unacknowledged messages per consumer. */
const MAX_READ_AHEAD = 10_000;
/** Bounds waiting and queued messages together. Leaves room for the prefetch below the same broker limit. */
const MAX_UNACKNOWLEDGED = 40_000;
/** Four workers with this many waiting messages approach the 10,000 acknowledged ranges that a broker persists. */
const MANY_GAPS = 2_000;
/** Warn at this fraction of a limit. */
const WARN_AT = 0.8;

const NEAR_LIMIT =
  'waiting messages are close to "maxHeld" or "maxHeldBytes", where the subscription pauses; fix the failures, set "retryTopic", or raise these limits and the broker\'s maxUnackedMessagesPerConsumer';
const NEAR_BATCH_LIMIT =
  'waiting messages keep many producer batches unacknowledged; the broker may stop delivering at 50,000 messages; set "retryTopic", enable batch index acknowledgement or raise the broker\'s maxUnackedMessagesPerConsumer';
const NEAR_RANGE_LIMIT =
  'many messages are waiting unacknowledged; above 10,000 across all workers, a broker restart can repeat finished messages; set "retryTopic" or raise the broker\'s managedLedgerMaxUnackedRangesToPersist';

export interface HoldingLimitsOptions {
  readonly plan: HandlerPlan;
  readonly registry: Pick<DeliveryRegistry, 'heldCount'>;
  readonly kept: KeptDeliveries;
  readonly lanes: Lanes | undefined;
  readonly ready: ReadyDeliveries;
  readonly gate: { readonly isDraining: boolean };
  readonly logger: Logger;
}

export class HoldingLimits {
  readonly #options: HoldingLimitsOptions;
  readonly #warned: Set<string> = new Set();

  constructor(options: HoldingLimitsOptions) {
    this.#options = options;
  }

  /** Whether no more messages should wait in this worker, because `maxHeld` is reached or it is shutting down. */
  get full(): boolean {
    const { plan, gate } = this.#options;
    return gate.isDraining || this.#held >= plan.maxHeld;
  }

  /** A key whose ordering or quota queue is full, if any. */
  get fullKey(): string | undefined {
    const { lanes, ready } = this.#options;
    return lanes?.fullKey ?? ready.fullKey;
  }

  /**
   * Whether slots that the settlement window has freed should receive more messages. Those may only queue behind their
   * keys, so reading ahead stops at half of each limit that would pause the subscription.
   */
  mayReadAhead(inWindow: number): boolean {
    const { plan, lanes, ready } = this.#options;
    const queued = (lanes?.waiting ?? 0) + ready.throttled;
    if (queued === 0) return true;
    if (lanes?.hasHalfFullLane === true || ready.throttled >= plan.maxLaneMessages / 2) return false;
    return (
      this.#bytes < plan.maxHeldBytes / 2 && queued < Math.min(inWindow * READ_AHEAD_PER_SETTLEMENT, MAX_READ_AHEAD)
    );
  }

  /** Excludes delayed messages that the broker released early, usually by less than a second. */
  get #held(): number {
    const { plan, registry, kept } = this.#options;
    return registry.heldCount + kept.size - (plan.delaysInClient ? 0 : kept.early);
  }

  get #bytes(): number {
    const { kept, lanes, ready } = this.#options;
    return kept.bytes + (lanes?.waitingBytes ?? 0) + ready.throttledBytes;
  }

  /** Whether receiving must pause. @param waiting whether it is already paused. */
  mustWait(waiting: boolean): boolean {
    const { plan, registry, kept, lanes, ready } = this.#options;
    const held = this.#held;
    const all = registry.heldCount + kept.size + (lanes?.waiting ?? 0) + ready.throttled;
    if (all === 0 && this.#warned.size === 0) return false;
    const maxAll = Math.max(MAX_UNACKNOWLEDGED, plan.maxHeld, plan.maxLaneMessages);
    const used = Math.max(held / plan.maxHeld, all / maxAll, this.#bytes / plan.maxHeldBytes);
    // Full queues without a failed or delayed message are ordinary backpressure.
    this.#warn(NEAR_LIMIT, held === 0 ? 0 : used / WARN_AT, all);
    this.#warn(NEAR_RANGE_LIMIT, held / MANY_GAPS, all);
    this.#warn(NEAR_BATCH_LIMIT, kept.inBatches / MAX_UNACKNOWLEDGED, all);
    return used >= (waiting ? RESUME_AT : 1);
  }

  /** Warns when `level` reaches 1, and again only after it has dropped below half. */
  #warn(text: string, level: number, waiting: number): void {
    if (level < 0.5) this.#warned.delete(text);
    if (level < 1 || this.#warned.has(text)) return;
    this.#warned.add(text);
    const { name: handler, maxHeld, maxHeldBytes } = this.#options.plan;
    this.#options.logger.warn(text, { handler, waiting, waitingBytes: this.#bytes, maxHeld, maxHeldBytes });
  }
}
