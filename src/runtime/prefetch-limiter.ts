// Keeps a worker from holding messages that it will not start soon, whether it is slow, paused or shutting down.
//
// A slow worker requests messages only for its free slots. A periodic check returns whatever has arrived anyway. Pulsar
// counts a redelivery request as a failed attempt, so single entries go back only where that count is not used. Otherwise
// the topic's consumer is replaced or closed. That returns all its messages, so a started message *pins* its topic.
import type { PrefetchWorker } from '../core/client/permit-rationing.js';
import type { MessageId } from '../core/message/message-id.js';
import type { ReceivedMessage } from '../core/message/message.js';
import { redeliversSingly } from '../core/message/subscription-spec.js';
import type { Clock, Timer } from '../ports/clock.js';
import type { PrefetchControl } from '../ports/prefetch-control.js';
import type { HandlerPlan } from './plan/handler-plan.js';
import type { Receiver } from './receive/receiver.js';
import type { Scheduler } from './schedule/scheduler.js';
import type { StartGate } from './schedule/start-gate.js';
import type { DeliveryRecord } from './state/delivery-record.js';
import type { DeliveryRegistry, TopicPin } from './state/delivery-registry.js';
import { isNonPersistent } from './state/non-persistent-messages.js';
import type { TopicConnections } from './state/topic-connections.js';

const CHECK_INTERVAL_MS = 1_000;
const QUIESCE_CHECK_INTERVAL_MS = 100;
/** Messages that start within this time are not worth returning. */
const SOON_MS = 5_000;
/** A round trip per message costs such a handler little, so it does not prefetch. */
const SLOW_RUN_MS = 1_000;
/** A fast handler has only this many runs timed per check. */
const SAMPLES_PER_CHECK = 32;
const SAMPLE_WEIGHT = 1 / 8;
/** Waiting for all runs to end leaves slots unused, which pays only for this many queued messages per slot. */
const QUIESCE_FROM = 2;
/** After a wait that was in vain, the worker runs at least this many times as long before it waits again. */
const QUIESCE_BACKOFF = 10;

export interface PrefetchLimiterOptions {
  readonly plan: HandlerPlan;
  readonly control: PrefetchControl;
  readonly receiver: Receiver;
  readonly scheduler: Scheduler;
  readonly invoker: { readonly roomInBatches: number };
  readonly registry: DeliveryRegistry;
  readonly connections: TopicConnections;
  readonly pauses: { readonly stopsReceiving: boolean };
  readonly gate: StartGate;
  readonly clock: Clock;
  readonly wake: () => void;
}

export class PrefetchLimiter implements PrefetchWorker {
  readonly #options: PrefetchLimiterOptions;
  /** Whether other consumers could run the messages of this one. */
  readonly #sharesWork: boolean;
  readonly #closedTopics: Set<string> = new Set();
  #isSlow: boolean;
  /** A moving average. Undefined until a run has finished or has taken long. */
  #runMs: number | undefined;
  #finishedSinceCheck = 0;
  #lastActivityMs = 0;
  #timer: Timer | undefined;
  /** The last check found the worker stopped, so later arrivals go back at once. */
  #returnsOnArrival = false;
  /** Counts arrivals, because some may occur during a check. */
  #arrivals = 0;
  /** When the first slot became free while the worker was quiescing. */
  #underusedSinceMs: number | undefined;
  #nextQuiesceMs = 0;
  #shutdown: { readonly startedMs: number; readonly deadlineAtMs: number } | undefined;
  #isClosed = false;

  constructor(options: PrefetchLimiterOptions) {
    const { spec } = options.plan;
    this.#options = options;
    this.#sharesWork = redeliversSingly(spec.type);
    this.#isSlow = this.#sharesWork && spec.adaptivePrefetch === true;
    options.control.attach(this);
  }

