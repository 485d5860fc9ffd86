// Groups concurrent deliveries into calls of a batch handler. To the HandlerInvoker it looks like an ordinary handler. Each
// delivery gets its own outcome and is settled separately. A batch that throws is halved until the failing deliveries are alone.
import type { GroupPosition } from '../state/group-position.js';
import { SplitBackoff, type SplitProgress } from './split-backoff.js';
import type { BatchHandlerFunction, BatchLimits } from '../../core/handler/batch-handler.js';
import type { Delivery } from '../../core/handler/delivery.js';
import { PulseworkError, catchIfPromise, describeValue, toError } from '../../core/base/errors.js';
import { defer, isOutcome, retry, type Outcome } from '../../core/outcome/outcome.js';
import type { Clock, Timer } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';
import type { StuckSlotDetector } from './busy-slots.js';
import type { BatchRun, HandlerRun } from './handler-run.js';

export interface BatchCollectorOptions {
  /** The handler's name. */
  readonly name: string;
  readonly handle: BatchHandlerFunction<never>;
  readonly limits: BatchLimits;
  /** Maximum number of concurrent batches. */
  readonly concurrency: number;
  /** False if the delivery's connection is lost or its subscription is paused. */
  readonly mayStart: (delivery: Delivery) => boolean;
  /** Calls the batch handler for these deliveries. */
  readonly wrapBatchCall: (deliveries: readonly Delivery[], run: () => Promise<unknown>) => Promise<unknown>;
  /** Applies the handler's error rules. Without it, no batch is split. */
  readonly outcomeOf?: (error: unknown) => Outcome;
  /** Whether the delivery's batch should start without waiting for `maxWaitMs`. */
  readonly cannotWait?: ((delivery: Delivery) => boolean) | undefined;
  /** Called for each delivery of a batch that is split. */
  readonly onSplit?: (delivery: Delivery) => void;
  readonly busySlots?: StuckSlotDetector | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** A delivery that may run now. */
export interface BatchMember {
  readonly delivery: Delivery;
  readonly run: HandlerRun;
  readonly payloadBytes: number;
  /** Limits the size of its batch, because a larger one timed out. */
  readonly maxMessages?: number | undefined;
  readonly position?: GroupPosition | undefined;
}

interface WaitingMember extends BatchMember {
  readonly joinedMs: number;
  /** It has waited for `maxWaitMs`. */
  isDue: boolean;
  /** Shared by the members of a batch that was split. */
  split?: SplitProgress;
  readonly resolve: (outcome: Outcome) => void;
  readonly reject: (error: unknown) => void;
}

/** The parts of one batch, which run one after the other. */
type SubBatches = readonly (readonly WaitingMember[])[];

/** These outcomes say that no single message caused the error. */
const UNSPLITTABLE_OUTCOMES: readonly Outcome['kind'][] = ['dependency-down', 'defer', 'fatal'];

export class BatchCollector {
  readonly #options: BatchCollectorOptions;
  /** Oldest first. */
  readonly #waitingMembers: WaitingMember[] = [];
  /** The remaining parts of batches that threw. They run before new batches. */
  readonly #pendingSplits: SubBatches[] = [];
  #waitingBytes = 0;
  #runningBatches = 0;
  #isFlushing = false;
  #timer: Timer | undefined;
  #recheckTimer: Timer | undefined;
  readonly #backoff: SplitBackoff;

  constructor(options: BatchCollectorOptions) {
    this.#options = options;
    this.#backoff = new SplitBackoff(options.clock);
  }

