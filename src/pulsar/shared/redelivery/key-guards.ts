// The client side of PIP-493. Until a failed message is acknowledged, later messages of its key are returned to the
// broker, which resends them in order without raising their redelivery count.
import { EntryMap } from '../../../core/client/entry-map.js';
import { comparePositions } from '../../../core/client/entry-order.js';
import type { ReceivedMessage } from '../../../core/message/message.js';
import type { EntryPosition, MessageId } from '../../../core/message/message-id.js';
import { effectiveOrderingKey } from '../../../core/message/message-key.js';
import { seconds } from '../../../core/base/options.js';
import type { Clock } from '../../../ports/clock.js';
import { WHOLE_ENTRY, hasIndex, indexSetOf, withIndex, withoutIndex, type BatchIndexSet } from './batch-index-set.js';

/** How long a guard outlasts the retry delay. Another consumer may handle the retry unnoticed. */
const GUARD_TTL_AFTER_RETRY_MS = seconds(60);

/** @advanced */
export type KeyedMessage = Pick<ReceivedMessage, 'id' | 'key' | 'orderingKey'>;

/** An entry with messages that failed here and are not known to be acknowledged. */
interface NackedEntry {
  readonly position: EntryPosition;
  readonly guard: KeyGuard;
  unackedBatchIndexes: BatchIndexSet;
}

interface KeyGuard {
  readonly topic: string;
  readonly key: string;
  /** Sorted by position. May be empty while some returned messages are still outstanding. */
  readonly nackedEntries: NackedEntry[];
  /** Messages returned under this guard and not yet redelivered. */
  readonly awaitedRedeliveries: EntryMap<BatchIndexSet>;
  /** Epoch milliseconds. */
  expiresMs: number;
}

/**
 * Tracks a subscription's keys that have a failed, unacknowledged message. Report every nack to it, and
 * consult it before each delivery.
 * @advanced
 */
