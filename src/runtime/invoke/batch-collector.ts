// Groups concurrent deliveries into calls of a batch handler. To the HandlerInvoker it looks like an ordinary handler. Each
// delivery gets its own outcome and is settled separately. A batch that throws is halved until the failing deliveries are alone.
import type { BatchHandlerFunction, BatchLimits } from '../../core/handler/batch-handler.js';
import type { Delivery } from '../../core/handler/delivery.js';
import { PulseworkError, containRejection, describeValue } from '../../core/base/errors.js';
import { isOutcome, retry, type Outcome } from '../../core/outcome/outcome.js';
import type { Clock, Timer } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';
import type { BusySlots } from './busy-slots.js';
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
  readonly around: (deliveries: readonly Delivery[], run: () => Promise<unknown>) => Promise<unknown>;
  /** Whether one message may have caused the error, so that the batch should be split. @default never */
  readonly splitsOn?: (error: unknown) => boolean;
  /** Called for each delivery of a batch that is split. */
  readonly onSplit?: (delivery: Delivery) => void;
  readonly busySlots?: BusySlots | undefined;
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
}

interface WaitingMember extends BatchMember {
  readonly joinedMs: number;
  /** It has waited for `maxWaitMs`. */
  due: boolean;
  readonly resolve: (outcome: Outcome) => void;
  readonly reject: (error: unknown) => void;
}

/** The parts of one batch, which run one after the other. */
type Parts = readonly (readonly WaitingMember[])[];

export class BatchCollector {
  readonly #options: BatchCollectorOptions;
  /** Oldest first. */
  readonly #waiting: WaitingMember[] = [];
  /** The remaining parts of batches that threw. They run before new batches. */
  readonly #splits: Parts[] = [];
  #waitingBytes = 0;
  #running = 0;
  #flushing = false;
  #timer: Timer | undefined;

  constructor(options: BatchCollectorOptions) {
    this.#options = options;
  }

  /** Resolves with the delivery's outcome. Rejects if the batch handler throws or does not start. */
  join(member: BatchMember): Promise<Outcome> {
    const { run } = member;
    if (run.interruption !== undefined) return Promise.reject(run.interruption);
    return new Promise((resolve, reject) => {
      run.collect();
      this.#waiting.push({ ...member, joinedMs: this.#options.clock.now(), due: false, resolve, reject });
      this.#waitingBytes += member.payloadBytes;
      this.#startDue();
    });
  }

  /** Stops waiting for full batches, now and for later deliveries. */
  flush(): void {
    this.#flushing = true;
    this.#startDue();
  }

  /** Rejects every delivery that has not started. */
  interrupt(reason: Error): void {
    this.#waitingBytes = 0;
    for (const { reject } of [...this.#splits.splice(0).flat(2), ...this.#waiting.splice(0)]) reject(reason);
  }

  close(): void {
    this.#timer?.cancel();
    this.#waiting.length = 0;
    this.#splits.length = 0;
  }

  #startDue(): void {
    while (this.#running < this.#options.concurrency && (this.#splits.length > 0 || this.#isDue()))
      void this.#start(this.#splits.shift() ?? [this.#take()]);
    this.#setTimer();
  }

  #isDue(): boolean {
    const [first] = this.#waiting;
    if (first === undefined) return false;
    const { maxMessages, maxBytes } = this.#options.limits;
    const full = this.#waiting.length >= (first.maxMessages ?? maxMessages) || this.#waitingBytes >= maxBytes;
    return full || first.due || this.#flushing;
  }

  /** Removes the oldest deliveries that fit. An oversized message forms its own batch. */
  #take(): readonly WaitingMember[] {
    const { maxBytes } = this.#options.limits;
    let limit = this.#options.limits.maxMessages;
    let count = 0;
    let bytes = 0;
    for (const { payloadBytes, maxMessages = Infinity } of this.#waiting) {
      limit = Math.min(limit, maxMessages);
      if (count >= limit || (count > 0 && bytes + payloadBytes > maxBytes)) break;
      count++;
      bytes += payloadBytes;
    }
    this.#waitingBytes -= bytes;
    return this.#waiting.splice(0, count);
  }