  freeSlots(): number | undefined {
    if (!this.#isSlow) return undefined;
    return this.#options.gate.isDraining ? 0 : Math.max(1, this.#freeSlots);
  }

  messagesQueued(): void {
    this.#arrivals++;
    if (this.#returnsOnArrival) this.#schedule(0);
    else if (this.#timer === undefined) this.activity();
  }

  /** Call when the worker stops receiving, or when something may have unpinned a topic. */
  activity(): void {
    if (this.#timer !== undefined) return;
    this.#lastActivityMs = this.#options.clock.now();
    this.#schedule(CHECK_INTERVAL_MS);
  }

  /** Call when a handler has returned. */
  finished({ startedMs }: DeliveryRecord): void {
    if (++this.#finishedSinceCheck > SAMPLES_PER_CHECK && !this.#isSlow) return;
    const { plan, clock } = this.#options;
    this.#lastActivityMs = clock.now();
    const runMs = this.#lastActivityMs - startedMs;
    this.#runMs = this.#runMs === undefined ? runMs : this.#runMs + (runMs - this.#runMs) * SAMPLE_WEIGHT;
    if (this.#shutdown !== undefined || !this.#sharesWork) return;
    this.#isSlow = this.#runMs >= SLOW_RUN_MS && (this.#isSlow || plan.spec.adaptivePrefetch === true);
  }

  /** Whether the consumer loop may ask the transport for a message. */
  get mayReceive(): boolean {
    const { gate, invoker } = this.#options;
    if (gate.mode !== 'open') return gate.mode === 'running-leftovers' && this.#hasLeftovers();
    // A shutdown receives only the rest of its producer batches.
    return !this.#isSlow || invoker.roomInBatches > 0 || this.#shutdown !== undefined;
  }

  drain(deadlineMs: number): void {
    const { clock, gate } = this.#options;
    this.#shutdown = { startedMs: clock.now(), deadlineAtMs: clock.now() + deadlineMs };
    gate.setQuiescing(false);
    this.#schedule(CHECK_INTERVAL_MS);
  }

  /** Returns the received messages that wait for a slot or a quota, as far as they can go back individually. */
  returnReady(): void {
    const { plan, scheduler, registry, control } = this.#options;
    if (plan.ordering !== 'none') return;
    const isUnstarted = ({ message: { id } }: DeliveryRecord): boolean =>
      this.#returnsIndividually(id) && !registry.isEntryStarted(id);
    const ids = scheduler.removeReady(isUnstarted).map(({ message }) => message.id);
    if (ids.length > 0) control.returnEntries(ids);
  }

  close(): void {
    const { gate, receiver } = this.#options;
    this.#isClosed = true;
    this.#timer?.cancel();
    if (gate.mode !== 'running-leftovers') return;
    gate.drain();
    receiver.stop();
  }

  #schedule(delayMs: number): void {
    this.#timer?.cancel();
    if (!this.#isClosed) this.#timer = this.#options.clock.setTimer(delayMs, () => void this.#check());
  }

  async #check(): Promise<void> {
    const { gate, pauses, wake } = this.#options;
    const [timer, arrivals] = [this.#timer, this.#arrivals];
    const finished = this.#finishedSinceCheck;
    this.#finishedSinceCheck = 0;
    this.#returnsOnArrival = false;
    const isStopped = this.#shutdown !== undefined || pauses.stopsReceiving;
    if (isStopped) await this.#returnAll();
    else if (this.#sharesWork) await this.#returnSurplus(finished);
    if (this.#isClosed) return;
    this.#returnsOnArrival = isStopped;
    wake();
    if (this.#timer !== timer) return;
    this.#timer = undefined;

    if (gate.mode === 'quiescing') this.#schedule(QUIESCE_CHECK_INTERVAL_MS);
    else if (arrivals !== this.#arrivals) this.messagesQueued();
    else if (this.#needsAnotherCheck()) this.#schedule(CHECK_INTERVAL_MS);
  }

  #needsAnotherCheck(): boolean {
    const { control, registry, clock } = this.#options;
    if (control.queued().length === 0 && (control.overRequestedTopics?.().length ?? 0) === 0) return false;
    // Once nothing has happened for this long, only a new event can change the result of a check.
    const sinceMs = clock.now() - SOON_MS - CHECK_INTERVAL_MS;
    return this.#lastActivityMs >= sinceMs || (registry.newestRunMs ?? -Infinity) >= sinceMs;
  }

  /** A batch handler can have room for more messages although it cannot start another batch. */
  get #freeSlots(): number {
    const { scheduler, invoker } = this.#options;
    return Math.min(scheduler.freeSlots, invoker.roomInBatches);
  }

  /** The worker is paused or shutting down. */
  async #returnAll(): Promise<void> {
    const { plan, gate, control } = this.#options;
    gate.setQuiescing(false);
    if (gate.isDraining) this.#closeUnpinnedTopics();
    if (!this.#sharesWork) return;
    if (gate.stopsNewRuns) this.returnReady();
    const remaining = this.#returnIndividually(control.queued());
    // A Key_Shared consumer keeps its keys until it closes.
    if (plan.spec.type !== 'shared') return;
    const readyTopics = gate.stopsNewRuns ? this.#options.scheduler.readyTopics : [];
    if (gate.isDraining) this.#startLeftovers(remaining);
    else await this.#replaceUnpinned([...topicsOf(remaining), ...readyTopics]);
  }

  /** The worker is running. @param finished the runs that have finished since the last check. */
  async #returnSurplus(finished: number): Promise<void> {
    const { plan, gate, control, clock } = this.#options;
    const queued = control.queued();
    if (queued.length === 0 || (gate.mode !== 'quiescing' && queued.length <= this.#startsSoon(finished))) {
      gate.setQuiescing(false);
      // Permits from a fast phase would let this worker take the whole of a later backlog.
      if (queued.length === 0 && plan.spec.type === 'shared' && clock.now() - this.#lastActivityMs >= SOON_MS)
        await this.#replaceUnpinned(control.overRequestedTopics?.() ?? []);
      return;
    }
    const topics = topicsOf(this.#returnIndividually(queued));
    const isReplaced = await this.#replaceUnpinned(topics);
    if (this.#shutdown === undefined) this.#quiesceIfWorthwhile(isReplaced);
  }

  /** Estimates how many queued messages start within `SOON_MS`. An explicit `prefetch` is the minimum. */
  #startsSoon(finished: number): number {
    const { plan, scheduler, registry, clock } = this.#options;
    if (finished === 0 && this.#freeSlots === 0)
      this.#runMs = Math.max(this.#runMs ?? 0, clock.now() - (registry.newestRunMs ?? Infinity));
    const runMs = this.#runMs ?? 0;
    const expected = runMs >= SOON_MS ? 0 : (scheduler.slotCount * SOON_MS) / runMs;
    const minimum = plan.spec.adaptivePrefetch === true ? 0 : plan.spec.prefetch;
    return Math.max(minimum, expected, runMs >= SLOW_RUN_MS ? 0 : (finished * SOON_MS) / CHECK_INTERVAL_MS);
  }

  #returnsIndividually(id: MessageId): boolean {
    const { plan, control } = this.#options;
    if (!this.#sharesWork || isNonPersistent(id)) return false;
    // Attempts ignore the broker's count for producer batches and transactional handlers.
    const isCountUnused = id.batchSize > 1 || plan.transactional !== undefined;
    return control.returnsTransparently || (isCountUnused && plan.spec.type === 'shared');
  }

  /** @returns the messages that stay. */
  #returnIndividually(queued: readonly ReceivedMessage[]): readonly ReceivedMessage[] {
    const { registry, control } = this.#options;
    const ids: MessageId[] = [];
    const remaining: ReceivedMessage[] = [];
    for (const message of queued) {
      if (this.#returnsIndividually(message.id) && !registry.holdsEntry(message.id)) ids.push(message.id);
      else remaining.push(message);
    }
    if (ids.length === 0) return remaining;
    this.#isSlow = true;
    control.returnEntries(ids);
    return remaining;
  }

  #pins(): ReadonlyMap<string, TopicPin> {
    const { registry, control, gate, clock } = this.#options;
    const pins = registry.topicPins(clock.now() + SOON_MS, gate.stopsNewRuns);
    if (!gate.isDraining)
      for (const { id } of control.queued())
        if (id.batchSize > 1 && registry.isEntryStarted(id)) pins.set(id.topic, 'lasting');
    return pins;
  }

  /** @returns false if a replacement failed. */
  async #replaceUnpinned(topics: readonly string[]): Promise<boolean> {
    const { control } = this.#options;
    if (topics.length === 0 || control.replaceConsumer === undefined) return true;
    const pins = this.#pins();
    const unpinned = [...new Set(topics)].filter((topic) => !pins.has(topic) && !isNonPersistent({ topic }));
    const replacements = unpinned.map(async (topic) =>
      control.replaceConsumer?.(topic, () => {
        const isAllowed = !this.#isClosed && !this.#pins().has(topic);
        this.#isSlow ||= isAllowed;
        return isAllowed;
      }),
    );
    return !(await Promise.all(replacements)).includes(false);
  }

  /** Starts no new run until the current ones have ended, because a busy worker would always pin its topic. */
  #quiesceIfWorthwhile(canReplace: boolean): void {
    const { control, gate, scheduler, clock } = this.#options;
    if (control.replaceConsumer === undefined) return;
    const nowMs = clock.now();
    const pins = this.#pins();
    const returnable = control.queued().filter(({ id }) => pins.get(id.topic) !== 'lasting' && !isNonPersistent(id));
    if (gate.mode !== 'quiescing') this.#underusedSinceMs = undefined;
    else if (this.#freeSlots > 0) this.#underusedSinceMs ??= nowMs;
    const underusedMs = nowMs - (this.#underusedSinceMs ?? nowMs);
    const isInVain = !canReplace || underusedMs > Math.max(SOON_MS, this.#runMs ?? 0);
    const isWorthwhile = returnable.length > QUIESCE_FROM * scheduler.slotCount && nowMs >= this.#nextQuiesceMs;
    if (isInVain || (gate.mode === 'quiescing' && !isWorthwhile))
      this.#nextQuiesceMs = nowMs + QUIESCE_BACKOFF * (isInVain ? Math.max(SOON_MS, underusedMs) : underusedMs);
    gate.setQuiescing(isWorthwhile && !isInVain);
  }

  #closeUnpinnedTopics(): void {
    const { plan, control, connections } = this.#options;
    this.#isSlow = true;
    if (plan.spec.type === 'exclusive') return;
    const pins = this.#pins();
    for (const topic of connections.partitions) {
      if (pins.has(topic) || this.#closedTopics.has(topic)) continue;
      this.#closedTopics.add(topic);
      control.closeConsumer(topic);
    }
  }

  /** Messages that cannot go back would wait for the longest run. If runs are usually short, this worker runs them. */
  #startLeftovers(remaining: readonly ReceivedMessage[]): void {
    const { gate, receiver, control } = this.#options;
    if (remaining.length === 0 || control.returnsTransparently || !this.#hasLeftovers()) return;
    if (gate.mode === 'running-leftovers') return;
    gate.runLeftovers();
    receiver.resume();
  }

  #hasLeftovers(): boolean {
    const { control, registry, clock } = this.#options;
    const { startedMs = 0, deadlineAtMs = 0 } = this.#shutdown ?? {};
    const runMs = this.#runMs ?? Infinity;
    if (runMs >= SOON_MS || clock.now() + runMs + SOON_MS > deadlineAtMs) return false;
    const queued = control.queued();
    // Leftovers must neither prolong the shutdown nor begin a producer batch.
    return (
      queued.length > 0 &&
      queued.every(({ id }) => id.batchSize <= 1) &&
      (registry.oldestRunMs ?? Infinity) <= startedMs
    );
  }
}

function topicsOf(messages: readonly ReceivedMessage[]): string[] {
  return [...new Set(messages.map(({ id }) => id.topic))];
}
