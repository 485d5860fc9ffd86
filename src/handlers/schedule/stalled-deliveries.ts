// Tracks the deliveries of one subscription that wait because a broker call failed, and decides whether to pause.
// A message can choose its output topic, so a rejected topic is an outage only if no message succeeds without it.
import { isPermanentError } from '../../core/base/errors.js';
import { Alarm } from '../../core/base/async/timers.js';
import { type StallCause, stallOfTopic, type PublishFailure, concernsOneTopic } from '../base/publish-failure.js';
import { OperationStalls } from '../../ports/operation-stalls.js';
import type { Clock } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';
import type { StallReporter } from '../../ports/operation-stall-tracker.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import type { PendingSettlement } from '../state/pending-settlement.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import { FalseOutputOutages } from './false-output-outages.js';

/** Slow, because each trial during a real outage leaves one more result waiting in memory. */
const TRIAL_DELIVERY_INTERVAL_MS = 1_000;

export interface StalledDeliveriesOptions {
  readonly plan: HandlerPlan;
  readonly reporter: StallReporter;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly wake: () => void;
}

/** Ends the backoff of a waiting delivery. */
export type RetryNow = () => void;

/** A topic that the broker rejects, and the deliveries that wait for it. */
interface RejectedTopic {
  readonly name: string;
  readonly rejectedSinceMs: number;
  readonly waitingRecords: Set<DeliveryRecord>;
  /** Cleared when a publish to the topic succeeds. */
  latestError?: Error | undefined;
}

export class StalledDeliveries {
  readonly #options: StalledDeliveriesOptions;
  readonly #stalls: OperationStalls<DeliveryRecord>;
  /** The deliveries that count towards the pause. */
  readonly #recordsCountedTowardsPause: Set<DeliveryRecord> = new Set();
  readonly #rejectedTopicByName: Map<string, RejectedTopic> = new Map();
  readonly #rejectedTopicByRecord: Map<DeliveryRecord, RejectedTopic> = new Map();
  /** The rejected topics that every message may need. */
  readonly #rejectedTopicsNeededByAll: Set<RejectedTopic> = new Set();
  readonly #falseOutages: FalseOutputOutages;
  /** The errors of outputs that `onError` took for an outage. */
  readonly #unprovenOutageErrors: WeakSet<Error> = new WeakSet();
  /** The deliveries that count towards the pause with such an error. A trial shows whether they fail alone. */
  readonly #recordsWithUnprovenOutage: Map<DeliveryRecord, RetryNow> = new Map();
  #lastSuccessfulPublishes: PendingSettlement['publishes'];
  readonly #trialDeliveryAlarm: Alarm;
  #needsTrialDelivery = false;

