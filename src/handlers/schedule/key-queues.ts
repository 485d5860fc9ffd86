// One queue per key or partition under `ordering`. Later messages wait until its head is settled.
import { effectiveOrderingKey, orderingKeyAsString } from '../../core/message/message-key.js';
import type { Ordering } from '../../core/message/subscription-spec.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import { compareMessageIds } from '../../core/message/message-id.js';
import type { NamedQueue } from './full-buffer.js';

/** A queue counts as full until it drops below this fraction, to avoid pausing and resuming for each message. */
const QUEUE_LOW_WATERMARK_RATIO = 0.9;

export class KeyQueues {
  readonly #ordering: Exclude<Ordering, 'none'>;
  readonly #maxQueueLength: number;
  /** The waiting records of each key queue, excluding its head. */
  readonly #waitingRecordsByKey = new Map<string, DeliveryRecord[]>();
  readonly #keysWithFullQueue: Set<string> = new Set();
  readonly #keysWithHalfFullQueue: Set<string> = new Set();
  readonly #maxLengthBehindDelayedHead: number;
  /** Queues whose head has had to wait. Pausing for them would stop all other keys for as long as the head fails. */
  readonly #keysWithDelayedHead: Set<string> = new Set();
  #waitingCount = 0;
  #waitingBytes = 0;

  /**
   * @param maxWaiting messages behind a head at which its key queue is full.
   * @param maxDelayed the same limit behind a delayed head.
   */
  constructor(ordering: Exclude<Ordering, 'none'>, maxWaiting: number, maxDelayed: number = maxWaiting) {
    this.#maxLengthBehindDelayedHead = maxDelayed;
    this.#ordering = ordering;
    this.#maxQueueLength = maxWaiting;
  }

