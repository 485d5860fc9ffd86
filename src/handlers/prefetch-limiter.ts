// Keeps a worker from holding messages that it will not start soon, whether it is slow, paused or shutting down.
//
// A slow worker requests messages only for its free slots. A periodic check returns whatever has arrived anyway. Pulsar
// counts a redelivery request as a failed attempt, so single entries go back only where that count is not used. Otherwise
// the topic's consumer is replaced or closed. That returns all its messages, so a started message *pins* its topic.
import type { PrefetchWorker } from '../core/client/permit-rationing.js';
import type { MessageId } from '../core/message/message-id.js';
import type { ReceivedMessage } from '../core/message/message.js';
import { supportsIndividualRedelivery } from '../core/message/subscription-spec.js';
import type { Clock, Timer } from '../ports/clock.js';
import type { PrefetchControl } from '../ports/prefetch-control.js';
import type { HandlerPlan } from './plan/handler-plan.js';
import type { Receiver } from './receive/receiver.js';
import type { Scheduler } from './schedule/scheduler.js';
import type { DeliveryStartGate } from './schedule/delivery-start-gate.js';
import type { DeliveryRecord } from './state/delivery-record.js';
import type { DeliveryRegistry, TopicUsage } from './state/delivery-registry.js';
import { isNonPersistent } from './state/non-persistent-messages.js';
import type { TopicConnections } from './state/topic-connections.js';

const CHECK_INTERVAL_MS = 1_000;
const QUIESCE_CHECK_INTERVAL_MS = 100;
/** Messages that start within this time are not worth returning. */
const MAX_EXPECTED_QUEUE_WAIT_MS = 5_000;
/** A round trip per message costs such a handler little, so it does not prefetch. */
const SLOW_RUN_THRESHOLD_MS = 1_000;
/** A fast handler has only this many runs timed per check. */
const MAX_TIMED_RUNS_PER_CHECK = 32;
const RUN_TIME_EWMA_WEIGHT = 1 / 8;
/** Waiting for all runs to end leaves slots unused, which pays only for this many queued messages per slot. */
const QUEUED_PER_SLOT_TO_QUIESCE = 2;
/** After a wait that was in vain, the worker runs at least this many times as long before it waits again. */
const QUIESCE_BACKOFF_FACTOR = 10;
/** A run that has lasted this many times the average gives no hint of when it ends. */
const UNUSUAL_RUN_FACTOR = 2;

export interface PrefetchLimiterOptions {
  readonly plan: HandlerPlan;
  readonly control: PrefetchControl;
  readonly receiver: Receiver;
  readonly scheduler: Scheduler;
  /** How many more messages fit into batches that could start now. Infinity unless this is a batch handler. */
  readonly roomInBatches: () => number;
  readonly registry: DeliveryRegistry;
  readonly connections: TopicConnections;
  readonly pauses: { readonly stopsReceiving: boolean };
  readonly gate: DeliveryStartGate;
  readonly clock: Clock;
  readonly wake: () => void;
}

export class PrefetchLimiter implements PrefetchWorker {
  readonly #options: PrefetchLimiterOptions;
  /** Whether other consumers could run the messages of this one. */
  readonly #hasSharedSubscription: boolean;
  readonly #closedTopics: Set<string> = new Set();
  #isSlowHandler: boolean;
  /** A moving average. Undefined until a run has finished or has taken long. */
  #averageRunMs: number | undefined;
  #runsFinishedSinceCheck = 0;
  #lastActivityMs = 0;
  #checkTimer: Timer | undefined;
  /** The last check found the worker stopped, so later arrivals go back at once. */
  #shouldReturnOnArrival = false;
  /** Counts arrivals, because some may occur during a check. */
  #arrivalCount = 0;
  /** When the first slot became free while the worker was quiescing. */
  #slotsIdleSinceMs: number | undefined;
  #earliestNextQuiesceAtMs = 0;
  #shutdown: { readonly startedMs: number; readonly deadlineAtMs: number } | undefined;
  #isClosed = false;