export class KeyGuards {
  readonly #clock: Clock;
  /** By topic, then by key. */
  readonly #guardsByTopic = new Map<string, Map<string, KeyGuard>>();
  readonly #nackedEntries = new EntryMap<NackedEntry>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Number of guarded keys. An expired guard counts until the next message of its key arrives. */
  get size(): number {
    let size = 0;
    for (const guards of this.#guardsByTopic.values()) size += guards.size;
    return size;
  }

  /**
   * Guards the key of a message that will be retried after `delayMs`. With `Infinity`, the guard never expires.
   * @returns false for a keyless or chunked message, which is not guarded.
   */
  add(message: KeyedMessage, delayMs: number): boolean {
    const { id } = message;
    const key = orderKeyUnlessChunked(message);
    if (key === undefined) return false;
    const guard = this.#getOrCreateGuard(id.topic, key);
    guard.expiresMs = Math.max(guard.expiresMs, this.#clock.now() + delayMs + GUARD_TTL_AFTER_RETRY_MS);
    const known = this.#nackedEntries.get(id);
    if (known === undefined) this.#addNackedEntry(guard, id);
    else known.unackedBatchIndexes = withIndex(known.unackedBatchIndexes, id.batchIndex);
    return true;
  }

  /**
   * Whether the message must be returned because an earlier one of its key failed. Earlier messages, the failed
   * entry and its retry are let through.
   */
  turnsBack(message: KeyedMessage): boolean {
    return this.mustReturn(message);
  }

  /** Published as `turnsBack`. @internal */
  mustReturn(message: KeyedMessage): boolean {
    if (this.#guardsByTopic.size === 0) return false;
    const { id } = message;
    const key = effectiveOrderingKey(message);
    const guard = key === undefined ? undefined : this.#guardsByTopic.get(id.topic)?.get(key);
    if (guard === undefined) return false;
    const returned = guard.awaitedRedeliveries.get(id);
    if (returned !== undefined && hasIndex(returned, id.batchIndex)) {
      this.#onAwaitedRedelivery(guard, id);
      return false;
    }
    const earliest = guard.nackedEntries[0]?.position ?? earliestOf(guard.awaitedRedeliveries);
    if (earliest === undefined || !isLater(id, earliest)) return false;
    if (guard.expiresMs <= this.#clock.now()) {
      this.#removeGuard(guard);
      return false;
    }
    trackAwaitedRedelivery(guard, id);
    return true;
  }

  /** Records a returned message. Later messages of its key must wait for its redelivery. */
  wentBack(message: KeyedMessage): void {
    this.onReturned(message);
  }

  /** Published as `wentBack`. @internal */
  onReturned(message: KeyedMessage): void {
    const key = effectiveOrderingKey(message);
    const guard = key === undefined ? undefined : this.#guardsByTopic.get(message.id.topic)?.get(key);
    if (guard !== undefined) trackAwaitedRedelivery(guard, message.id);
  }

  /** An id with a batch index acknowledges that message alone. */
  acknowledged(id: MessageId): void {
    const nacked = this.#nackedEntries.get(id);
    if (nacked === undefined) return;
    const remaining = id.batchIndex < 0 ? undefined : withoutIndex(nacked.unackedBatchIndexes, id.batchIndex);
    if (remaining === undefined) this.#removeNackedEntry(nacked);
    else nacked.unackedBatchIndexes = remaining;
  }

  /** Records a redelivered entry. Messages missing from it have been acknowledged. */
  cameAgain(entry: EntryPosition, unacknowledged: readonly number[]): void {
    this.onRedelivered(entry, unacknowledged);
  }

  /** Published as `cameAgain`. @internal */
  onRedelivered(entry: EntryPosition, unacknowledged: readonly number[]): void {
    const nacked = this.#nackedEntries.get(entry);
    if (nacked === undefined || nacked.unackedBatchIndexes === WHOLE_ENTRY) return;
    const remaining = unacknowledged.filter((index) => hasIndex(nacked.unackedBatchIndexes, index));
    if (remaining.length === 0) this.#removeNackedEntry(nacked);
    else {
      nacked.unackedBatchIndexes = remaining.reduce<BatchIndexSet>(
        (scope, index) => withIndex(scope, index),
        remaining[0] ?? WHOLE_ENTRY,
      );
    }
  }

  /** Drops the topic's guards, because the broker resends everything in order. */
  connectionLost(topic: string): void {
    for (const guard of this.#guardsByTopic.get(topic)?.values() ?? []) this.#removeGuard(guard);
  }

  clear(): void {
    this.#guardsByTopic.clear();
    this.#nackedEntries.clear();
  }

  #getOrCreateGuard(topic: string, key: string): KeyGuard {
    const guards = this.#guardsByTopic.get(topic) ?? new Map<string, KeyGuard>();
    this.#guardsByTopic.set(topic, guards);
    const known = guards.get(key);
    if (known !== undefined) return known;
    const created: KeyGuard = {
      topic,
      key,
      nackedEntries: [],
      awaitedRedeliveries: new EntryMap<BatchIndexSet>(),
      expiresMs: 0,
    };
    guards.set(key, created);
    return created;
  }

  #addNackedEntry(guard: KeyGuard, { ledgerId, entryId, partition, batchIndex }: MessageId): void {
    const nacked: NackedEntry = {
      position: { ledgerId, entryId, partition },
      guard,
      unackedBatchIndexes: indexSetOf(batchIndex),
    };
    const later = guard.nackedEntries.findIndex(({ position }) => isLater(position, nacked.position));
    guard.nackedEntries.splice(later < 0 ? guard.nackedEntries.length : later, 0, nacked);
    // Messages returned before this failure may already be in transit, so their arrival proves nothing.
    for (const [at] of guard.awaitedRedeliveries.entries()) {
      if (isLater(at, nacked.position)) guard.awaitedRedeliveries.delete(at);
    }
    this.#nackedEntries.set(nacked.position, nacked);
  }

  #removeNackedEntry(nacked: NackedEntry): void {
    const { guard } = nacked;
    this.#nackedEntries.delete(nacked.position);
    guard.nackedEntries.splice(guard.nackedEntries.indexOf(nacked), 1);
    // Keep the guard while returned messages are outstanding, or queued later messages would overtake them.
    if (guard.nackedEntries.length === 0 && guard.awaitedRedeliveries.size === 0) this.#removeGuard(guard);
  }

  /**
   * The broker resent a returned message, so earlier failures no longer block the key. Other returned messages are
   * still in transit and must not be overtaken.
   */
  #onAwaitedRedelivery(guard: KeyGuard, entry: EntryPosition): void {
    const before = guard.nackedEntries.filter(({ position }) => isLater(entry, position));
    for (const { position } of before) this.#nackedEntries.delete(position);
    guard.nackedEntries.splice(0, before.length);
    for (const [at] of guard.awaitedRedeliveries.entries()) {
      if (!isLater(at, entry)) guard.awaitedRedeliveries.delete(at);
    }
    if (guard.nackedEntries.length === 0 && guard.awaitedRedeliveries.size === 0) this.#removeGuard(guard);
  }

  #removeGuard({ topic, key, nackedEntries }: KeyGuard): void {
    for (const { position } of nackedEntries) this.#nackedEntries.delete(position);
    const guards = this.#guardsByTopic.get(topic);
    guards?.delete(key);
    if (guards?.size === 0) this.#guardsByTopic.delete(topic);
  }
}

function trackAwaitedRedelivery({ awaitedRedeliveries }: KeyGuard, id: MessageId): void {
  const known = awaitedRedeliveries.get(id);
  awaitedRedeliveries.set(id, known === undefined ? indexSetOf(id.batchIndex) : withIndex(known, id.batchIndex));
}

function earliestOf(entries: EntryMap<BatchIndexSet>): EntryPosition | undefined {
  const [first, ...others] = entries.entries().map(([at]) => at);
  return first && others.reduce((least, at) => (isLater(least, at) ? at : least), first);
}

/** The key to guard if the message fails. Undefined for a keyless or chunked message. */
export function orderKeyUnlessChunked(message: KeyedMessage): string | undefined {
  return message.id.firstChunk === undefined ? effectiveOrderingKey(message) : undefined;
}

/** Compares by entry, because the messages of an entry are delivered together. */
function isLater(a: EntryPosition, b: EntryPosition): boolean {
  return comparePositions(a, b) > 0;
}
