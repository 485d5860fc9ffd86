// Receives messages from one subscription and runs up to `maxInFlight` at a time. Messages that wait for a handler or
// settlement retry hold no slot. Due retries run before new messages.
import type { MessageKey, ReceivedMessage } from '../core/message/message.js';
import { redeliversSingly } from '../core/message/subscription-spec.js';
import type { Clock } from '../ports/clock.js';
import type { Logger } from '../ports/logger.js';
import type { Subscription, SubscriptionState } from '../ports/transport.js';
import { BlockedKeys } from './schedule/blocked-keys.js';
import { brokerDeliverAtMsOf, deliverAtMsOf } from './base/delayed-delivery.js';
import type { DeliveryPause } from './schedule/delivery-pause.js';
import { DeliveryRecord } from './state/delivery-record.js';
import type { DeliveryRegistry } from './state/delivery-registry.js';
import type { DeliveryRunner } from './delivery-runner.js';
import { withUncounted } from './state/failure-histories.js';
import type { HandlerPlan } from './plan/handler-plan.js';
import { HoldingLimits } from './schedule/holding-limits.js';
import type { KeptState } from './schedule/kept-deliveries.js';
import { KeptDeliveries } from './schedule/kept-deliveries.js';
import { Lanes } from './schedule/lanes.js';
import { MessageIntake } from './receive/message-intake.js';
import { MixedEntries } from './receive/mixed-entries.js';
import type { OrderedNegativeAcks } from './state/ordered-negative-acks.js';
import type { Outage } from './schedule/outage.js';
import type { Pauses } from './schedule/pauses.js';
import { PlacelessMessages, isPlaceless } from './state/non-persistent-messages.js';
import { ReadyDeliveries } from './schedule/ready-deliveries.js';
import type { Disposition, Settler } from './settle/settler.js';
import { NOT_NOW } from './settle/settler.js';
import { TopicConnections } from './state/topic-connections.js';
import type { StallCause } from './base/topic-stalls.js';

/** During shutdown, shorter delays are not worth publishing to the retry topic. */
const PUT_OFF_MS = 10_000;
/** How long to wait for a redelivery after the message's transaction has timed out. */
const RETURN_MS = 30_000;

export interface ConsumerLoopOptions {
  readonly plan: HandlerPlan;
  readonly subscription: Subscription;
  readonly registry: DeliveryRegistry;
  readonly orderedNegativeAcks: OrderedNegativeAcks;
  readonly runner: DeliveryRunner;
  readonly settler: Settler;
  readonly pauses: Pauses;
  readonly outage: Outage;
  readonly deliveryPause: DeliveryPause;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly onState: (state: SubscriptionState) => void;
  readonly onReceiveFailed: (error: Error) => void;
  /** A handler returned `fatal`. */
  readonly onFatal: (error: Error) => void;
}

export class ConsumerLoop {
  readonly #options: ConsumerLoopOptions;
  readonly #lanes: Lanes;
  readonly #ready: ReadyDeliveries;
  readonly #kept: KeptDeliveries;
  readonly limits: HoldingLimits;
  readonly blockedKeys: BlockedKeys;
  #running = 0;
  /** Settlement retries in progress. They hold no slot. */
  #resuming = 0;
  readonly #intake: MessageIntake;
  readonly connections = new TopicConnections();
  readonly #placeless: PlacelessMessages;
  /** Set only with `ordering: 'key'`. */
  readonly #mixedEntries: MixedEntries | undefined;
  #hasWarnedOfBatches = false;
  #draining = false;
  /** Once set, unfinished settlements are left for redelivery. */
  #closed = false;
  #onQuiet: (() => void) | undefined;

