// Lets the events that were published during a store outage go first. Before a worker advances a run that began before
// the end of the outage, it sends a barrier through the run's topic and waits for the barrier's receipt.
//
// A worker's start counts as the end of an outage too, because no worker may have read the topic before it. That delays
// only work that was due before the start. Behind a long backlog, such work is postponed, so that other work gets the slots.
//
// This ends two minutes after the outage, unless a worker reports that it is still storing events from that time.
import type { LRUCache } from 'lru-cache';
import { countedCache } from '../../core/base/bounded.js';
import { minutes, seconds } from '../../core/base/options.js';
import { Semaphore } from '../../core/base/async/semaphore.js';
import { endsWithin } from '../../core/base/async/waits.js';
import type { Clock } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';
import type { WorkflowKey, WorkflowRecord } from '../../ports/workflow/workflow-store.js';
import type { EventMessage } from '../events/event-message.js';
import { workflowKeyString } from '../events/workflow-ids.js';
import type { StoreOperation } from '../storage/store-calls.js';
import type { WorkflowRecords } from '../storage/workflow-records.js';
import { BacklogPostponements, LONG_BARRIER_WAIT_MS } from './backlog-postponements.js';
import { indicatesOutage } from './store-failures.js';

/** Outlasts a store call that hangs on another worker. */
const MIN_CATCH_UP_MS = minutes(2);
const PROGRESS_PERIOD_MS = minutes(1);
/** How long a run waits for the broker to confirm a barrier. A longer wait for its receipt is logged. */
const MAX_PUBLISH_WAIT_MS = seconds(10);
/** A call that has been on the topic for this long tells a worker of an outage that it has not seen. */
const LATE_CALL_MS = seconds(2);
const MIN_CHECK_DELAY_MS = 20;
export const MAX_CHECK_DELAY_MS: number = seconds(1);
/** An embedded broker delivers within a few turns, so a test in virtual time need not advance its clock. */
const TURNS_BEFORE_FIRST_CHECK = 5;
/** A forgotten workflow only sends another barrier. */
const MAX_BARRIERS = 20_000;
/** An eviction has to pass all barriers that are still awaited, so it does not run for each new one. */
const BARRIERS_PER_EVICTION = 1_000;
/** More polls would crowd out the calls that store the receipts, until one of those timed out like in an outage. */
const MAX_RUNNING_POLLS = 64;
/** Keeps a burst below the limit at which the publisher drops barriers. */
const MAX_RUNNING_PUBLISHES = 5_000;

interface Dependencies {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly records: WorkflowRecords;
  newSeed(): string;
}

/** Resolves with whether the broker has confirmed the barrier. */
type PublishBarrier = (key: WorkflowKey, callId: string) => Promise<boolean>;

interface Barrier {
  readonly callId: string;
  readonly sentMs: number;
  readonly isPublished: Promise<boolean>;
  /** Resolves only if this process receives the barrier itself. */
  readonly arrival: PromiseWithResolvers<void>;
  isPending: boolean;
  hasWaitedLong: boolean;
  checkedMs: number;
}

export class TopicCatchUp {
  readonly postponements: BacklogPostponements = new BacklogPostponements(() => this.#deps.clock.now());
  readonly #deps: Dependencies;
  readonly #publish: PublishBarrier;
  readonly #barrierByWorkflow: Map<string, Barrier> = new Map();
  /** The workflows that a parent or another service has started during an outage. Their records are younger. */
  readonly #queuedStarts: LRUCache<string, true> = countedCache(MAX_BARRIERS);
  readonly #caughtUpTypes: Set<string> = new Set();
  /** The latest period for which this worker has reported progress, by workflow type. */
  readonly #reportedPeriodByType: Map<string, number> = new Map();
  /** The latest period for which this process has found such a report. */
  readonly #foundPeriodByType: Map<string, number> = new Map();
  readonly #lookupByReceipt: Map<string, Promise<boolean>> = new Map();
  readonly #pollSlots: Semaphore = new Semaphore(MAX_RUNNING_POLLS);
  readonly #publishSlots: Semaphore = new Semaphore(MAX_RUNNING_PUBLISHES);
  #sentCount = 0;
  /** Undefined until the first outage, and Infinity during one. */
  #outageEndMs: number | undefined;
  #workerStartedMs = -Infinity;
  #nextWarningMs = -Infinity;

  constructor(deps: Dependencies, publish: PublishBarrier) {
    this.#deps = deps;
    this.#publish = publish;
  }

  /** Learns from a store call whether the store is down. @returns `answer` */
  observe<T>(operation: StoreOperation, answer: Promise<T>): Promise<T> {
    answer.then(this.#onStoreAnswered, (error: unknown) => {
      if (indicatesOutage(operation, error)) this.onOutage();
    });
    return answer;
  }