  /** How many more deliveries fit into batches that could start now. */
  get freeCapacity(): number {
    const { concurrency, limits } = this.#options;
    return Math.max(0, (concurrency - this.#runningBatches) * limits.maxMessages - this.#waitingMembers.length);
  }

  /** Resolves with the delivery's outcome. Rejects if the batch handler throws or does not start. */
  join(member: BatchMember): Promise<Outcome> {
    const { run } = member;
    if (run.interruption !== undefined) return Promise.reject(run.interruption);
    return new Promise((resolve, reject) => {
      run.markAwaitingBatch();
      this.#waitingMembers.push({ ...member, joinedMs: this.#options.clock.now(), isDue: false, resolve, reject });
      this.#waitingBytes += member.payloadBytes;
      this.#startDueBatches();
      this.recheckWait();
    });
  }

  /** Ends the wait if `cannotWait` says so, after the deliveries that are ready now have joined. */
  recheckWait(): void {
    const { cannotWait, clock } = this.#options;
    if (cannotWait === undefined || this.#waitingMembers.length === 0) return;
    this.#recheckTimer ??= clock.setTimer(0, () => {
      this.#recheckTimer = undefined;
      if (!this.#waitingMembers.some(({ delivery }) => cannotWait(delivery))) return;
      for (const member of this.#waitingMembers) member.isDue = true;
      this.#startDueBatches();
    });
  }

  /** Stops waiting for full batches, now and for later deliveries. */
  flush(): void {
    this.#isFlushing = true;
    this.#startDueBatches();
  }

  /** Rejects every delivery that has not started. */
  interrupt(reason: Error): void {
    this.#waitingBytes = 0;
    for (const { reject } of [...this.#pendingSplits.splice(0).flat(2), ...this.#waitingMembers.splice(0)])
      reject(reason);
  }

  close(): void {
    this.#timer?.cancel();
    this.#recheckTimer?.cancel();
    this.#waitingMembers.length = 0;
    this.#pendingSplits.length = 0;
  }

  #startDueBatches(): void {
    while (this.#runningBatches < this.#options.concurrency && (this.#pendingSplits.length > 0 || this.#isDue()))
      void this.#start(this.#pendingSplits.shift() ?? [this.#takeBatch()]);
    this.#setTimer();
  }

  #isDue(): boolean {
    const [first] = this.#waitingMembers;
    if (first === undefined) return false;
    const { maxMessages, maxBytes } = this.#options.limits;
    const full = this.#waitingMembers.length >= (first.maxMessages ?? maxMessages) || this.#waitingBytes >= maxBytes;
    return full || first.isDue || this.#isFlushing;
  }

  /** Removes the oldest deliveries that fit. An oversized message forms its own batch. */
  #takeBatch(): readonly WaitingMember[] {
    const { maxBytes } = this.#options.limits;
    let limit = this.#options.limits.maxMessages;
    let count = 0;
    let bytes = 0;
    for (const { payloadBytes, maxMessages = Infinity } of this.#waitingMembers) {
      limit = Math.min(limit, maxMessages);
      if (count >= limit || (count > 0 && bytes + payloadBytes > maxBytes)) break;
      count++;
      bytes += payloadBytes;
    }
    this.#waitingBytes -= bytes;
    return this.#waitingMembers.splice(0, count);
  }

  /** One timer tracks the oldest delivery, which may have changed by the time it fires. */
  #setTimer(): void {
    const [first] = this.#waitingMembers;
    if (first === undefined || first.isDue || this.#timer !== undefined) return;
    const { clock, limits } = this.#options;
    const waitMs = Math.max(0, first.joinedMs + limits.maxWaitMs - clock.now());
    this.#timer = clock.setTimer(waitMs, () => {
      this.#timer = undefined;
      this.#markDue();
      this.#startDueBatches();
    });
  }

  #markDue(): void {
    const { clock, limits } = this.#options;
    const dueIfJoinedMs = clock.now() - limits.maxWaitMs;
    for (const member of this.#waitingMembers) {
      if (member.joinedMs > dueIfJoinedMs) return;
      member.isDue = true;
    }
  }

  async #start([taken = [], ...rest]: SubBatches): Promise<void> {
    // A plugin can end a run early by returning an outcome without awaiting the handler.
    const collecting = taken.filter(({ run }) => run.isAwaitingBatch);
    const call = {};
    const members = inKeyOrder(collecting).filter((member) => this.#mayStart(member, call));
    if (members.length === 0) return rest.length === 0 ? undefined : this.#start(rest);
    this.#runningBatches++;
    this.#options.busySlots?.onRunStarted();
    const batch = new RunningBatch(members.length, () => {
      this.#runningBatches--;
      this.#options.busySlots?.onRunEnded();
      this.#queueSubBatches(rest.splice(0));
    });
    for (const { run } of members) run.begin(batch);
    try {
      this.#resolveAll(members, await this.#handle(members));
    } catch (error) {
      const outcome = this.#options.outcomeOf?.(error);
      rest.unshift(...this.#splitOrReject(members, error, outcome));
      if (members.length === 1 && outcome?.kind.startsWith('retry') === true) this.#backOffIfDue(rest, error);
    }
    batch.end();
    // The batch was abandoned for one member before it threw, so its slot is already free.
    if (rest.length > 0) this.#queueSubBatches(rest);
  }

  #queueSubBatches(parts: SubBatches): void {
    if (parts.length > 0) this.#pendingSplits.unshift(parts);
    this.#startDueBatches();
  }

  /** The halves run within the same attempt. An interrupted run cannot continue, because its signal has aborted. */
  #splitOrReject(members: readonly WaitingMember[], error: unknown, outcome: Outcome | undefined): SubBatches {
    const { onSplit } = this.#options;
    const mayContinue = ({ run }: WaitingMember): boolean => run.hasStarted && run.interruption === undefined;
    const splits =
      members.length > 1 &&
      members.some(mayContinue) &&
      outcome !== undefined &&
      !UNSPLITTABLE_OUTCOMES.includes(outcome.kind);
    for (const member of members) if (!splits || !mayContinue(member)) member.reject(error);
    if (!splits) return [];
    const remaining = members.filter(mayContinue);
    const split = remaining[0]?.split ?? this.#backoff.startSplit();
    for (const member of remaining) {
      member.split = split;
      onSplit?.(member.delivery);
      member.run.markAwaitingBatch();
    }
    if (this.#backoff.isActive) {
      // The messages that began the backoff came first, and their neighbours may be bad too.
      const tested = remaining[0]?.position === undefined ? remaining.splice(-1) : remaining.splice(0, 1);
      return [tested, remaining];
    }
    const middle = Math.ceil(remaining.length / 2);
    return [remaining.slice(0, middle), remaining.slice(middle)];
  }

