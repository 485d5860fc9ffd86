// Tracks the deliveries of one subscription that wait because a broker call failed.
import type { StallReporter } from '../../ports/stall-slot.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import { TopicStalls } from '../base/topic-stalls.js';
import type { StallCause } from '../base/topic-stalls.js';

export class StalledDeliveries {
  readonly #stalls: TopicStalls<DeliveryRecord>;
  readonly #withOutput: Set<DeliveryRecord> = new Set();
  readonly #limit: number;

  constructor(plan: HandlerPlan, reporter: StallReporter) {
    this.#stalls = new TopicStalls(reporter, { handler: plan.name, subscription: plan.spec.subscription });
    this.#limit = plan.maxInFlight;
  }

  /**
   * Whether as many deliveries wait to publish their output as the handler may run at once. Pausing at the first one would
   * let a single message for a missing topic stop the messages for all other topics.
   */
  get mustPause(): boolean {
    return this.#withOutput.size >= this.#limit;
  }

  set(record: DeliveryRecord, cause: StallCause): void {
    this.#stalls.set(record, cause);
    if (hasOutput(record)) this.#withOutput.add(record);
    else this.#withOutput.delete(record);
  }

  delete(record: DeliveryRecord): void {
    if (this.#stalls.isEmpty) return;
    this.#stalls.delete(record);
    this.#withOutput.delete(record);
  }
}

/** A failing dead letter topic does not stop good messages. Without a settlement, the handler's own publish failed. */
function hasOutput({ pending }: DeliveryRecord): boolean {
  return pending === undefined || (pending.settlement.kind === 'acknowledge' && pending.settlement.messages.length > 0);
}