  /** One timer tracks the oldest delivery, which may have changed by the time it fires. */
  #setTimer(): void {
    const [first] = this.#waiting;
    if (first === undefined || first.due || this.#timer !== undefined) return;
    const { clock, limits } = this.#options;
    const waitMs = Math.max(0, first.joinedMs + limits.maxWaitMs - clock.now());
    this.#timer = clock.setTimer(waitMs, () => {
      this.#timer = undefined;
      this.#markDue();
      this.#startDue();
    });
  }

  #markDue(): void {
    const { clock, limits } = this.#options;
    const dueIfJoinedMs = clock.now() - limits.maxWaitMs;
    for (const member of this.#waiting) {
      if (member.joinedMs > dueIfJoinedMs) return;
      member.due = true;
    }
  }

  async #start([taken = [], ...rest]: Parts): Promise<void> {
    // A plugin can end a run early by returning an outcome without awaiting the handler.
    const collecting = taken.filter(({ run }) => run.collecting);
    const members = collecting.filter((member) => this.#mayStart(member));
    if (members.length === 0) return rest.length === 0 ? undefined : this.#start(rest);
    this.#running++;
    this.#options.busySlots?.started();
    const batch = new RunningBatch(members.length, () => {
      this.#running--;
      this.#options.busySlots?.ended();
      this.#continueWith(rest.splice(0));
    });
    for (const { run } of members) run.begin(batch);
    try {
      this.#resolveAll(members, await this.#handle(members));
    } catch (error) {
      rest.unshift(...this.#splitOrReject(members, error));
    }
    batch.end();
    // The batch was abandoned for one member before it threw, so its slot is already free.
    if (rest.length > 0) this.#continueWith(rest);
  }

  #continueWith(parts: Parts): void {
    if (parts.length > 0) this.#splits.unshift(parts);
    this.#startDue();
  }

  /** The halves run within the same attempt. An interrupted run cannot continue, because its signal has aborted. */
  #splitOrReject(members: readonly WaitingMember[], error: unknown): Parts {
    const { splitsOn, onSplit } = this.#options;
    const mayContinue = ({ run }: WaitingMember): boolean => run.hasStarted && run.interruption === undefined;
    const splits = members.length > 1 && members.some(mayContinue) && splitsOn?.(error) === true;
    for (const member of members) if (!splits || !mayContinue(member)) member.reject(error);
    if (!splits) return [];
    const remaining = members.filter(mayContinue);
    for (const { delivery, run } of remaining) {
      onSplit?.(delivery);
      run.collect();
    }
    const middle = Math.ceil(remaining.length / 2);
    return [remaining.slice(0, middle), remaining.slice(middle)];
  }

  /** A pause, disconnect or interruption may have occurred since the delivery joined. */
  #mayStart({ delivery, run, reject }: WaitingMember): boolean {
    if (run.interruption === undefined && this.#options.mayStart(delivery)) return true;
    reject(run.interruption ?? run.postpone());
    return false;
  }

  /** Async, so that a throw is a rejection and never comes before the batch has started. */
  async #handle(members: readonly WaitingMember[]): Promise<unknown> {
    const deliveries = members.map(({ delivery }) => delivery);
    return this.#options.around(deliveries, async () =>
      this.#options.handle(deliveries.map((delivery) => delivery as never)),
    );
  }

  #resolveAll(members: readonly WaitingMember[], result: unknown): void {
    if (Array.isArray(result)) return this.#resolveEach(members, result);
    const problem = sharedOutcomeProblem(result);
    for (const { resolve } of members) resolve(problem === undefined ? (result as Outcome) : this.#failed(problem));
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
    for (const outcome of outcomes) containRejection(outcome);
    const returned = `it returned ${outcomes.length} outcomes for ${deliveries} deliveries`;
    const rule = 'return a single outcome or one per delivery';
    for (const [i, { resolve }] of members.entries()) {
      const outcome = outcomes[i];
      if (outcomes.length > deliveries)
        resolve(this.#failed(`${returned}, so they cannot be matched to messages; ${rule}`));
      else if (i >= outcomes.length) resolve(this.#failed(`${returned} and none for this one; ${rule}`));
      else resolve(isOutcome(outcome) ? outcome : this.#failed(notAnOutcome(outcome)));
    }
  }

  #failed(problem: string): Outcome {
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

function sharedOutcomeProblem(result: unknown): string | undefined {
  if (!isOutcome(result)) {
    return `a batch handler must return a single outcome or an array with one per delivery, got ${describeValue(result)}`;
  }
  if (result.kind !== 'success' || !Array.isArray(result.messages) || result.messages.length === 0) return undefined;
  return 'a single success(message) would publish the message once per delivery; return one outcome per delivery and add the message to one of them';
}

function notAnOutcome(value: unknown): string {
  const hint = value instanceof Promise ? ' (await the list: Promise.all(...))' : '';
  return `each element that a batch handler returns must be an outcome such as success(), got ${describeValue(value)}${hint}`;
}