  constructor(options: PrefetchLimiterOptions) {
    const { spec } = options.plan;
    this.#options = options;
    this.#hasSharedSubscription = supportsIndividualRedelivery(spec.type);
    this.#isSlowHandler = this.#hasSharedSubscription && spec.adaptivePrefetch === true;
    options.control.attach(this);
  }

  freeHandlerSlotCount(): number | undefined {
    if (!this.#isSlowHandler) return undefined;
    return this.#options.gate.isDraining ? 0 : Math.max(1, this.#freeSlots);
  }

  onMessagesQueued(): void {
    this.#arrivalCount++;
    if (this.#shouldReturnOnArrival) this.#scheduleCheck(0);
    else if (this.#checkTimer === undefined) this.ensureCheckScheduled();
  }

  /** Call when the worker stops receiving, or when something may have unpinned a topic. */
  ensureCheckScheduled(): void {
    if (this.#checkTimer !== undefined) return;
    this.#lastActivityMs = this.#options.clock.now();
    this.#scheduleCheck(CHECK_INTERVAL_MS);
  }

  /** Call when a handler has returned. */
  onRunFinished({ startedMs }: DeliveryRecord): void {
    this.#runsFinishedSinceCheck += 1;
    if (this.#runsFinishedSinceCheck > MAX_TIMED_RUNS_PER_CHECK && !this.#isSlowHandler) return;
    const { plan, clock } = this.#options;
    this.#lastActivityMs = clock.now();
    const runMs = this.#lastActivityMs - startedMs;
    this.#averageRunMs =
      this.#averageRunMs === undefined
        ? runMs
        : this.#averageRunMs + (runMs - this.#averageRunMs) * RUN_TIME_EWMA_WEIGHT;
    if (this.#shutdown !== undefined || !this.#hasSharedSubscription) return;
    this.#isSlowHandler =
      this.#averageRunMs >= SLOW_RUN_THRESHOLD_MS && (this.#isSlowHandler || plan.spec.adaptivePrefetch === true);
  }

  /** Whether the consumer loop may ask the transport for a message. */
  get mayReceive(): boolean {
    const { gate, roomInBatches } = this.#options;
    if (gate.mode !== 'open') return gate.mode === 'running-leftovers' && this.#canRunQueuedBeforeDeadline();
    // A shutdown receives only the rest of its producer batches.
    return !this.#isSlowHandler || roomInBatches() > 0 || this.#shutdown !== undefined;
  }

  /** Whether a slow handler has left messages with the transport. */
  get holdsBackMessages(): boolean {
    return this.#isSlowHandler && this.#options.control.queuedMessages().length > 0;
  }

  drain(deadlineMs: number): void {
    const { clock, gate } = this.#options;
    this.#shutdown = { startedMs: clock.now(), deadlineAtMs: clock.now() + deadlineMs };
    gate.setQuiescing(false);
    this.#scheduleCheck(CHECK_INTERVAL_MS);
  }

  /** Returns the received messages that wait for a slot or a quota, as far as they can go back individually. */
  returnQueuedToBroker(): void {
    const { plan, scheduler, registry, control } = this.#options;
    if (plan.ordering !== 'none') return;
    const isUnstarted = ({ message: { id } }: DeliveryRecord): boolean =>
      this.#canNackIndividually(id) && !registry.hasEntryStartedProcessing(id);
    const ids = scheduler.removeReadyDeliveries(isUnstarted).map(({ message }) => message.id);
    if (ids.length > 0) control.returnEntriesToBroker(ids);
  }

  close(): void {
    const { gate, receiver } = this.#options;
    this.#isClosed = true;
    this.#checkTimer?.cancel();
    if (gate.mode !== 'running-leftovers') return;
    gate.drain();
    receiver.stop();
  }

  #scheduleCheck(delayMs: number): void {
    this.#checkTimer?.cancel();
    if (!this.#isClosed) this.#checkTimer = this.#options.clock.setTimer(delayMs, () => void this.#checkPrefetch());
  }

  async #checkPrefetch(): Promise<void> {
    const { gate, pauses, wake } = this.#options;
    const timer = this.#checkTimer;
    const arrivals = this.#arrivalCount;
    const finished = this.#runsFinishedSinceCheck;
    this.#runsFinishedSinceCheck = 0;
    this.#shouldReturnOnArrival = false;
    const isStopped = this.#shutdown !== undefined || pauses.stopsReceiving;
    if (isStopped) await this.#returnAllToBroker();
    else if (this.#hasSharedSubscription) await this.#returnSurplusToBroker(finished);
    if (this.#isClosed) return;
    this.#shouldReturnOnArrival = isStopped;
    wake();
    if (this.#checkTimer !== timer) return;
    this.#checkTimer = undefined;

    if (gate.mode === 'quiescing') this.#scheduleCheck(QUIESCE_CHECK_INTERVAL_MS);
    else if (arrivals !== this.#arrivalCount) this.onMessagesQueued();
    else if (this.#needsAnotherCheck()) this.#scheduleCheck(CHECK_INTERVAL_MS);
  }

  #needsAnotherCheck(): boolean {
    const { control, registry, clock } = this.#options;
    if (control.queuedMessages().length === 0 && (control.overRequestedTopics?.().length ?? 0) === 0) return false;
    // Leftovers may become worth running just because time passes.
    if (this.#shutdown !== undefined) return true;
    // Once nothing has happened for this long, only a new event can change the result of a check.
    const sinceMs = clock.now() - MAX_EXPECTED_QUEUE_WAIT_MS - CHECK_INTERVAL_MS;
    return this.#lastActivityMs >= sinceMs || (registry.newestRunStartMs ?? -Infinity) >= sinceMs;
  }

  /** A batch handler can have room for more messages although it cannot start another batch. */
  get #freeSlots(): number {
    const { scheduler, roomInBatches } = this.#options;
    return Math.min(scheduler.freeSlotCount, roomInBatches());
  }

  /** The worker is paused or shutting down. */
  async #returnAllToBroker(): Promise<void> {
    const { plan, gate, control } = this.#options;
    gate.setQuiescing(false);
    if (gate.isDraining) this.#closeIdleConsumers();
    if (!this.#hasSharedSubscription) return;
    if (gate.stopsNewRuns) this.returnQueuedToBroker();
    const remaining = this.#nackIndividually(control.queuedMessages());
    // A Key_Shared consumer keeps its keys until it closes.
    if (plan.spec.type !== 'shared') return;
    const readyTopics = gate.stopsNewRuns ? this.#options.scheduler.readyDeliveryTopics : [];
    if (gate.isDraining) this.#runMessagesThatCannotBeReturned(remaining);
    else await this.#replaceIdleConsumers([...topicsOf(remaining), ...readyTopics]);
  }

  /** The worker is running. @param finished the runs that have finished since the last check. */
  async #returnSurplusToBroker(finished: number): Promise<void> {
    const { plan, gate, control, clock } = this.#options;
    const queued = control.queuedMessages();
    if (
      queued.length === 0 ||
      (gate.mode !== 'quiescing' && queued.length <= this.#estimateMessagesStartingSoon(finished))
    ) {
      gate.setQuiescing(false);
      // Permits from a fast phase would let this worker take the whole of a later backlog.
      if (
        queued.length === 0 &&
        plan.spec.type === 'shared' &&
        clock.now() - this.#lastActivityMs >= MAX_EXPECTED_QUEUE_WAIT_MS
      ) {
        await this.#replaceIdleConsumers(control.overRequestedTopics?.() ?? []);
      }
      return;
    }
    const topics = topicsOf(this.#nackIndividually(queued));
    const isReplaced = await this.#replaceIdleConsumers(topics);
    if (this.#shutdown === undefined) this.#pauseRunsToReturnSurplus(isReplaced);
  }

  /** Estimates how many queued messages start within `MAX_EXPECTED_QUEUE_WAIT_MS`. An explicit `prefetch` is the minimum. */
  #estimateMessagesStartingSoon(finished: number): number {
    const { plan, scheduler, registry, clock } = this.#options;
    if (finished === 0 && this.#freeSlots === 0) {
      this.#averageRunMs = Math.max(this.#averageRunMs ?? 0, clock.now() - (registry.newestRunStartMs ?? Infinity));
    }
    const runMs = this.#averageRunMs ?? 0;
    const expected =
      runMs >= MAX_EXPECTED_QUEUE_WAIT_MS ? 0 : (scheduler.concurrencyLimit * MAX_EXPECTED_QUEUE_WAIT_MS) / runMs;
    const minimum = plan.spec.adaptivePrefetch === true ? 0 : plan.spec.prefetch;
    return Math.max(
      minimum,
      expected,
      runMs >= SLOW_RUN_THRESHOLD_MS ? 0 : (finished * MAX_EXPECTED_QUEUE_WAIT_MS) / CHECK_INTERVAL_MS,
    );
  }

  #canNackIndividually(id: MessageId): boolean {
    const { plan, control } = this.#options;
    if (!this.#hasSharedSubscription || isNonPersistent(id)) return false;
    // Attempts ignore the broker's count for producer batches and transactional handlers.
    const isCountUnused = id.batchSize > 1 || plan.transactional !== undefined;
    return control.returnKeepsCountsAndOrder || (isCountUnused && plan.spec.type === 'shared');
  }

  /** @returns the messages that stay. */
  #nackIndividually(queued: readonly ReceivedMessage[]): readonly ReceivedMessage[] {
    const { registry, control } = this.#options;
    const ids: MessageId[] = [];
    const remaining: ReceivedMessage[] = [];
    for (const message of queued) {
      if (this.#canNackIndividually(message.id) && !registry.isEntryQueuedOrStarted(message.id)) ids.push(message.id);
      else remaining.push(message);
    }
    if (ids.length === 0) return remaining;
    this.#isSlowHandler = true;
    control.returnEntriesToBroker(ids);
    return remaining;
  }

  #topicsInUse(): ReadonlyMap<string, TopicUsage> {
    const { registry, control, gate, clock } = this.#options;
    const pins = registry.topicsInUse(clock.now() + MAX_EXPECTED_QUEUE_WAIT_MS, gate.stopsNewRuns);
    if (!gate.isDraining) {
      for (const { id } of control.queuedMessages()) {
        if (id.batchSize > 1 && registry.hasEntryStartedProcessing(id)) pins.set(id.topic, 'lasting');
      }
    }
    return pins;
  }

  /** @returns false if a replacement failed. */
  async #replaceIdleConsumers(topics: readonly string[]): Promise<boolean> {
    const { control } = this.#options;
    if (topics.length === 0 || control.replaceConsumer === undefined) return true;
    const pins = this.#topicsInUse();
    const unpinned = [...new Set(topics)].filter((topic) => !pins.has(topic) && !isNonPersistent({ topic }));
    const replacements = unpinned.map(async (topic) =>
      control.replaceConsumer?.(topic, () => {
        const isAllowed = !this.#isClosed && !this.#topicsInUse().has(topic);
        this.#isSlowHandler ||= isAllowed;
        return isAllowed;
      }),
    );
    return !(await Promise.all(replacements)).includes(false);
  }

  /** Starts no new run until the current ones have ended, because a busy worker would always pin its topic. */
  #pauseRunsToReturnSurplus(canReplace: boolean): void {
    const { control, gate, scheduler, clock } = this.#options;
    if (control.replaceConsumer === undefined) return;
    const nowMs = clock.now();
    const pins = this.#topicsInUse();
    const returnable = control
      .queuedMessages()
      .filter(({ id }) => pins.get(id.topic) !== 'lasting' && !isNonPersistent(id));
    if (gate.mode !== 'quiescing') this.#slotsIdleSinceMs = undefined;
    else if (this.#freeSlots > 0) this.#slotsIdleSinceMs ??= nowMs;
    const underusedMs = nowMs - (this.#slotsIdleSinceMs ?? nowMs);
    const isInVain = !canReplace || underusedMs > Math.max(MAX_EXPECTED_QUEUE_WAIT_MS, this.#averageRunMs ?? 0);
    const isWorthwhile =
      returnable.length > QUEUED_PER_SLOT_TO_QUIESCE * scheduler.concurrencyLimit &&
      nowMs >= this.#earliestNextQuiesceAtMs;
    if (isInVain || (gate.mode === 'quiescing' && !isWorthwhile)) {
      this.#earliestNextQuiesceAtMs =
        nowMs + QUIESCE_BACKOFF_FACTOR * (isInVain ? Math.max(MAX_EXPECTED_QUEUE_WAIT_MS, underusedMs) : underusedMs);
    }
    gate.setQuiescing(isWorthwhile && !isInVain);
  }

  #closeIdleConsumers(): void {
    const { plan, control, connections } = this.#options;
    this.#isSlowHandler = true;
    if (plan.spec.type === 'exclusive') return;
    const pins = this.#topicsInUse();
    for (const topic of connections.connectedPartitions) {
      if (pins.has(topic) || this.#closedTopics.has(topic)) continue;
      this.#closedTopics.add(topic);
      control.closeConsumer(topic);
    }
  }

  /** Messages that cannot go back would wait for the longest run. If other runs are much shorter, this worker runs them. */
  #runMessagesThatCannotBeReturned(remaining: readonly ReceivedMessage[]): void {
    const { gate, receiver, control } = this.#options;
    if (remaining.length === 0 || control.returnKeepsCountsAndOrder || !this.#canRunQueuedBeforeDeadline()) return;
    if (gate.mode === 'running-leftovers') return;
    gate.allowPrefetchedRunsInDrain();
    receiver.resume();
  }

  #canRunQueuedBeforeDeadline(): boolean {
    const { control, registry, clock } = this.#options;
    const { startedMs = 0, deadlineAtMs = 0 } = this.#shutdown ?? {};
    const runMs = this.#averageRunMs;
    if (clock.now() + (runMs ?? 0) + MAX_EXPECTED_QUEUE_WAIT_MS > deadlineAtMs) return false;
    if ((runMs ?? Infinity) >= MAX_EXPECTED_QUEUE_WAIT_MS && !this.#isWaitingForUnusualRun(startedMs)) return false;
    const queued = control.queuedMessages();
    // Leftovers must neither prolong the shutdown nor begin a producer batch.
    return (
      queued.length > 0 &&
      queued.every(({ id }) => id.batchSize <= 1) &&
      (registry.oldestRunStartMs ?? Infinity) <= startedMs
    );
  }

  /** Whether the shutdown waits for a run that is much longer than others. Until a run has finished, one leftover finds out. */
  #isWaitingForUnusualRun(shutdownStartedMs: number): boolean {
    const { registry, clock } = this.#options;
    const nowMs = clock.now();
    if (nowMs - shutdownStartedMs < MAX_EXPECTED_QUEUE_WAIT_MS) return false;
    if (this.#averageRunMs === undefined) return (registry.newestRunStartMs ?? Infinity) <= shutdownStartedMs;
    return nowMs - (registry.oldestRunStartMs ?? Infinity) > UNUSUAL_RUN_FACTOR * this.#averageRunMs;
  }
}

function topicsOf(messages: readonly ReceivedMessage[]): string[] {
  return [...new Set(messages.map(({ id }) => id.topic))];
}
