// The second stage of the pipeline. Decides which delivery runs next, given key order, fairness, delays and pauses.
// Deliveries that wait for a retry hold no slot. Due retries run before new messages.
import { OrderedBatches, type FinishedGroupMember } from './ordered-batches.js';
import type { Clock } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';
import type { SubscriptionHealth } from '../../ports/runtime-view.js';
import type { StallCause } from '../base/publish-failure.js';
import type { TelemetryHost } from '../hooks/telemetry-host.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import type { DeliveryRecord, WaitState } from '../state/delivery-record.js';
import type { DeliveryRegistry } from '../state/delivery-registry.js';
import { POSTPONED_DISPOSITION, type Disposition, type RunResult } from '../state/disposition.js';
import type { OrderedNegativeAcks } from '../state/ordered-negative-acks.js';
import type { ConcurrencySlots } from '../state/concurrency-slots.js';
import type { TopicConnections } from '../state/topic-connections.js';
import { BlockedKeys } from './blocked-keys.js';
import type { DeliveryPause } from './delivery-pause.js';
import { BACKPRESSURE_REASONS, BackpressureLimits, type BackpressureReason } from './backpressure-limits.js';
import { DelayedDeliveries } from './delayed-deliveries.js';
import { KeyQueues } from './key-queues.js';
import type { OutageController } from './outage-controller.js';
import type { SubscriptionPauses } from './subscription-pauses.js';
import { ReadyDeliveries } from './ready-deliveries.js';
import type { RetryNow, StalledDeliveries } from './stalled-deliveries.js';
import type { DeliveryStartGate } from './delivery-start-gate.js';
import { TimeSlice } from './time-slice.js';
import { supportsIndividualRedelivery } from '../../core/message/subscription-spec.js';
import type { FullBuffer } from './full-buffer.js';

/** How long to wait for a redelivery after the message's transaction has timed out. */
const REDELIVERY_TIMEOUT_MS = 30_000;
/** The redelivery comes through the receiver, so later messages are still received, up to this limit. */
const MAX_READY_BEHIND_ABORTED = 10_000;

export interface SchedulerOptions {
  readonly plan: HandlerPlan;
  readonly registry: DeliveryRegistry;
  readonly connections: TopicConnections;
  readonly orderedNegativeAcks: OrderedNegativeAcks | undefined;
  readonly slots: ConcurrencySlots;
  readonly pauses: SubscriptionPauses;
  readonly outage: OutageController;
  readonly gate: DeliveryStartGate;
  readonly deliveryPause: DeliveryPause | undefined;
  readonly stalled: StalledDeliveries;
  readonly stalls: { updateBackpressure(hasProgressed: boolean, hasDelayed: boolean): void };
  readonly telemetry: TelemetryHost;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly wake: () => void;
  /** See `probeCommit`. */
  readonly isCommitted: (record: DeliveryRecord) => Promise<boolean | undefined>;
}

type SchedulerHealth = Pick<
  SubscriptionHealth,
  'running' | 'pendingSettlements' | 'kept' | 'blocked' | 'waitingKeys' | 'fullKey' | 'throttled' | 'oldestWaitMs'
>;

export class Scheduler {
  readonly limits: BackpressureLimits;
  readonly blockedKeys: BlockedKeys;
  /** Undefined unless a batch handler has `ordering`. */
  readonly orderedBatches: OrderedBatches | undefined;
  readonly #options: SchedulerOptions;
  /** Undefined without `ordering`. */
  readonly #keyQueues: KeyQueues | undefined;
  readonly #readyDeliveries: ReadyDeliveries;
  readonly #delayedDeliveries: DelayedDeliveries;
  readonly #dueSettlementRetries: DeliveryRecord[] = [];
  readonly #timeSlice: TimeSlice;
  /** Whether a handler without `ordering` starts its messages in broker order. */
  readonly #isOneQueue: boolean;
  /** The ordered messages that must arrive again after an abort. In a single queue, nothing starts until they have. */
  readonly #abortedRecords: Set<DeliveryRecord> = new Set();
  /** The payload bytes that a batch handler's slots hold. An oversized message counts as one full batch. */
  #inProgressBatchBytes = 0;
  readonly #maxInProgressBatchBytes: number;
  /** Once set, unfinished settlements are left for redelivery. */
  #isClosed = false;