  constructor(options: StalledDeliveriesOptions) {
    const { plan, reporter, clock, logger } = options;
    this.#options = options;
    this.#falseOutages = new FalseOutputOutages({ handler: plan.name, clock, logger });
    this.#trialDeliveryAlarm = new Alarm(options.clock, () => {
      this.#needsTrialDelivery = true;
      options.wake();
    });
    const scope = { kind: 'publish', handler: plan.name, subscription: plan.spec.subscription } as const;
    this.#stalls = new OperationStalls({ clock, stalls: reporter, scope });
  }

  /** Whether as many deliveries wait for an outage to end as the handler may run at once. */
  get mustPauseSubscription(): boolean {
    return this.#recordsCountedTowardsPause.size >= this.#options.plan.maxInFlight || this.holdsBackRuns;
  }

  /** With one slot, outgoing messages are stored in input order, so no run may start while earlier ones wait. */
  get holdsBackRuns(): boolean {
    if (this.#recordsCountedTowardsPause.size === 0 || this.#options.plan.concurrency > 1) return false;
    for (const { pending } of this.#recordsCountedTowardsPause) {
      if (pending !== undefined) return true;
    }
    return false;
  }

  /** Whether one new message may run despite the pause. */
  get needsTrialDelivery(): boolean {
    return this.#needsTrialDelivery;
  }

  onTrialDeliveryStarted(): void {
    this.#needsTrialDelivery = false;
    this.#scheduleTrialDelivery();
  }

  /** Call when `onError` takes the error of an output for an outage. @returns false if the message fails alone. */
  mayWaitForOutage(record: DeliveryRecord, error: Error): boolean {
    this.#unprovenOutageErrors.add(error);
    return !this.#falseOutages.isFailureCausedByMessage(record, error);
  }

  /** @param awaitsOutput whether it waits for outgoing messages, which may be those of its batch. */
  set(
    record: DeliveryRecord,
    cause: StallCause,
    retryNow: RetryNow,
    awaitsOutput: boolean = hasOutgoingMessages(record),
  ): void {
    this.#stalls.addWaiter(record, stallOfTopic(cause));
    const isUnproven = this.#unprovenOutageErrors.has(cause.error);
    if (isUnproven) this.#recordsWithUnprovenOutage.set(record, retryNow);
    else this.#recordsWithUnprovenOutage.delete(record);
    const rejected = awaitsOutput && !isUnproven ? this.#rejectedTopicOf(cause) : undefined;
    if (rejected !== undefined) rejected.latestError = cause.error;
    this.#setRejectedTopic(record, rejected);
    if (rejected === undefined ? awaitsOutput : this.#rejectedTopicsNeededByAll.has(rejected)) {
      this.#recordsCountedTowardsPause.add(record);
    } else this.#recordsCountedTowardsPause.delete(record);
    this.#scheduleTrialDelivery();
  }

  delete(record: DeliveryRecord): void {
    if (!this.#stalls.hasWaiters) return;
    this.#stalls.removeWaiter(record);
    this.#recordsCountedTowardsPause.delete(record);
    this.#recordsWithUnprovenOutage.delete(record);
    this.#setRejectedTopic(record, undefined);
    this.#scheduleTrialDelivery();
  }

  /** Call when a delivery is acknowledged. A success shows that the topics rejected before it began are not needed. */
  acknowledged(pending: PendingSettlement): void {
    const { outcome, publishes, startedMs } = pending;
    if (outcome.kind !== 'success') return;
    if (publishes !== undefined) this.#onOutputPublished(pending);
    this.#lastSuccessfulPublishes = publishes ?? this.#lastSuccessfulPublishes;
    if (this.#rejectedTopicByName.size === 0) return;
    for (const rejected of this.#rejectedTopicsOf(publishes)) rejected.latestError = undefined;
    for (const rejected of this.#rejectedTopicsNeededByAll) {
      if (startedMs <= rejected.rejectedSinceMs && !this.#lastSucceededWithoutTopic(rejected.name)) continue;
      this.#rejectedTopicsNeededByAll.delete(rejected);
      for (const record of rejected.waitingRecords) this.#recordsCountedTowardsPause.delete(record);
    }
    this.#scheduleTrialDelivery();
  }

  /** A publish to a topic over its quota fails only at the send timeout. A new result must not hold its slot that long. */
  knownFailureOf({ publishes, failures }: PendingSettlement): PublishFailure | undefined {
    if (this.#rejectedTopicByName.size === 0 || failures > 0) return undefined;
    for (const { name: topic, latestError: error } of this.#rejectedTopicsOf(publishes)) {
      if (error !== undefined && !isPermanentError(error)) return { kind: 'transient', error, topic };
    }
    return undefined;
  }

  #onOutputPublished(pending: PendingSettlement): void {
    this.#falseOutages.onOutputPublished(pending);
    if (this.#recordsWithUnprovenOutage.size === 0) return;
    let retryOldest: RetryNow | undefined;
    for (const [record, retryNow] of this.#recordsWithUnprovenOutage) {
      if (!this.#falseOutages.hasLaterRunPublished(record)) continue;
      if (record.state === 'running') {
        // This publish may have begun during the outage, so its failure would prove nothing.
        this.#falseOutages.forget(record);
        continue;
      }
      this.#recordsWithUnprovenOutage.delete(record);
      this.#recordsCountedTowardsPause.delete(record);
      retryOldest ??= retryNow;
    }
    // After its backoff, the output could fail in the next outage and take the blame. One success clears all outputs.
    retryOldest?.();
    this.#scheduleTrialDelivery();
  }

  #rejectedTopicsOf(publishes: PendingSettlement['publishes'] = []): RejectedTopic[] {
    return publishes.flatMap(({ topic }) => this.#rejectedTopicByName.get(topic) ?? []);
  }

  #rejectedTopicOf({ topic: name, error }: StallCause): RejectedTopic | undefined {
    const { plan, clock } = this.#options;
    // With one slot, outgoing messages must be stored in input order.
    if (name === undefined || plan.concurrency === 1 || !concernsOneTopic(error)) return undefined;
    const known = this.#rejectedTopicByName.get(name);
    if (known !== undefined) return known;
    const rejected: RejectedTopic = { name, rejectedSinceMs: clock.now(), waitingRecords: new Set() };
    this.#rejectedTopicByName.set(name, rejected);
    if (!this.#lastSucceededWithoutTopic(name)) this.#rejectedTopicsNeededByAll.add(rejected);
    return rejected;
  }

  #lastSucceededWithoutTopic(name: string): boolean {
    return this.#lastSuccessfulPublishes?.every(({ topic }) => topic !== name) === true;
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
    this.#rejectedTopicByName.delete(earlier.name);
    this.#rejectedTopicsNeededByAll.delete(earlier);
  }

  #scheduleTrialDelivery(): void {
    const isPauseInDoubt = this.#rejectedTopicsNeededByAll.size > 0 || this.#recordsWithUnprovenOutage.size > 0;
    if (!this.mustPauseSubscription || !isPauseInDoubt) {
      this.#trialDeliveryAlarm.cancel();
      this.#needsTrialDelivery = false;
    } else if (!this.#needsTrialDelivery) {
      this.#trialDeliveryAlarm.ensureSet(TRIAL_DELIVERY_INTERVAL_MS);
    }
  }
}

/** A failing dead letter topic does not stop good messages. Without a settlement, the handler's own publish failed. */
function hasOutgoingMessages({ pending }: DeliveryRecord): boolean {
  return pending === undefined || (pending.settlement.kind === 'acknowledge' && pending.settlement.messages.length > 0);
}
