// Limits the unacknowledged messages that wait in a worker: delayed nacks, in-memory retries and per-key queues. At the
// limit, the subscription stops receiving.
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

export interface HoldingLimitsOptions {
  readonly plan: HandlerPlan;
  readonly registry: Pick<DeliveryRegistry, 'heldCount'>;
  readonly kept: KeptDeliveries;
  readonly lanes: Lanes | undefined;
  readonly ready: ReadyDeliveries;
}

export class HoldingLimits {
  readonly #options: HoldingLimitsOptions;

  constructor(options: HoldingLimitsOptions) {
    this.#options = options;
  }

  /** Whether `maxHeld` is reached. */
  get full(): boolean {
    const { registry, kept, plan } = this.#options;
    return registry.heldCount + kept.size >= plan.maxHeld;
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

  get #bytes(): number {
    const { kept, lanes, ready } = this.#options;
    return kept.bytes + (lanes?.waitingBytes ?? 0) + ready.throttledBytes;
  }

  /** Whether receiving must pause. @param waiting whether it is already paused. */
  mustWait(waiting: boolean): boolean {
    const { plan, registry, kept } = this.#options;
    const share = waiting ? RESUME_AT : 1;
    // With a retry topic, nacks exceed the limit only if republishing failed.
    const published = plan.retry !== undefined && !plan.delaysInClient;
    const held = published ? Math.max(0, registry.heldCount - plan.maxHeld) : registry.heldCount;
    return held + kept.size >= plan.maxHeld * share || this.#bytes >= plan.maxHeldBytes * share;
  }
}
