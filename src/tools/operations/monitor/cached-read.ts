// Shares a remote read between callers. A slow or unreachable server delays a caller only briefly.
import { endsWithin } from '../../../core/base/async/waits.js';
import { toError } from '../../../core/base/errors.js';
import { seconds } from '../../../core/base/options.js';
import type { Clock } from '../../../ports/clock.js';

const MAX_CALLER_WAIT_MS = 500;
const READ_TIMEOUT_MS = seconds(10);
const NO_ANSWER = `no answer within ${READ_TIMEOUT_MS / 1_000} s`;

/** Has neither field while a first answer is outstanding. */
export interface ReadResult<T> {
  readonly value?: T;
  readonly error?: string;
}

/** Never rejects. For a caller that asks once, and can wait for the answer. */
export async function readOnce<T>(clock: Clock, reading: Promise<T>): Promise<ReadResult<T>> {
  const result = resultOf(reading);
  return (await endsWithin(clock, result, READ_TIMEOUT_MS)) ? result : { error: NO_ANSWER };
}

function resultOf<T>(reading: Promise<T>): Promise<ReadResult<T>> {
  return reading.then(
    (value) => ({ value }),
    (error: unknown) => ({ error: toError(error).message }),
  );
}

export class CachedRead<T> {
  readonly #clock: Clock;
  readonly #read: () => Promise<T>;
  readonly #getMaxAgeMs: (value: T | undefined) => number;
  #result: ReadResult<T> = {};
  #expiresMs = -Infinity;
  #pendingRead: { readonly startedMs: number; readonly waited: Promise<unknown> } | undefined;

  constructor(clock: Clock, read: () => Promise<T>, getMaxAgeMs: (value: T | undefined) => number) {
    this.#clock = clock;
    this.#read = read;
    this.#getMaxAgeMs = getMaxAgeMs;
  }

  /** Never rejects. Returns the previous result while a read is slow, and an error once it is overdue. */
  async get(): Promise<ReadResult<T>> {
    const nowMs = this.#clock.elapsedMs();
    if (this.#pendingRead === undefined && nowMs >= this.#expiresMs) {
      if (nowMs - this.#expiresMs > READ_TIMEOUT_MS) this.#result = {};
      this.#pendingRead = { startedMs: nowMs, waited: endsWithin(this.#clock, this.#refresh(), MAX_CALLER_WAIT_MS) };
    }
    await this.#pendingRead?.waited;
    const isOverdue = this.#pendingRead !== undefined && nowMs - this.#pendingRead.startedMs >= READ_TIMEOUT_MS;
    return isOverdue ? { error: this.#result.error ?? NO_ANSWER } : this.#result;
  }

  /** Makes the next call read again. */
  expire(): void {
    this.#expiresMs = Math.min(this.#expiresMs, this.#clock.elapsedMs());
  }

  async #refresh(): Promise<void> {
    this.#result = await resultOf(this.#read());
    this.#expiresMs = this.#clock.elapsedMs() + this.#getMaxAgeMs(this.#result.value);
    this.#pendingRead = undefined;
  }
}