  /** Queues with messages waiting behind their head. */
  get waitingKeyCount(): number {
    let waitingKeyCount = 0;
    for (const { length } of this.#waitingRecordsByKey.values()) if (length > 0) waitingKeyCount++;
    return waitingKeyCount;
  }

  /** The number of keys with a message in this worker. */
  get activeKeyCount(): number {
    return this.#waitingRecordsByKey.size;
  }

  /** Whether a key queue is a partition; else it is a key. */
  get isOrderedByPartition(): boolean {
    return this.#ordering === 'partition';
  }

  /** The key of a full key queue, if any. */
  get keyWithFullQueue(): string | undefined {
    if (this.#keysWithFullQueue.size === 0) return undefined;
    const [key = ''] = this.#keysWithFullQueue;
    return this.#nameOf(key);
  }

  *nonEmptyQueues(): Iterable<NamedQueue> {
    for (const [key, waiting] of this.#waitingRecordsByKey) if (waiting.length > 0) yield [this.#nameOf(key), waiting];
  }

  get hasHalfFullQueue(): boolean {
    return this.#keysWithHalfFullQueue.size > 0;
  }

  countQueuedBehind(head: DeliveryRecord): number {
    const key = this.keyOf(head);
    return key === undefined ? 0 : (this.#waitingRecordsByKey.get(key)?.length ?? 0);
  }

  /** Number of records behind a head. */
  get waitingCount(): number {
    return this.#waitingCount;
  }

  /** Payload bytes of everything that waits behind a head. */
  get waitingBytes(): number {
    return this.#waitingBytes;
  }

  /** True when the record may run now: it owns its key queue, or needs none. Otherwise it waits in the key queue. */
  enqueue(record: DeliveryRecord): boolean {
    const key = this.keyOf(record);
    if (key === undefined) return true;
    const waiting = this.#waitingRecordsByKey.get(key);
    if (waiting === undefined) {
      this.#waitingRecordsByKey.set(key, []);
      return true;
    }
    waiting.push(record);
    this.#updateWaitingCounters(record, 1);
    this.#updateFullKeySets(key, waiting.length);
    return false;
  }

  /** Call when the head of a key queue starts to wait for a retry, a delay or an operator. */
  markHeadDelayed(head: DeliveryRecord): void {
    const key = this.keyOf(head);
    if (key === undefined) return;
    this.#keysWithDelayedHead.add(key);
    this.#updateFullKeySets(key, this.countQueuedBehind(head));
  }

  /** Whether the record has had to wait for a retry, a delay or an operator, or is queued behind such a record. */
  hasDelayedHead(record: DeliveryRecord): boolean {
    const key = this.#keysWithDelayedHead.size > 0 ? this.keyOf(record) : undefined;
    return key !== undefined && this.#keysWithDelayedHead.has(key);
  }

  /** Removes the settled head and returns the new head, if any. */
  removeHead(record: DeliveryRecord): DeliveryRecord | undefined {
    const key = this.keyOf(record);
    const waiting = key === undefined ? undefined : this.#waitingRecordsByKey.get(key);
    if (key === undefined || waiting === undefined) return undefined;
    const next = waiting.shift();
    if (this.#keysWithDelayedHead.size > 0) this.#keysWithDelayedHead.delete(key);
    this.#updateFullKeySets(key, waiting.length);
    if (next === undefined) this.#waitingRecordsByKey.delete(key);
    else this.#updateWaitingCounters(next, -1);
    return next;
  }

  /** Removes the first record behind the head of `key` if it matches. */
  takeNext(key: string, matches: (record: DeliveryRecord) => boolean): DeliveryRecord | undefined {
    const waiting = this.#waitingRecordsByKey.get(key) ?? [];
    const [next] = waiting;
    if (next === undefined || !matches(next)) return undefined;
    waiting.shift();
    this.#updateWaitingCounters(next, -1);
    this.#updateFullKeySets(key, waiting.length);
    return next;
  }

  /** Undoes `takeNext`. */
  requeueAtFront(record: DeliveryRecord): void {
    const key = this.keyOf(record) ?? '';
    const waiting = this.#waitingRecordsByKey.get(key) ?? [];
    // After a disconnect, copies of earlier messages may have arrived in the meantime.
    const { id } = record.message;
    const isEarlier = ({ message }: DeliveryRecord): boolean =>
      message.id.topic === id.topic && compareMessageIds(message.id, id) < 0;
    waiting.splice(waiting.findLastIndex(isEarlier) + 1, 0, record);
    this.#updateWaitingCounters(record, 1);
    this.#updateFullKeySets(key, waiting.length);
  }

  /** Removes the records behind `head` that have the same topic. */
  takeQueuedBehind(head: DeliveryRecord): readonly DeliveryRecord[] {
    const { topic } = head.message.id;
    const key = this.keyOf(head);
    return key === undefined ? [] : this.#takeWaiting(key, ({ message }) => message.id.topic === topic);
  }

  removeWaiting(matches: (record: DeliveryRecord) => boolean): readonly DeliveryRecord[] {
    return [...this.#waitingRecordsByKey.keys()].flatMap((key) => this.#takeWaiting(key, matches));
  }

  #nameOf(key: string): string {
    return this.isOrderedByPartition ? key : orderingKeyAsString(key);
  }

  #takeWaiting(key: string, matches: (record: DeliveryRecord) => boolean): readonly DeliveryRecord[] {
    const waiting = this.#waitingRecordsByKey.get(key) ?? [];
    const taken = waiting.filter(matches);
    if (taken.length === 0) return taken;
    const remaining = waiting.filter((record) => !matches(record));
    this.#updateFullKeySets(key, remaining.length);
    this.#waitingRecordsByKey.set(key, remaining);
    for (const record of taken) this.#updateWaitingCounters(record, -1);
    return taken;
  }

  #updateFullKeySets(key: string, length: number): void {
    const max =
      this.#keysWithDelayedHead.size > 0 && this.#keysWithDelayedHead.has(key)
        ? this.#maxLengthBehindDelayedHead
        : this.#maxQueueLength;
    if (length >= max) this.#keysWithFullQueue.add(key);
    else if (length < max * QUEUE_LOW_WATERMARK_RATIO) this.#keysWithFullQueue.delete(key);
    if (length >= this.#maxQueueLength / 2) this.#keysWithHalfFullQueue.add(key);
    else this.#keysWithHalfFullQueue.delete(key);
  }

  #updateWaitingCounters(record: DeliveryRecord, change: 1 | -1): void {
    this.#waitingCount += change;
    this.#waitingBytes += change * record.payloadBytes;
  }

  /** The name of its key queue. A message without a key has no order to keep. */
  keyOf({ message }: DeliveryRecord): string | undefined {
    if (this.#ordering === 'partition') return message.id.topic;
    return effectiveOrderingKey(message);
  }
}