  readonly #onStoreAnswered = (): void => {
    if (this.#outageEndMs === Infinity) this.#outageEndMs = this.#deps.clock.now();
  };

  /** The latest time at which this process knew the store to be down, or its worker started. */
  get lastOutageMs(): number {
    return Math.min(this.#downtimeEndMs, this.#deps.clock.now());
  }

  get #downtimeEndMs(): number {
    return Math.max(this.#outageEndMs ?? -Infinity, this.#workerStartedMs);
  }

  /** When the latest store outage that this process has seen ended. Infinity during one. */
  get outageEndMs(): number {
    return this.#outageEndMs ?? -Infinity;
  }

  get workerStartedMs(): number {
    return this.#workerStartedMs;
  }

  onWorkerStart(): void {
    this.#workerStartedMs = this.#deps.clock.now();
  }

  onOutage(): void {
    this.#outageEndMs = Infinity;
    this.#barrierByWorkflow.clear();
    this.#caughtUpTypes.clear();
  }

  /** Call before an event from the topic is stored. Tells other processes that the backlog is shrinking. */
  onTopicEvent(name: string, { pulseworkCallId, kind, id }: EventMessage, publishedMs: number): void {
    // These two are also published if their workflow does not exist.
    const isFromOutage = pulseworkCallId !== undefined && kind !== 'terminate' && kind !== 'resume';
    const isLateCall = isFromOutage && this.#deps.clock.now() - publishedMs >= LATE_CALL_MS;
    if (isLateCall && publishedMs > (this.#outageEndMs ?? -Infinity)) this.onOutage();
    // A caller's cancellation does not follow its start through the topic.
    if (kind === 'start' && pulseworkCallId === undefined && publishedMs < this.outageEndMs) {
      this.#queuedStarts.set(workflowKeyString({ name, id }), true);
    }
    if (this.#outageEndMs === Infinity || publishedMs > this.#downtimeEndMs) return;
    const period = this.#period;
    if (this.#reportedPeriodByType.get(name) === period) return;
    this.#reportedPeriodByType.set(name, period);
    this.#receipts.add(progressId(name, period)).catch(() => this.#reportedPeriodByType.delete(name));
  }

  /** @returns whether a run of this process waits for the barrier */
  onBarrier(key: WorkflowKey, callId: string): boolean {
    const barrier = this.#barrierOf(key);
    if (barrier?.callId !== callId) return false;
    this.#onBarrierPassed(key, barrier);
    barrier.arrival.resolve();
    return true;
  }

  /** Whether this process still sends barriers for the workflow type because of a store outage. */
  isRecovering(name: string): boolean {
    if (this.#outageEndMs === undefined || this.#caughtUpTypes.has(name)) return false;
    const progressPeriod = Math.max(
      this.#reportedPeriodByType.get(name) ?? -1,
      this.#foundPeriodByType.get(name) ?? -1,
    );
    return this.#deps.clock.now() < this.#outageEndMs + MIN_CATCH_UP_MS || progressPeriod >= this.#period - 1;
  }

  /**
   * Whether the topic may still have calls for the workflow. Needs no store call.
   * @param run the run whose work would overtake them
   * @param dueMs when that work became due
   */
  mayExistFor(key: WorkflowKey, run: Pick<WorkflowRecord, 'createdMs'>, dueMs: number = Infinity): boolean {
    const isOverdue = dueMs < this.#workerStartedMs;
    return (isOverdue || run.createdMs < this.outageEndMs || this.#hasQueuedStart(key)) && this.#needsBarrier(key);
  }

  #hasQueuedStart(key: WorkflowKey): boolean {
    return this.#queuedStarts.size > 0 && this.#queuedStarts.has(workflowKeyString(key));
  }

  #needsBarrier(key: WorkflowKey): boolean {
    return !this.#caughtUpTypes.has(key.name) && (this.#barrierOf(key)?.isPending ?? true);
  }

  /**
   * Whether an overdue run should give up its slot. After a store outage, every run of the type waits, so none gains.
   * @param hasChecked false before the `check` of this round, which may find the receipt of the run's barrier
   */
  isBehindLongBacklog(key: WorkflowKey, hasChecked: boolean): boolean {
    if (this.#outageEndMs !== undefined) return false;
    const barrier = this.#barrierOf(key);
    if (barrier === undefined) return this.postponements.hasBacklog(key.name);
    return hasChecked && barrier.isPending && barrier.hasWaitedLong;
  }

  /**
   * Call only if `mayExistFor` is true.
   * @returns the delay until the next check, or undefined if the wait is over. @throws store errors
   */
  async check(key: WorkflowKey): Promise<number | undefined> {
    try {
      const mustWait = this.#needsBarrier(key) && (await this.#mayHaveBacklog(key.name));
      return mustWait ? await this.#checkBarrier(key) : undefined;
    } catch (error) {
      this.onOutage();
      throw error;
    }
  }

  /** During an outage this probes the store, because a barrier from that time would prove nothing. */
  async #mayHaveBacklog(name: string): Promise<boolean> {
    const isRecent = (): boolean => this.#deps.clock.now() < this.#downtimeEndMs + MIN_CATCH_UP_MS;
    const periods = [this.#period, this.#period - 1];
    const hasProgress = periods.includes(this.#foundPeriodByType.get(name) ?? -Infinity);
    if (this.#outageEndMs !== Infinity && (isRecent() || hasProgress)) return true;
    for (const period of periods) {
      const isReported = await this.#hasReceipt(progressId(name, period));
      if (isReported) this.#foundPeriodByType.set(name, period);
      if (isReported || isRecent()) return true;
    }
    this.#caughtUpTypes.add(name);
    return false;
  }

  async #checkBarrier(key: WorkflowKey): Promise<number | undefined> {
    const barrier = this.#barrierOf(key) ?? this.#sendBarrier(key);
    barrier.checkedMs = this.#deps.clock.now();
    // A broker outage must not stop every workflow. The publisher reports it.
    if (!(await barrier.isPublished)) this.#onBarrierPassed(key, barrier);
    if (barrier.isPending) await Promise.race([barrier.arrival.promise, this.#poll(key, barrier)]);
    if (!barrier.isPending) return undefined;
    const waitedMs = this.#deps.clock.now() - barrier.sentMs;
    if (waitedMs >= LONG_BARRIER_WAIT_MS && !barrier.hasWaitedLong) {
      barrier.hasWaitedLong = true;
      this.postponements.onLongWait(key.name, barrier.sentMs);
    }
    if (waitedMs >= MAX_PUBLISH_WAIT_MS) this.#warnOfBacklog(key);
    return Math.min(MAX_CHECK_DELAY_MS, Math.max(MIN_CHECK_DELAY_MS, Math.ceil(waitedMs / 2)));
  }

  async #poll(key: WorkflowKey, barrier: Barrier): Promise<void> {
    const { clock } = this.#deps;
    const mustWait = !this.#pollSlots.tryAcquire();
    if (mustWait && !(await this.#pollSlots.wait(clock, Infinity, barrier.arrival.promise))) return;
    try {
      // After another outage, the barrier proves nothing.
      if (mustWait && (!barrier.isPending || this.#barrierOf(key) !== barrier)) return;
      if (await this.#hasReceipt(barrier.callId)) this.#onBarrierPassed(key, barrier);
    } finally {
      this.#pollSlots.release();
    }
  }

  /** All workflows of a type ask for the same progress report, and all children for the barrier of their parent. */
  #hasReceipt(id: string): Promise<boolean> {
    return this.#lookupByReceipt.getOrInsertComputed(id, () =>
      this.#receipts.has(id).finally(() => this.#lookupByReceipt.delete(id)),
    );
  }

  #onBarrierPassed({ name }: WorkflowKey, barrier: Barrier): void {
    barrier.isPending = false;
    if (!barrier.hasWaitedLong) this.postponements.onShortWait(name);
  }

  #barrierOf(key: WorkflowKey): Barrier | undefined {
    return this.#barrierByWorkflow.get(workflowKeyString(key));
  }

  #sendBarrier(key: WorkflowKey): Barrier {
    const callId = this.#deps.newSeed();
    const isPublished = this.#publishInTime(key, callId);
    const sentMs = this.#deps.clock.now();
    const barrier = {
      callId,
      sentMs,
      isPublished,
      arrival: Promise.withResolvers<void>(),
      isPending: true,
      hasWaitedLong: false,
      checkedMs: sentMs,
    };
    this.#barrierByWorkflow.set(workflowKeyString(key), barrier);
    this.#sentCount += 1;
    if (this.#sentCount % BARRIERS_PER_EVICTION === 0) this.#evictBarriers();
    return barrier;
  }

  /** Keeps the awaited barriers. Each would be sent again, to the end of the backlog, and evict another. */
  #evictBarriers(): void {
    const abandonedMs = this.#deps.clock.now() - MAX_PUBLISH_WAIT_MS;
    for (const [text, { isPending, checkedMs }] of this.#barrierByWorkflow) {
      if (this.#barrierByWorkflow.size <= MAX_BARRIERS) return;
      if (!isPending || checkedMs < abandonedMs) this.#barrierByWorkflow.delete(text);
    }
  }

  async #publishInTime(key: WorkflowKey, callId: string): Promise<boolean> {
    const { clock } = this.#deps;
    const untilMs = clock.elapsedMs() + MAX_PUBLISH_WAIT_MS;
    if (!this.#publishSlots.tryAcquire() && !(await this.#publishSlots.wait(clock, MAX_PUBLISH_WAIT_MS))) return false;
    const publishing = this.#publish(key, callId);
    const isInTime = await endsWithin(clock, publishing, untilMs - clock.elapsedMs());
    this.#publishSlots.release();
    if (!isInTime) return false;
    for (let turn = 0; turn < TURNS_BEFORE_FIRST_CHECK; turn++) {
      await new Promise<void>((resolve) => clock.nextTurn(resolve));
    }
    return publishing;
  }

  #warnOfBacklog({ name, id }: WorkflowKey): void {
    const { clock, logger } = this.#deps;
    if (clock.now() < this.#nextWarningMs) return;
    this.#nextWarningMs = clock.now() + PROGRESS_PERIOD_MS;
    const origin = this.#outageEndMs === undefined ? "before this worker's start" : 'a store outage';
    logger.warn(
      `workflow events from ${origin} are still queued; workflows wait for them, but new calls may overtake them; if the backlog is not shrinking, look for a frozen worker, and restart it`,
      { workflow: name, id },
    );
  }

  get #period(): number {
    return Math.floor(this.#deps.clock.now() / PROGRESS_PERIOD_MS);
  }

  get #receipts(): WorkflowRecords['receipts'] {
    return this.#deps.records.quiet.receipts;
  }
}

function progressId(name: string, period: number): string {
  return `backlog/${name}/${period}`;
}
