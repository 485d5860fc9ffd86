// The deliveries that wait for a batch, in the order in which they were scheduled. A batch is a prefix of this queue.
import { Alarm } from '../../core/base/async/timers.js';
import type { BatchLimits } from '../../core/handler/batch-handler.js';
import type { Clock } from '../../ports/clock.js';
import type { DeliveryRecord } from '../state/delivery-record.js';

type Queued = Pick<DeliveryRecord, 'payloadBytes' | 'maxBatchSize'>;

export class BatchQueue<R extends Queued = DeliveryRecord> {
  readonly #limits: BatchLimits;
  readonly #clock: Clock;
  readonly #maxWaitAlarm: Alarm;
  #waiting: { readonly record: R; dueMs: number; isDue: boolean }[] = [];
  #waitingBytes = 0;
  #isFlushing = false;

  /** @param wake called when a partial batch has waited for `maxWaitMs`. */
  constructor(limits: BatchLimits, clock: Clock, wake: () => void) {
    this.#limits = limits;
    this.#clock = clock;
    this.#maxWaitAlarm = new Alarm(clock, () => {
      const nowMs = clock.elapsedMs();
      for (const entry of this.#waiting) entry.isDue ||= entry.dueMs <= nowMs;
      this.#ensureAlarm();
      wake();
    });
  }

  get size(): number {
    return this.#waiting.length;
  }

  add(record: R): void {
    this.#waiting.push({ record, dueMs: this.#clock.elapsedMs() + this.#limits.maxWaitMs, isDue: false });
    this.#waitingBytes += record.payloadBytes;
    this.#ensureAlarm();
  }

  /** Ends the wait of all queued deliveries if one of them matches. */
  endWaitIfAny(matches: (record: R) => boolean): void {
    if (this.#waiting.some(({ record }) => matches(record))) for (const entry of this.#waiting) entry.isDue = true;
  }

  /** Lets a partial batch wait for `waitMs` from now, if it would be due sooner. */
  extendWait(waitMs: number): void {
    const dueMs = this.#clock.elapsedMs() + waitMs;
    for (const entry of this.#waiting) {
      if (entry.dueMs > dueMs) break;
      entry.dueMs = dueMs;
      entry.isDue = false;
    }
    this.#ensureAlarm();
  }

  /** Stops waiting for full batches, now and for later deliveries. */
  flush(): void {
    this.#isFlushing = true;
  }

  /** Removes the oldest deliveries that fit, if their batch is full or due. An oversized message forms its own batch. */
  takePrefix(): readonly R[] | undefined {
    const { maxMessages, maxBytes } = this.#limits;
    const [first] = this.#waiting;
    if (first === undefined) return undefined;
    const isFull = this.size >= (first.record.maxBatchSize ?? maxMessages) || this.#waitingBytes >= maxBytes;
    if (!isFull && !first.isDue && !this.#isFlushing) return undefined;
    const batch: R[] = [];
    let limit = maxMessages;
    let bytes = 0;
    for (const { record } of this.#waiting) {
      limit = Math.min(limit, record.maxBatchSize ?? Infinity);
      if (batch.length >= limit || (batch.length > 0 && bytes + record.payloadBytes > maxBytes)) break;
      batch.push(record);
      bytes += record.payloadBytes;
    }
    this.#waiting.splice(0, batch.length);
    this.#waitingBytes -= bytes;
    this.#ensureAlarm();
    return batch;
  }

  remove(matches: (record: R) => boolean): readonly R[] {
    const removed = this.#waiting.map(({ record }) => record).filter(matches);
    this.#waiting = this.#waiting.filter(({ record }) => !matches(record));
    for (const { payloadBytes } of removed) this.#waitingBytes -= payloadBytes;
    this.#ensureAlarm();
    return removed;
  }

  close(): void {
    this.#maxWaitAlarm.close();
    this.#waiting = [];
  }

  /** One timer tracks the oldest delivery, which may have changed by the time it fires. */
  #ensureAlarm(): void {
    const [first] = this.#waiting;
    if (first === undefined) this.#maxWaitAlarm.cancel();
    else if (!first.isDue && !this.#maxWaitAlarm.isSet) this.#maxWaitAlarm.set(first.dueMs - this.#clock.elapsedMs());
  }
}
