// Shares a remote read between callers. A slow or unreachable server delays a caller only briefly.
import { endsWithin } from '../../core/base/waits.js';
import { toError } from '../../core/base/errors.js';
import { seconds } from '../../core/base/options.js';
import type { Clock } from '../../ports/clock.js';

const WAIT_MS = 500;
const OVERDUE_MS = seconds(10);

/** Has neither field while a first answer is outstanding. */
export interface ReadResult<T> {
  readonly value?: T;
  readonly error?: string;
}

export class CachedRead<T> {
  readonly #clock: Clock;
  readonly #read: () => Promise<T>;
  readonly #maxAgeMs: (value: T | undefined) => number;
  #result: ReadResult<T> = {};
  #expiresMs = -Infinity;
  #pending: { readonly startedMs: number; readonly waited: Promise<unknown> } | undefined;

  constructor(clock: Clock, read: () => Promise<T>, maxAgeMs: (value: T | undefined) => number) {
    this.#clock = clock;
    this.#read = read;
    this.#maxAgeMs = maxAgeMs;
  }

  /** Never rejects. Returns the previous result while a read is slow, and an error once it is overdue. */
  async get(): Promise<ReadResult<T>> {
    const nowMs = this.#clock.elapsedMs();
    if (this.#pending === undefined && nowMs >= this.#expiresMs) {
      if (nowMs - this.#expiresMs > OVERDUE_MS) this.#result = {};
      this.#pending = { startedMs: nowMs, waited: endsWithin(this.#clock, this.#refresh(), WAIT_MS) };
    }
    await this.#pending?.waited;
    const isOverdue = this.#pending !== undefined && nowMs - this.#pending.startedMs >= OVERDUE_MS;
    return isOverdue ? { error: this.#result.error ?? `no answer within ${OVERDUE_MS / 1_000} s` } : this.#result;
  }

  async #refresh(): Promise<void> {
    this.#result = await this.#read().then(
      (value) => ({ value }),
      (error: unknown) => ({ error: toError(error).message }),
    );
    this.#expiresMs = this.#clock.elapsedMs() + this.#maxAgeMs(this.#result.value);
    this.#pending = undefined;
  }
}