  /** Call when a message has failed alone. Defers the other parts of its batch if the failures look like an outage. */
  #backOffIfDue(rest: (readonly WaitingMember[])[], error: unknown): void {
    const split = rest.flat()[0]?.split;
    const delayMs = split && this.#backoff.recordIsolatedFailure(split);
    if (delayMs !== undefined) for (const { resolve } of rest.splice(0).flat()) resolve(defer(delayMs, toError(error)));
  }

  /** A pause, disconnect or interruption may have occurred since the delivery joined. */
  #mayStart({ delivery, run, position, reject }: WaitingMember, call: object): boolean {
    if (
      run.interruption === undefined &&
      this.#options.mayStart(delivery) &&
      position?.tryJoinBatchCall(call) !== false
    )
      return true;
    reject(run.interruption ?? run.postpone());
    return false;
  }

  /** Async, so that a throw is a rejection and never comes before the batch has started. */
  async #handle(members: readonly WaitingMember[]): Promise<unknown> {
    const deliveries = members.map(({ delivery }) => delivery);
    return this.#options.wrapBatchCall(deliveries, async () =>
      this.#options.handle(deliveries.map((delivery) => delivery as never)),
    );
  }

  #resolveAll(members: readonly WaitingMember[], result: unknown): void {
    if (Array.isArray(result)) return this.#resolveEach(members, result);
    const problem = sharedOutcomeProblem(result);
    for (const member of members)
      this.#resolve(member, problem === undefined ? (result as Outcome) : this.#invalidResultOutcome(problem));
  }

  #resolve({ position, resolve }: WaitingMember, outcome: Outcome): void {
    const isHandled = outcome.kind === 'success' || outcome.kind === 'skip';
    if (isHandled) this.#backoff.recordSuccess();
    if (position !== undefined) position.isHandled = isHandled;
    resolve(outcome);
  }

  /**
   * Deliveries without an outcome are retried. The others keep theirs, because their work may be done. If there are too
   * many outcomes, none can be matched, so all deliveries are retried.
   */
  #resolveEach(members: readonly WaitingMember[], outcomes: readonly unknown[]): void {
    const deliveries = members.length;
    if (outcomes.length !== deliveries) {
      this.#options.logger.error('a batch handler returned a wrong number of outcomes', {
        handler: this.#options.name,
        deliveries,
        outcomes: outcomes.length,
      });
    }
    for (const outcome of outcomes) catchIfPromise(outcome);
    const returned = `it returned ${outcomes.length} outcomes for ${deliveries} deliveries`;
    const rule = 'return a single outcome or one per delivery';
    for (const [i, member] of members.entries()) {
      const { resolve } = member;
      const outcome = outcomes[i];
      if (outcomes.length > deliveries)
        resolve(this.#invalidResultOutcome(`${returned}, so they cannot be matched to messages; ${rule}`));
      else if (i >= outcomes.length) resolve(this.#invalidResultOutcome(`${returned} and none for this one; ${rule}`));
      else
        this.#resolve(member, isOutcome(outcome) ? outcome : this.#invalidResultOutcome(describeNonOutcome(outcome)));
    }
  }

  #invalidResultOutcome(problem: string): Outcome {
    const message = `handler ${JSON.stringify(this.#options.name)}: ${problem}`;
    return retry(new PulseworkError('HANDLER_RETURNED_NO_OUTCOME', message));
  }
}

/** One call of the batch handler. Frees its slot when it ends or is abandoned. */
class RunningBatch implements BatchRun {
  readonly size: number;
  readonly #freeSlot: () => void;
  #state: 'running' | 'abandoned' | 'ended' = 'running';

  constructor(size: number, freeSlot: () => void) {
    this.size = size;
    this.#freeSlot = freeSlot;
  }

  abandon(): boolean {
    if (this.#state === 'abandoned') return false;
    if (this.#state === 'running') {
      this.#state = 'abandoned';
      this.#freeSlot();
    }
    return true;
  }

  end(): void {
    const wasRunning = this.#state === 'running';
    this.#state = 'ended';
    if (wasRunning) this.#freeSlot();
  }
}

/** Asynchronous decoding and plugins can change the order in which consecutive messages join. */
function inKeyOrder(members: WaitingMember[]): WaitingMember[] {
  if (members.every(({ position }) => position === undefined)) return members;
  return members.sort((a, b) => (a.position?.index ?? 0) - (b.position?.index ?? 0));
}

function sharedOutcomeProblem(result: unknown): string | undefined {
  if (!isOutcome(result)) {
    return `a batch handler must return a single outcome or an array with one per delivery, got ${describeValue(result)}`;
  }
  if (result.kind !== 'success' || !Array.isArray(result.messages) || result.messages.length === 0) return undefined;
  return 'a single success(message) would publish the message once per delivery; return one outcome per delivery and add the message to one of them';
}

function describeNonOutcome(value: unknown): string {
  const hint = value instanceof Promise ? ' (await the list: Promise.all(...))' : '';
  return `each element that a batch handler returns must be an outcome such as success(), got ${describeValue(value)}${hint}`;
}
