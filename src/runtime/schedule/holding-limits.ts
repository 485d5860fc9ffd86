// Limits the unacknowledged messages that wait in a worker: delayed nacks, in-memory retries and per-key queues. At the
// limit, the subscription stops receiving.
import type { DeliveryRegistry } from '../state/delivery-registry.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import type { KeptDeliveries } from './kept-deliveries.js';
import type { Lanes } from './lanes.js';
import type { ReadyDeliveries } from './ready-deliveries.js';

/** Resume below this fraction of the limits, to avoid pausing for each message. */
const RESUME_AT = 0.9;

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

  /** Whether receiving must pause. @param waiting whether it is already paused. */
  mustWait(waiting: boolean): boolean {
    const { plan, registry, kept, lanes, ready } = this.#options;
    const share = waiting ? RESUME_AT : 1;
    // With a retry topic, nacks exceed the limit only if republishing failed.
    const published = plan.retry !== undefined && !plan.delaysInClient;
    const held = published ? Math.max(0, registry.heldCount - plan.maxHeld) : registry.heldCount;
    const bytes = kept.bytes + (lanes?.waitingBytes ?? 0) + ready.throttledBytes;
    return held + kept.size >= plan.maxHeld * share || bytes >= plan.maxHeldBytes * share;
  }
}