  constructor(options: SchedulerOptions) {
    const { plan, clock, logger, wake } = options;
    this.#options = options;
    this.#maxInProgressBatchBytes = plan.concurrency * (plan.batch?.maxBytes ?? Infinity);
    this.#keyQueues =
      plan.ordering === 'none'
        ? undefined
        : new KeyQueues(plan.ordering, plan.maxLaneMessages, plan.maxDelayedLaneMessages);
    const isSingleActive = !supportsIndividualRedelivery(plan.spec.type);
    this.#isOneQueue =
      plan.ordering === 'none' &&
      (plan.batch === undefined ? isSingleActive && plan.concurrency === 1 : isSingleActive || plan.concurrency === 1);
    this.#readyDeliveries = new ReadyDeliveries(
      { plan, clock, logger, telemetry: options.telemetry, onRateLimitTimer: wake },
      this.#isOneQueue,
    );
    this.#delayedDeliveries = new DelayedDeliveries(clock, (record) => this.#onDelayEnded(record));
    this.#timeSlice = new TimeSlice(clock, wake, plan.definition.countUrgentMessages);
    this.limits = new BackpressureLimits({
      delayedDeliveries: this.#delayedDeliveries,
      keyQueues: this.#keyQueues,
      readyDeliveries: this.#readyDeliveries,
      ...options,
    });
    this.blockedKeys = new BlockedKeys(this.#keyQueues, this.#delayedDeliveries);
    this.orderedBatches =
      plan.batch && this.#keyQueues && new OrderedBatches(plan.batch, this.#keyQueues, options.connections);
    options.outage.setRetryProbeCallback((probe) => this.#delayedDeliveries.makeDueNow(probe));
  }

  /** Whether a drain has nothing left to wait for. */
  get isIdle(): boolean {
    return this.#options.slots.inProgressCount === 0 && !this.#delayedDeliveries.hasSettlementRetry;
  }

  /** Whether a delivery waits only for a slot or its quota. */
  get hasReadyDeliveries(): boolean {
    return this.#readyDeliveries.size + this.#readyDeliveries.throttledCount > 0;
  }

  get readyDeliveryTopics(): readonly string[] {
    return this.#readyDeliveries.topics;
  }

  /** How many messages can be in progress at once. For a batch handler, this depends on their size. */
  get concurrencyLimit(): number {
    const { outage, slots } = this.#options;
    if (this.#inProgressBatchBytes === 0) return outage.concurrencyLimit;
    const fitting = Math.ceil((this.#maxInProgressBatchBytes * slots.inProgressCount) / this.#inProgressBatchBytes);
    return Math.min(outage.concurrencyLimit, fitting);
  }

  get freeSlotCount(): number {
    return Math.max(0, this.concurrencyLimit - this.#options.slots.occupiedCount);
  }

  retryNow(isSelected: (id: DeliveryRecord['message']['id']) => boolean): number {
    return this.#delayedDeliveries.makeRetriesDue(isSelected);
  }

  health(): SchedulerHealth {
    const { slots, plan, registry } = this.#options;
    const running = Math.min(slots.occupiedCount, plan.maxInFlight);
    const waitedMs = registry.oldestWaitMs((record) => this.#keyQueues?.hasDelayedHead(record) === true);
    return {
      running,
      pendingSettlements: slots.inProgressCount - running,
      kept: this.#delayedDeliveries.size,
      blocked: this.blockedKeys.size,
      waitingKeys: this.#keyQueues?.waitingKeyCount ?? 0,
      fullKey: this.limits.keyWithFullQueue,
      throttled: this.#readyDeliveries.throttledCount,
      // The time in which a batch fills is an intended delay.
      oldestWaitMs: waitedMs && Math.max(0, waitedMs - (plan.batch?.maxWaitMs ?? 0)),
    };
  }

  /** Whether another message should be received. Pauses or resumes the subscription according to its limits. */
  shouldReceiveMessage(): boolean {
    const { slots, pauses, outage, deliveryPause } = this.#options;
    const busy = this.limits.mayReadAhead(slots.settlingWithoutSlotCount) ? slots.occupiedCount : slots.inProgressCount;
    if (busy >= outage.concurrencyLimit || this.#timeSlice.isExhausted) return false;
    if (this.#inProgressBatchBytes >= this.#maxInProgressBatchBytes) return false;
    if (this.#awaitsAbortedMessage && this.#readyDeliveries.size >= MAX_READY_BEHIND_ABORTED) return false;
    if (deliveryPause?.canReceive(slots.unacknowledgedCount + this.#readyDeliveries.size) === false) return false;
    const isLimitReached = this.limits.mustPauseReceiving(pauses.has('held-full'));
    const isKeyQueueFull = this.limits.keyWithFullQueue !== undefined;
    if (!isLimitReached && !isKeyQueueFull && !pauses.isPaused) return true;
    this.#options.stalls.updateBackpressure(false, this.limits.hasDelayedDeliveries);
    this.#setBackpressure('held-full', isLimitReached);
    this.#setBackpressure('lane-full', isKeyQueueFull);
    return !pauses.stopsReceiving;
  }

  /** Set while a full buffer pauses the subscription. */
  fullBuffer(): FullBuffer | undefined {
    const reason = BACKPRESSURE_REASONS.find((each) => this.#options.pauses.has(each));
    return reason && this.limits.explain(reason);
  }

  #setBackpressure(reason: BackpressureReason, isOn: boolean): void {
    const { pauses } = this.#options;
    if (pauses.has(reason) !== isOn) pauses.set(reason, isOn, isOn ? { ...this.limits.explain(reason) } : undefined);
  }

  /** Queues a new delivery, or a delivery whose awaited redelivery has arrived. */
  add(record: DeliveryRecord): void {
    if (record.state === 'awaiting-redelivery') {
      record.delayUntil(this.#options.clock.now());
      this.#abortedRecords.delete(record);
      // A later member of a key group waits in its key queue.
      if (!this.#delayedDeliveries.has(record)) return record.requeue();
      this.#delayedDeliveries.remove(record);
      this.#requeue(record);
    } else if (this.#keyQueues?.enqueue(record) ?? true) {
      if (this.#options.stalled.needsTrialDelivery) this.#options.stalled.onTrialDeliveryStarted();
      this.#scheduleKeyQueueHead(record);
    } else {
      this.orderedBatches?.onQueuedBehindHead(record);
    }
  }

  /** Returns the next delivery to invoke and gives it a slot. While a dependency is down, only probes and trials run. */
  startNextDelivery(): DeliveryRecord | undefined {
    const { plan, slots, outage, pauses, gate, stalled, clock } = this.#options;
    const { orderedBatches } = this;
    outage.setPublishingStalled(stalled.mustPauseSubscription, stalled.needsTrialDelivery);
    if (this.#readyDeliveries.size === 0 && !outage.isAnyDependencyDown && orderedBatches?.hasJoinableGroup !== true) {
      return undefined;
    }
    if (slots.occupiedCount >= outage.concurrencyLimit || pauses.stopsHandlerRuns || gate.mode === 'quiescing') {
      return undefined;
    }
    if (stalled.holdsBackRuns || gate.doubtsConnections || this.#awaitsAbortedMessage) return undefined;
    const nowMs = clock.now();
    if (!this.#timeSlice.allowsHandlerStart(nowMs)) return undefined;
    const record =
      orderedBatches === undefined ? this.#takeReadyDelivery() : this.#takeNextGroupMember(orderedBatches, nowMs);
    if (record === undefined) return undefined;
    slots.take();
    if (plan.batch !== undefined) this.#inProgressBatchBytes += Math.min(record.payloadBytes, plan.batch.maxBytes);
    record.beginRun(nowMs);
    return record;
  }

  /** Returns a delivery whose failed settlement is due for a retry. It needs no slot. */
  takeDueSettlementRetry(): DeliveryRecord | undefined {
    return this.#dueSettlementRetries.length === 0 ? undefined : this.#dueSettlementRetries.shift();
  }

  /** Call before settling. @returns the result to settle, which differs if a reported outage is the message's fault. */
  onHandlerFinished(record: DeliveryRecord, result: RunResult): RunResult {
    this.blockedKeys.onRunEnded(record);
    return typeof result === 'string' ? result : this.#options.outage.classifyOutcome(record, result, this.limits);
  }

  /** Frees the slot and the quota that `startNextDelivery` assigned. */
  releaseSlot(record: DeliveryRecord): void {
    const { plan, slots } = this.#options;
    slots.release();
    if (plan.batch !== undefined) this.#inProgressBatchBytes -= Math.min(record.payloadBytes, plan.batch.maxBytes);
    this.#readyDeliveries.onRunEnded(record);
  }

  /** Names the messages that the record must stay in order with inside its batch. */
  orderedQueueOf(record: DeliveryRecord): string | undefined {
    return this.#isOneQueue ? '' : this.orderedBatches?.groupKeyOf(record);
  }

  /** The output of a batch waits for a retry. Its members free their slots, and count as waiting until `endBatchHold`. */
  holdBatch(records: readonly DeliveryRecord[], delayMs: number, cause: StallCause, retryNow: RetryNow): void {
    const { stalled, clock } = this.#options;
    for (const record of records) {
      if (record.hasSlot) this.releaseSlot(record);
      record.enterWait('retrying-settlement');
      record.delayUntil(clock.now() + delayMs);
      this.#delayedDeliveries.setHeldByBatch(record, true);
      this.#keyQueues?.markHeadDelayed(record);
      stalled.set(record, cause, retryNow, true);
    }
  }

  endBatchHold(record: DeliveryRecord): void {
    record.discardSettlement();
    record.delayUntil(this.#options.clock.now());
    this.#delayedDeliveries.setHeldByBatch(record, false);
    this.#options.stalled.delete(record);
  }

  /** Forgets the matching deliveries that wait for a slot or a quota. Not for handlers with `ordering`. */
  removeReadyDeliveries(matches: (record: DeliveryRecord) => boolean): readonly DeliveryRecord[] {
    const removed = this.#readyDeliveries.remove(matches);
    for (const record of removed) this.#leaveUnacked(record);
    return removed;
  }

  /** Acts on the result of a settlement: the delivery is done, waits in memory, or returns to the broker. */
  completeDelivery(record: DeliveryRecord, disposition: Disposition): void {
    const { pauses, stalls } = this.#options;
    const group = this.orderedBatches?.finishGroupMember(record, disposition);
    if (group === undefined) this.#applyDisposition(record, disposition);
    else if (group.length > 0) this.#completeKeyGroup(group);
    if (pauses.isPaused) {
      stalls.updateBackpressure(
        disposition.kind === 'settled' || disposition.kind === 'republished',
        this.limits.hasDelayedDeliveries,
      );
    }
  }

  /** The first member that is not settled becomes the head of its key queue. Later ones wait behind it again. */
  #completeKeyGroup(members: readonly FinishedGroupMember[]): void {
    const { gate, connections, registry } = this.#options;
    for (const { record, disposition } of members) if (disposition.kind === 'settled') this.#forget(record);
    const [head = members[0], ...later] = members.filter(({ disposition }) => disposition.kind !== 'settled');
    for (const { record, disposition } of later.toReversed()) {
      this.#forget(record);
      if (record.state === 'ended') continue;
      if (disposition.kind === 'awaiting-redelivery' && !record.hasBeenRedelivered) {
        this.#beginRedeliveryWait(record, disposition.isAborted);
      } else record.requeue();
      if (gate.isDraining) this.#leaveUnacked(record);
      else if (record.survivesReconnect || connections.isConnected(record.message)) {
        this.#keyQueues?.requeueAtFront(record);
      } else {
        this.#options.telemetry.dropped(record.detachSettlementObserver());
        registry.suspendUntilRedelivery(record);
      }
    }
    if (head !== undefined) this.#applyDisposition(head.record, head.disposition);
  }

  #applyDisposition(record: DeliveryRecord, disposition: Disposition): void {
    const { plan, outage, clock } = this.#options;
    switch (disposition.kind) {
      case 'settled':
      case 'republished':
        return this.#advanceKeyQueue(record);
      case 'nacked':
        return this.#nackLater(record);
      case 'left-unacked':
        // The key queue stays blocked, so that later messages cannot overtake the unsettled one.
        return this.#forget(record);
      case 'blocked':
        // Let the broker hold later messages, so that the key queue does not fill up.
        if (plan.keyBlocks) this.#nackInOrder(record);
        return this.#delayRecord(record, 'delayed');
      case 'delayed':
        record.delayUntil(clock.now() + disposition.delayMs);
        this.#delayRecord(record, 'delayed', disposition.stalledBy);
        // A timer would let later messages start first.
        if (disposition === POSTPONED_DISPOSITION && plan.ordering === 'none' && this.#delayedDeliveries.has(record)) {
          record.forgetStart();
          this.#delayedDeliveries.remove(record);
          this.#requeue(record);
        }
        if (disposition.outage !== undefined) outage.reportDependencyDown(disposition.outage, record);
        return;
      case 'awaiting-redelivery':
        // The copy can arrive at any step of the settlement, before the record begins to wait.
        if (record.hasBeenRedelivered) return this.#applyDisposition(record, POSTPONED_DISPOSITION);
        this.#beginRedeliveryWait(record, disposition.isAborted);
        return this.#delayRecord(record, 'awaiting-redelivery');
      case 'retrying-settlement':
        record.delayUntil(clock.now() + disposition.delayMs);
        return this.#delayRecord(record, 'retrying-settlement');
    }
  }

  /**
   * The broker redelivers all unacknowledged messages of the topic, possibly to another worker. Running handlers may
   * finish. Queued messages must not start, and retries are suspended until their redelivery.
   */
  connectionLost(topic: string): void {
    const { registry, orderedNegativeAcks, wake } = this.#options;
    orderedNegativeAcks?.connectionLost(topic);
    const isOfTopic = ({ message }: DeliveryRecord): boolean => message.id.topic === topic;
    this.#keyQueues?.removeWaiting((record) => isOfTopic(record) && !record.survivesReconnect);
    // The next message in the key queue may belong to another connection.
    for (const record of this.#readyDeliveries.remove(isOfTopic)) this.#advanceKeyQueue(record);
    for (const record of this.#delayedDeliveries.takeMatching(
      (delayed) => isOfTopic(delayed) && !delayed.survivesReconnect,
    )) {
      this.#suspendUntilRedelivery(record);
    }
    registry.connectionLost(topic);
    wake();
  }

  /** Releases deliveries that have not started. @returns those whose delay should move to the retry topic. */
  drain(): readonly DeliveryRecord[] {
    const { plan, gate, clock } = this.#options;
    gate.drain();
    const delayed =
      plan.retry === undefined
        ? []
        : this.#delayedDeliveries.takeMatching((record) => record.needsRetryLetter(clock.now()));
    const released = [
      ...this.#readyDeliveries.remove(() => true),
      ...(this.#keyQueues?.removeWaiting(() => true) ?? []),
      ...this.#delayedDeliveries.takeMatching(({ pending }) => pending === undefined),
    ];
    for (const record of released) this.#leaveUnacked(record);
    for (const record of delayed) this.#forget(record);
    return delayed;
  }

  /** Leaves all waiting deliveries for redelivery. */
  close(): void {
    this.#isClosed = true;
    for (const record of this.#delayedDeliveries.takeMatching(() => true)) this.#leaveUnacked(record);
  }

  #takeNextGroupMember(batches: OrderedBatches, nowMs: number): DeliveryRecord | undefined {
    // Ordered messages start from their key queues, so limiting what is received is not enough.
    if (this.#inProgressBatchBytes >= this.#maxInProgressBatchBytes) return undefined;
    const follower = this.#options.outage.isAnyDependencyDown ? undefined : batches.takeNextGroupMember(nowMs);
    if (follower !== undefined) return follower;
    const head = this.#takeReadyDelivery();
    if (head !== undefined) batches.onHeadStarted(head);
    return head;
  }

  #takeReadyDelivery(): DeliveryRecord | undefined {
    const { outage } = this.#options;
    if (!outage.isAnyDependencyDown) return this.#readyDeliveries.take();
    // The queue grows during an outage, so it is searched only if a probe can be in it.
    const mayBeReady = (record: DeliveryRecord): boolean =>
      record.state !== 'running' && !this.#delayedDeliveries.has(record);
    const probe = outage.hasProbeOrTrialDelivery(mayBeReady)
      ? this.#readyDeliveries.takeFirstIgnoringQuota((record) => outage.isProbeOrTrialDelivery(record))
      : undefined;
    if (probe !== undefined || !outage.needsTrialDelivery) return probe;
    const trial = this.#readyDeliveries.takeFirstWithinQuota((record) => outage.isTrialCandidate(record));
    if (trial !== undefined) outage.beginTrialDelivery(trial);
    return trial;
  }

  /** The record is first in its key queue. Run it, or resume a delay that began before a disconnect. */
  #scheduleKeyQueueHead(record: DeliveryRecord): void {
    // After a reconnect the broker does not know that the key is blocked.
    if (record.blockedBy !== undefined) this.#nackInOrder(record);
    if (record.state === 'awaiting-redelivery') this.#delayRecord(record, 'awaiting-redelivery');
    else if (record.pending !== undefined) this.#delayRecord(record, 'retrying-settlement');
    else if (record.dueMs > 0 && record.dueMs > this.#options.clock.now()) this.#delayRecord(record, 'delayed');
    else if (!this.blockedKeys.delayIfBlocked(record)) this.#readyDeliveries.add(record);
  }

  #advanceKeyQueue(record: DeliveryRecord): void {
    const next = this.#keyQueues?.removeHead(record);
    if (next !== undefined) this.#scheduleKeyQueueHead(next);
    this.#forget(record);
  }

  /** The one exit of a delivery, whatever its result. No pause may wait for it afterwards. */
  #forget(record: DeliveryRecord): void {
    if (this.#abortedRecords.size > 0) this.#abortedRecords.delete(record);
    this.#options.stalled.delete(record);
    this.#options.outage.forget(record);
  }

  #nackLater(record: DeliveryRecord): void {
    // The connection may have changed since the settlement was decided. Only the key queue can then preserve the order.
    if (this.#keyQueues !== undefined && !this.#nackInOrder(record)) return this.#delayRecord(record, 'delayed');
    this.#options.registry.scheduleNack(record, record.dueMs);
    this.#advanceKeyQueue(record);
  }

  /**
   * Reports the failure to the broker and, in the same command, returns the messages queued behind it.
   * @returns false if the broker cannot preserve the order.
   */
  #nackInOrder(record: DeliveryRecord): boolean {
    const { orderedNegativeAcks, registry } = this.#options;
    if (orderedNegativeAcks?.canNack(record.message) !== true) return false;
    const behind = this.#keyQueues?.takeQueuedBehind(record) ?? [];
    for (const waiting of behind) registry.leaveUnacked(waiting);
    const returned = behind.map(({ message }) => message);
    orderedNegativeAcks.nackWithQueuedMessages(record.message, returned);
    return true;
  }

  /** Keeps the record until `dueMs`. During shutdown, only settlement retries are kept. */
  #delayRecord(
    record: DeliveryRecord,
    state: WaitState,
    stalledBy: StallCause | undefined = record.pending?.stalledBy,
  ): void {
    const { connections, stalled, registry, gate } = this.#options;
    record.enterWait(state);
    if (this.#isClosed || (gate.isDraining && state !== 'retrying-settlement')) return this.#leaveUnacked(record);
    if (!record.survivesReconnect && !connections.isConnected(record.message)) {
      return this.#suspendUntilRedelivery(record);
    }
    this.#delayedDeliveries.add(record);
    this.#keyQueues?.markHeadDelayed(record);
    if (stalledBy === undefined) stalled.delete(record);
    else stalled.set(record, stalledBy, () => this.#delayedDeliveries.makeDueNow(record));
    registry.onRecordIdle(record);
  }

  #onDelayEnded(record: DeliveryRecord): void {
    if (record.state === 'awaiting-redelivery') this.#onRedeliveryOverdue(record);
    else if (record.state === 'retrying-settlement') this.#dueSettlementRetries.push(record);
    else if (record.state === 'ended') this.#advanceKeyQueue(record);
    else this.#requeue(record);
    this.#options.wake();
  }

  get #awaitsAbortedMessage(): boolean {
    return this.#isOneQueue && this.#abortedRecords.size > 0;
  }

  #beginRedeliveryWait(record: DeliveryRecord, isAborted: boolean): void {
    const { plan, clock } = this.#options;
    const isOrdered =
      this.#keyQueues !== undefined || (this.#isOneQueue && !supportsIndividualRedelivery(plan.spec.type));
    if (isAborted && isOrdered) this.#abortedRecords.add(record);
    else this.#abortedRecords.delete(record);
    record.enterWait('awaiting-redelivery');
    record.delayUntil(clock.now() + (plan.transactional?.timeoutMs ?? 0) + REDELIVERY_TIMEOUT_MS);
  }

  /** The wait alone never lets a later message of the key start, because the redelivery may only be late. */
  #onRedeliveryOverdue(record: DeliveryRecord): void {
    const { connections, pauses } = this.#options;
    const isAborted = this.#abortedRecords.has(record);
    const isOrdered = isAborted || this.#keyQueues?.keyOf(record) !== undefined;
    if (isOrdered && (pauses.stopsHandlerRuns || pauses.has('outage') || pauses.has('broad-failure'))) {
      this.#extendRedeliveryWait(record, isAborted);
    } else if (isOrdered && !isAborted) void this.#advanceIfCommitted(record);
    else if (isAborted && connections.isConnected(record.message)) this.#requeue(record);
    // The broker holds back a key that has moved until this worker has returned its later messages too.
    else this.#returnToBroker(record, this.#keyQueues?.takeQueuedBehind(record));
  }

  async #advanceIfCommitted(record: DeliveryRecord): Promise<void> {
    this.#extendRedeliveryWait(record, false);
    const { dueMs } = record;
    const isCommitted = await this.#options.isCommitted(record);
    const isSameWait = this.#delayedDeliveries.has(record) && record.dueMs === dueMs;
    if (isCommitted === undefined || !isSameWait) return;
    this.#delayedDeliveries.remove(record);
    if (isCommitted) this.#returnToBroker(record);
    else this.#extendRedeliveryWait(record, true);
    this.#options.wake();
  }

  #extendRedeliveryWait(record: DeliveryRecord, isAborted: boolean): void {
    this.#beginRedeliveryWait(record, isAborted);
    this.#delayedDeliveries.add(record);
  }

  /** The broker ignores the nack of a committed message. */
  #returnToBroker(head: DeliveryRecord, rest: readonly DeliveryRecord[] = []): void {
    const { registry, clock } = this.#options;
    for (const returned of [head, ...rest]) registry.scheduleNack(returned, clock.now());
    for (const returned of rest) this.#forget(returned);
    this.#advanceKeyQueue(head);
  }

  #requeue(record: DeliveryRecord): void {
    this.#abortedRecords.delete(record);
    if (record.pending !== undefined) return this.#delayRecord(record, 'retrying-settlement');
    if (this.blockedKeys.delayIfBlocked(record)) return;
    record.requeue();
    this.#readyDeliveries.add(record);
  }

  #leaveUnacked(record: DeliveryRecord): void {
    const { telemetry, registry } = this.#options;
    telemetry.dropped(record.detachSettlementObserver());
    registry.leaveUnacked(record);
    this.#forget(record);
  }

  /** After a disconnect another consumer may own the message. Wait for its redelivery. */
  #suspendUntilRedelivery(record: DeliveryRecord): void {
    const { telemetry, registry } = this.#options;
    telemetry.dropped(record.detachSettlementObserver());
    registry.suspendUntilRedelivery(record);
    this.#advanceKeyQueue(record);
  }
}
