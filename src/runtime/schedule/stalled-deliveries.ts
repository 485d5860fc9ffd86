// Tracks the deliveries of one subscription that wait because a broker call failed, and decides whether to pause.
// A message can choose its output topic, so a rejected topic is an outage only if no message succeeds without it.
import { isPermanentError } from '../../core/base/errors.js';
import type { Clock, Timer } from '../../ports/clock.js';
import type { StallReporter } from '../../ports/stall-slot.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import type { PendingSettlement } from '../state/pending-settlement.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import { TopicStalls, type StallCause } from '../base/topic-stalls.js';

/** Slow, because each trial during a real outage leaves one more result waiting in memory. */
const TRIAL_INTERVAL_MS = 1_000;

export interface StalledDeliveriesOptions {
  readonly plan: HandlerPlan;
  readonly reporter: StallReporter;
  readonly clock: Clock;
  readonly wake: () => void;
}

/** A topic that the broker rejects, and the deliveries that wait for it. */
interface RejectedTopic {
  readonly name: string;
  readonly sinceMs: number;
  readonly waitingRecords: Set<DeliveryRecord>;
}

export class StalledDeliveries {
  readonly #options: StalledDeliveriesOptions;
  readonly #stalls: TopicStalls<DeliveryRecord>;
  /** The deliveries that count towards the pause. */
  readonly #countedTowardsPause: Set<DeliveryRecord> = new Set();
  readonly #rejectedTopics: Map<string, RejectedTopic> = new Map();
  readonly #rejectedTopicByRecord: Map<DeliveryRecord, RejectedTopic> = new Map();
  /** The rejected topics that every message may need. */
  readonly #requiredTopics: Set<RejectedTopic> = new Set();
  #lastPublished: PendingSettlement['publishes'];
  #trialTimer: Timer | undefined;
  #isTrialDue = false;

  constructor(options: StalledDeliveriesOptions) {
    const { plan, reporter } = options;
    this.#options = options;
    this.#stalls = new TopicStalls(reporter, { handler: plan.name, subscription: plan.spec.subscription });
  }

  /** Whether as many deliveries wait for an outage to end as the handler may run at once. */
  get mustPause(): boolean {
    return this.#countedTowardsPause.size >= this.#options.plan.maxInFlight;
  }

  /** Whether one new message may run despite the pause. */
  get wantsTrial(): boolean {
    return this.#isTrialDue;
  }

  onTrialStarted(): void {
    this.#isTrialDue = false;
    this.#scheduleTrial();
  }

  set(record: DeliveryRecord, cause: StallCause): void {
    this.#stalls.set(record, cause);
    const rejected = hasOutput(record) ? this.#rejectedTopicOf(cause) : undefined;
    this.#setRejectedTopic(record, rejected);
    if (rejected === undefined ? hasOutput(record) : this.#requiredTopics.has(rejected))
      this.#countedTowardsPause.add(record);
    else this.#countedTowardsPause.delete(record);
    this.#scheduleTrial();
  }

  delete(record: DeliveryRecord): void {
    if (this.#stalls.isEmpty) return;
    this.#stalls.delete(record);
    this.#countedTowardsPause.delete(record);
    this.#setRejectedTopic(record, undefined);
    this.#scheduleTrial();
  }

  /** Call when a delivery is acknowledged. A success shows that the topics rejected before it began are not needed. */
  acknowledged({ outcome, publishes, startedMs }: PendingSettlement): void {
    if (outcome.kind !== 'success') return;
    this.#lastPublished = publishes ?? this.#lastPublished;
    if (this.#requiredTopics.size === 0) return;
    for (const rejected of this.#requiredTopics) {
      if (startedMs <= rejected.sinceMs && !this.#lastPublishSkippedTopic(rejected.name)) continue;
      this.#requiredTopics.delete(rejected);
      for (const record of rejected.waitingRecords) this.#countedTowardsPause.delete(record);
    }
    this.#scheduleTrial();
  }

  #rejectedTopicOf({ topic: name, error }: StallCause): RejectedTopic | undefined {
    const { plan, clock } = this.#options;
    // With one slot, outgoing messages must be stored in input order.
    if (name === undefined || plan.concurrency === 1 || !isPermanentError(error)) return undefined;
    const known = this.#rejectedTopics.get(name);
    if (known !== undefined) return known;
    const rejected: RejectedTopic = { name, sinceMs: clock.now(), waitingRecords: new Set() };
    this.#rejectedTopics.set(name, rejected);
    if (!this.#lastPublishSkippedTopic(name)) this.#requiredTopics.add(rejected);
    return rejected;
  }

  #lastPublishSkippedTopic(name: string): boolean {
    return this.#lastPublished?.every(({ topic }) => topic !== name) === true;
  }

  /** Forget a rejected topic once no delivery waits for it. */
  #setRejectedTopic(record: DeliveryRecord, rejected: RejectedTopic | undefined): void {
    const earlier = this.#rejectedTopicByRecord.get(record);
    if (earlier === rejected) return;
    if (rejected === undefined) this.#rejectedTopicByRecord.delete(record);
    else this.#rejectedTopicByRecord.set(record, rejected);
    rejected?.waitingRecords.add(record);
    earlier?.waitingRecords.delete(record);
    if (earlier?.waitingRecords.size !== 0) return;
    this.#rejectedTopics.delete(earlier.name);
    this.#requiredTopics.delete(earlier);
  }

  #scheduleTrial(): void {
    const { clock, wake } = this.#options;
    if (!this.mustPause || this.#requiredTopics.size === 0) {
      this.#trialTimer?.cancel();
      this.#trialTimer = undefined;
      this.#isTrialDue = false;
    } else if (!this.#isTrialDue) {
      this.#trialTimer ??= clock.setTimer(TRIAL_INTERVAL_MS, () => {
        this.#trialTimer = undefined;
        this.#isTrialDue = true;
        wake();
      });
    }
  }
}

/** A failing dead letter topic does not stop good messages. Without a settlement, the handler's own publish failed. */
function hasOutput({ pending }: DeliveryRecord): boolean {
  return pending === undefined || (pending.settlement.kind === 'acknowledge' && pending.settlement.messages.length > 0);
}