  constructor(options: ConsumerLoopOptions) {
    this.#options = options;
    this.#intake = new MessageIntake({
      ...options,
      handler: options.plan.name,
      onMessage: (message) => {
        this.#arrived(message);
        this.pump();
      },
    });
    this.#placeless = new PlacelessMessages(options.clock);
    const { name, ordering } = options.plan;
    this.#mixedEntries = ordering === 'key' ? new MixedEntries(name, options.logger) : undefined;
    this.#kept = new KeptDeliveries(options.clock, (record) => this.#due(record));
    this.#ready = new ReadyDeliveries({ ...options, onTime: () => this.pump() });
    this.#lanes = new Lanes(options.plan.ordering, options.plan.maxLaneMessages);
    this.limits = new HoldingLimits({ ...options, kept: this.#kept, lanes: this.#lanes, ready: this.#ready });
    this.blockedKeys = new BlockedKeys(this.#lanes, this.#kept);
  }

  /** Number of handler runs in progress. */
  get running(): number {
    return this.#running;
  }

  /** Whether the transport closed the subscription unexpectedly. */
  get ended(): boolean {
    return this.#intake.ended;
  }

  /** Number of deliveries that wait in memory with their payload. */
  get kept(): number {
    return this.#kept.size;
  }

  /** Number of keys or partitions with messages queued behind an unsettled message. */
  get waitingKeys(): number {
    return this.#lanes.blocked;
  }

  /** Number of deliveries that need manual intervention. */
  get blocked(): number {
    return this.#kept.givenUp.length;
  }

  /** Removes the messages queued behind `record` on its key and topic, leaving them for redelivery. */
  takeBehind(record: DeliveryRecord): readonly DeliveryRecord[] {
    const behind = this.#lanes.takeBehind(record);
    for (const waiting of behind) this.#options.registry.giveBack(waiting);
    return behind;
  }

  /** Whether a run that had to wait may start now. */
  mayStart(record: DeliveryRecord): boolean {
    return !this.#draining && this.mayJoinBatch(record);
  }

  /** Unlike `mayStart`, this allows partial batches to start during shutdown. */
  mayJoinBatch(record: DeliveryRecord): boolean {
    const { pauses, outage } = this.#options;
    const waitsForProbe = outage.open && !outage.isProbe(record);
    return !pauses.stopsRuns && !waitsForProbe && this.connections.has(record.message);
  }

  start(): void {
    this.#options.subscription.onState(({ topic, connection, state, orderedNegativeAck }) => {
      this.#options.onState({ topic, connection, state });
      // The broker sends the messages of a standby consumer to the new active consumer.
      if (state === 'lost' || state === 'standby') this.#connectionLost(topic);
      else this.connections.set({ topic, connection, state, orderedNegativeAck });
    });
    this.pump();
  }

  /** Starts due records, then receives new messages. Call after every state change. */
  pump(): void {
    const { outage, pauses, settler } = this.#options;
    outage.setOutputStalled(settler.stalled.mustPause);
    while (this.#running < outage.maxInFlight && !pauses.stopsRuns) {
      const record = this.#nextReady();
      if (record === undefined) break;
      this.#run(record);
    }
    if (this.#mayReceive()) this.#intake.receive();
    if (this.#draining && this.#isQuiet()) this.#onQuiet?.();
  }

  /**
   * Stops receiving and releases deliveries that have not started. Resolves when all runs and settlements have
   * finished. `end()` does not wait for them.
   */
  drain(): Promise<void> {
    this.#draining = true;
    this.#intake.stop();
    const quiet = new Promise<void>((resolve) => (this.#onQuiet = resolve));
    for (const record of [...this.#ready.remove(() => true), ...this.#lanes.removeWaiting(() => true)])
      this.#options.registry.giveBack(record);
    for (const record of this.#kept.take(({ pending }) => pending === undefined)) void this.#handOffDelay(record);
    this.pump();
    return quiet;
  }

  /** Retries the message that blocks `key` with a reset attempt count. @returns false if the key is not blocked. */
  release(key: MessageKey): boolean {
    const record = this.blockedKeys.take(key);
    if (record === undefined) return false;
    void this.#resolve(record, async () => {
      await this.#options.runner.forgetAttempts(record);
      return NOT_NOW;
    });
    return true;
  }

  /** Applies `deadLetter` to the message that blocks `key`. @returns false if the key is not blocked. */
  skip(key: MessageKey): boolean {
    const record = this.blockedKeys.take(key);
    if (record?.givenUp === undefined) return false;
    const { givenUp } = record;
    void this.#resolve(record, () => this.#options.runner.giveUp(record, givenUp));
    return true;
  }

  /** Leaves all waiting deliveries for redelivery. Nothing runs or settles afterwards. */
  end(): void {
    this.#closed = true;
    for (const record of this.#kept.take(() => true)) this.#giveBack(record);
  }

  #giveBack(record: DeliveryRecord): void {
    this.#options.settler.stalled.delete(record);
    this.#options.runner.letGo(record);
    this.#options.registry.giveBack(record);
  }

  /** After a disconnect another consumer may own the message. Wait for its redelivery. */
  #suspend(record: DeliveryRecord): void {
    this.#options.runner.letGo(record);
    this.#options.registry.sleep(record);
    this.#options.outage.end(record);
    this.#leaveLane(record);
  }

  /** Moves a long delay to the retry topic, if there is one. Otherwise the message is redelivered at once. */
  async #handOffDelay(record: DeliveryRecord): Promise<void> {
    const { settler, registry, plan, clock } = this.#options;
    const waitsMs = record.dueMs - clock.now();
    if (record.state === 'returning' || plan.retry === undefined || waitsMs <= PUT_OFF_MS || waitsMs === Infinity) {
      registry.giveBack(record);
      return;
    }
    this.#resuming++;
    record.begin(clock.now());
    await settler.republish(record).catch(() => registry.giveBack(record));
    this.#resuming--;
    this.pump();
  }

  #mayReceive(): boolean {
    const { pauses, outage, deliveryPause } = this.#options;
    if (!this.#intake.ready || this.#running >= outage.maxInFlight) return false;
    if (!deliveryPause.mayTake(this.#running + this.#ready.size)) return false;
    pauses.set('held-full', this.limits.mustWait(pauses.has('held-full')));
    pauses.set('lane-full', this.limits.fullKey !== undefined);
    return !pauses.any;
  }

  #arrived(message: ReceivedMessage): void {
    const { registry, settler, orderedNegativeAcks } = this.#options;
    if (this.#draining) return; // The broker redelivers the message after the subscription closes.
    if (this.connections.isOutdated(message)) return;
    this.#mixedEntries?.arrived(message);
    if (this.#options.plan.transactional !== undefined && message.id.batchSize > 1) this.#warnOfBatches(message);
    const arrival = registry.admit(this.#placeless.placed(message));
    if (arrival instanceof DeliveryRecord) {
      if (orderedNegativeAcks.sendsBack(message)) registry.giveBack(arrival);
      else if (!this.#isTooEarly(arrival)) this.#enter(arrival);
    } else if (arrival.copyOf === 'acknowledged') settler.acknowledgeAgain(message.id);
    else if (arrival.copyOf === 'alive' && arrival.record.state === 'returning' && !arrival.record.toBeAskedFor)
      this.#returned(arrival.record);
  }

  /**
   * Delays a message that arrived before its delivery time (Y-20). Uses a delayed nack if the message can be
   * redelivered individually, and keeps it in memory otherwise.
   */
  #isTooEarly(record: DeliveryRecord): boolean {
    const { plan, registry, clock } = this.#options;
    const { id, letter } = record.message;
    const alone = letter !== undefined && isPlaceless(id);
    if (!plan.delaysInClient && !alone) {
      // Waits in memory: a redelivery would raise the broker's count, and could be early again.
      const deliverAtMs = brokerDeliverAtMsOf(record.message, plan.spec.type);
      if (deliverAtMs > record.dueMs && deliverAtMs > clock.now()) record.dueMs = deliverAtMs;
      return false;
    }
    const dueMs = deliverAtMsOf(record.message);
    if (dueMs <= clock.now()) {
      // Another worker may have nacked the message only to delay it. Assume the lower attempt count.
      if (dueMs > 0 && record.history.uncounted === 0) record.history = withUncounted(record.history);
      return false;
    }
    record.dueMs = Math.max(record.dueMs, dueMs);
    const byId = redeliversSingly(plan.spec.type) && plan.ordering === 'none';
    if (!byId || letter !== undefined) return false;
    registry.defer(record, record.dueMs);
    return true;
  }

  /** By default, a broker never deletes a batch whose messages were committed by different consumers. */
  #warnOfBatches({ id }: ReceivedMessage): void {
    if (this.#hasWarnedOfBatches) return;
    this.#hasWarnedOfBatches = true;
    this.#options.logger.warn(
      'transactional handler received a producer batch, which can stay in the backlog after a restart; set acknowledgmentAtBatchIndexLevelEnabled=true on the brokers or turn off producer batching',
      { handler: this.#options.plan.name, topic: id.topic },
    );
  }

  #enter(record: DeliveryRecord): void {
    if (this.#lanes.enter(record)) this.#proceed(record);
  }

  /** The record is first in its lane. Run it, or resume a delay that began before a disconnect. */
  #proceed(record: DeliveryRecord): void {
    // After a reconnect the broker does not know that the key is blocked.
    if (record.givenUp !== undefined) this.#options.orderedNegativeAcks.failed(record);
    if (record.pending !== undefined) this.#keep(record, 'unsettled');
    else if (record.dueMs > this.#options.clock.now()) this.#keep(record, 'kept');
    else this.#ready.add(record);
  }

  /** While a dependency is down only its probe runs. */
  #nextReady(): DeliveryRecord | undefined {
    const { outage } = this.#options;
    return outage.open ? this.#ready.takeFirst((record) => outage.isProbe(record)) : this.#ready.take();
  }

  #run(record: DeliveryRecord): void {
    this.#running++;
    void this.#options.runner.run(record).then((disposition) => this.#runEnded(record, disposition));
  }

  #runEnded(record: DeliveryRecord, disposition: Disposition): void {
    this.#running--;
    this.#ready.ended(record);
    this.#dispose(record, disposition);
    this.pump();
  }

  #dispose(record: DeliveryRecord, disposition: Disposition): void {
    switch (disposition.kind) {
      case 'settled':
      case 'held':
      case 'republished':
        return this.#leaveLane(record);
      case 'left':
        this.#options.settler.stalled.delete(record);
        // Keep the lane blocked, so that later messages cannot overtake the unsettled one.
        if (disposition.fatal !== undefined) this.#options.onFatal(disposition.fatal);
        return;
      case 'keep':
        record.dueMs = this.#options.clock.now() + disposition.delayMs;
        this.#keep(record, 'kept', disposition.stalledBy);
        if (disposition.outage === undefined) return;
        return this.#options.outage.found(disposition.outage, record);
      case 'returns':
        record.dueMs = this.#options.clock.now() + (this.#options.plan.transactional?.timeoutMs ?? 0) + RETURN_MS;
        return this.#keep(record, 'returning');
      case 'again':
        record.dueMs = this.#options.clock.now() + disposition.delayMs;
        return this.#keep(record, 'unsettled');
    }
  }

  #leaveLane(record: DeliveryRecord): void {
    this.#options.settler.stalled.delete(record);
    const next = this.#lanes.leave(record);
    if (next !== undefined) this.#proceed(next);
  }

  /** Keeps the record until `dueMs`. During shutdown, only settlement retries are kept. */
  #keep(record: DeliveryRecord, state: KeptState, stalledBy: StallCause | undefined = record.pending?.stalledBy): void {
    record.state = state;
    if (this.#closed || (this.#draining && state !== 'unsettled')) return this.#giveBack(record);
    if (!record.outlivesConnection && !this.connections.has(record.message)) return this.#suspend(record);
    this.#kept.add(record, state);
    if (stalledBy === undefined) this.#options.settler.stalled.delete(record);
    else this.#options.settler.stalled.set(record, stalledBy);
    this.#options.registry.resting(record);
  }

  #due(record: DeliveryRecord): void {
    if (record.state === 'unsettled') return void this.#resolve(record, () => this.#options.runner.resume(record));
    if (record.state === 'returning') this.#options.registry.hold(record, this.#options.clock.now());
    if (record.state === 'gone') this.#leaveLane(record);
    else this.#startAgain(record);
    this.pump();
  }

  /** Handles the awaited redelivery. */
  #returned(record: DeliveryRecord): void {
    this.#kept.take((other) => other === record);
    this.#startAgain(record);
  }

  #startAgain(record: DeliveryRecord): void {
    record.state = 'waiting';
    this.#ready.add(record);
  }

  /** Runs `work` without occupying a slot. */
  async #resolve(record: DeliveryRecord, work: () => Promise<Disposition>): Promise<void> {
    this.#resuming++;
    const disposition = await work();
    this.#resuming--;
    this.#dispose(record, disposition);
    this.pump();
  }

  /**
   * The broker redelivers all unacknowledged messages of the topic, possibly to another worker. Running handlers may
   * finish. Queued messages must not start, and retries are suspended until their redelivery.
   */
  #connectionLost(topic: string): void {
    if (!this.connections.lose(topic)) return;
    const { registry, outage, orderedNegativeAcks } = this.#options;
    orderedNegativeAcks.connectionLost(topic);
    const isOfTopic = ({ message }: DeliveryRecord): boolean => message.id.topic === topic;
    this.#lanes.removeWaiting(isOfTopic);
    for (const record of this.#ready.remove(isOfTopic)) {
      // The next message in the lane may belong to another connection.
      this.#leaveLane(record);
      outage.end(record);
    }
    const sleeps = (record: DeliveryRecord): boolean => isOfTopic(record) && !record.outlivesConnection;
    for (const record of this.#kept.take(sleeps)) this.#suspend(record);
    registry.connectionLost(topic);
    this.pump();
  }

  #isQuiet(): boolean {
    return this.#running === 0 && this.#resuming === 0 && !this.#kept.unsettled;
  }
}
