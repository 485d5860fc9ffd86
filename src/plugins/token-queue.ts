// Queues the runs of `rateLimit` until a token is available. A run may reserve its token before it takes it.
import { PulseworkError, toError } from '../core/base/errors.js';
import { Alarm } from '../core/base/async/timers.js';
import { TokenBucket, type TokenRate } from '../core/base/async/token-bucket.js';
import type { Clock, Timer } from '../ports/clock.js';

/** A run that waits for a slow database must not hold up the other runs for longer. */
const RESERVATION_MS = 1_000;

interface Run {
  readonly signal: AbortSignal;
}

interface Waiter {
  /** Takes or reserves the free token, and ends the wait. */
  readonly grant: () => void;
  readonly reject: (reason: unknown) => void;
}

export class TokenQueue {
  readonly #bucket: TokenBucket;
  readonly #clock: Clock;
  /** A Set preserves arrival order and allows removal from the middle. */
  readonly #waiters = new Set<Waiter>();
  /** Runs whose reservation expired. They hold a database connection, so they go first. */
  readonly #lateWaiters = new Set<Waiter>();
  readonly #expiryByReservedRun = new Map<Run, Timer>();
  readonly #lateRuns = new WeakSet<Run>();
  readonly #nextTokenAlarm: Alarm;

  constructor(rate: TokenRate, clock: Clock) {
    this.#bucket = new TokenBucket(rate, clock.now());
    this.#clock = clock;
    this.#nextTokenAlarm = new Alarm(clock, () => this.#releaseWaiting());
  }

  /** Takes the run's reserved token, or a free one if no earlier run is waiting. */
  tryTake(run: Run): boolean {
    if (!this.#expiryByReservedRun.has(run) && !this.#canSkipQueue()) return false;
    this.#bucket.take(this.#clock.now());
    this.cancelReservation(run);
    return true;
  }

  /** Waits for a token. If the run's signal aborts, rejects with its reason. */
  take(run: Run): Promise<void> {
    return this.#wait(run, () => this.#bucket.take(this.#clock.now()));
  }

  tryReserve(run: Run): boolean {
    if (!this.#canSkipQueue()) return false;
    this.#addReservation(run);
    return true;
  }

  /** Like `take`, but leaves the token in the bucket for the run's `tryTake`. */
  reserve(run: Run): Promise<void> {
    return this.#wait(run, () => this.#addReservation(run));
  }

  cancelReservation(run: Run): void {
    this.#expiryByReservedRun.get(run)?.cancel();
    if (this.#expiryByReservedRun.delete(run)) this.#releaseWaiting();
  }

  close(): void {
    this.#nextTokenAlarm.cancel();
    for (const expiry of this.#expiryByReservedRun.values()) expiry.cancel();
    const reason = new PulseworkError('ALREADY_CLOSED', 'the rateLimit plugin shut down while delaying a message');
    for (const { reject } of [...this.#lateWaiters, ...this.#waiters]) reject(reason);
  }

  get #hasWaiters(): boolean {
    return this.#waiters.size + this.#lateWaiters.size > 0;
  }

  #canSkipQueue(): boolean {
    return !this.#hasWaiters && this.#hasFreeToken();
  }

  #hasFreeToken(): boolean {
    return this.#bucket.availableTokens(this.#clock.now()) > this.#expiryByReservedRun.size;
  }

  #addReservation(run: Run): void {
    const expire = (): void => {
      this.#lateRuns.add(run);
      this.cancelReservation(run);
    };
    this.#expiryByReservedRun.set(run, this.#clock.setTimer(RESERVATION_MS, expire));
  }

  #wait(run: Run, useToken: () => void): Promise<void> {
    const { signal } = run;
    const waiters = this.#lateRuns.has(run) ? this.#lateWaiters : this.#waiters;
    return new Promise((resolve, reject) => {
      const abort = (): void => waiting.reject(signal.reason);
      const leave = (): void => {
        waiters.delete(waiting);
        signal.removeEventListener('abort', abort);
      };
      const waiting: Waiter = {
        grant: () => {
          leave();
          useToken();
          resolve();
        },
        reject: (reason) => {
          leave();
          reject(toError(reason));
        },
      };
      if (signal.aborted) return abort();
      signal.addEventListener('abort', abort);
      waiters.add(waiting);
      if (!this.#nextTokenAlarm.isSet) this.#scheduleNextToken();
    });
  }

  #releaseWaiting(): void {
    for (const waiters of [this.#lateWaiters, this.#waiters]) {
      for (const { grant } of waiters) {
        if (!this.#hasFreeToken()) return this.#scheduleNextToken();
        grant();
      }
    }
    this.#nextTokenAlarm.cancel();
  }

  #scheduleNextToken(): void {
    this.#nextTokenAlarm.set(this.#bucket.msUntilNextToken(this.#clock.now(), this.#expiryByReservedRun.size));
  }
}
