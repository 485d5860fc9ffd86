// Reassembles chunked messages within memory and time limits, because a crashed producer can leave one incomplete
// forever. An abandoned message is either delivered as unreadable, or logged and left at the broker.
import { evictOldest } from '../../../core/base/bounded.js';
import { Alarm } from '../../../core/base/async/timers.js';
import type { ReceivedMessage } from '../../../core/message/message.js';
import type { EntryPosition } from '../../../core/message/message-id.js';
import type { Clock } from '../../../ports/clock.js';
import type { Chunk, ChunkLimits } from './chunk.js';
import { findUnfinishedMessage } from './chunk-attribution.js';
import { ChunkedMessage, type ChunkedMessageAckTracker } from './chunked-message-ack-tracker.js';
import { comparePositions, samePosition } from '../../../core/client/entry-order.js';
import { IncompleteMessage, type JoinedChunks } from './incomplete-message.js';
import { STALLED_CHUNK_WAIT_MS, StalledChunks } from './stalled-chunks.js';
import type { UnreadableEntries } from './unreadable-entries.js';

/** Delivering a message as unreadable is final, so it waits this many expiry periods: its producer may be reconnecting. */
const MAX_EXPIRIES_BEFORE_UNREADABLE = 5;
/** For the same reason, up to this many incomplete messages are kept while they fit the memory limit. */
const MAX_INCOMPLETE_MESSAGES = 1_000;
/** How many times an abandoned message is requested again after its last chunk arrives. */
const MAX_REDELIVERY_REQUESTS = 3;
/** How many abandoned messages to remember. Only their entry ids are kept. */
const MAX_ABANDONED_MESSAGES = 1_000;

export type AddChunkResult =
  | { readonly kind: 'buffered' }
  /** `requestedRedeliveryCount` counts redeliveries that the joiner requested, which are not handler failures. */
  | {
      readonly kind: 'joined';
      readonly message: JoinedChunks;
      readonly requestedRedeliveryCount: number;
    }
  /** A duplicate chunk of an acknowledged message. */
  | { readonly kind: 'discard' }
  | { readonly kind: 'redeliver'; readonly entries: readonly EntryPosition[] };

export interface ChunkJoinerDependencies {
  readonly limits: ChunkLimits;
  readonly acks: ChunkedMessageAckTracker;
  readonly clock: Clock;
  /** Whether the broker is allowed to deliver. Messages do not expire while it is not. */
  readonly canReceive: () => boolean;
  readonly unreadableEntries: UnreadableEntries;
  /** Delivers the chunks of an abandoned message as one unreadable message. Without it they stay at the broker. */
  readonly deliver: ((message: ReceivedMessage) => void) | undefined;
  /**
   * Returns entries to the broker on Key_Shared, without counting a failure. A key moves to a new consumer only after
   * the old one releases its entries, so holding these chunks may block the missing ones.
   */
  readonly returnToBroker?: ((entries: readonly EntryPosition[]) => void) | undefined;
  /** Subscribes again, on a broker that can withhold chunks. See `StalledChunks`. */
  readonly resubscribe?: (() => void) | undefined;
  /** Called with redundant entries that can be acknowledged. */
  readonly discard: (entries: readonly EntryPosition[]) => void;
}

interface AbandonedMessage {
  entries: readonly EntryPosition[];
  redeliveryRequestCount: number;
  /** See `IncompleteMessage.lacksOnlyEnd`. */
  lacksOnlyEnd: boolean;
}

export class ChunkJoiner {
  readonly #deps: ChunkJoinerDependencies;
  /** Keyed by `Chunk.key`, least recently updated first. */
  readonly #incompleteMessages = new Map<string, IncompleteMessage>();
  readonly #abandonedMessages = new Map<string, AbandonedMessage>();
  /** How often each incomplete message has expired, oldest first. Only with `deliver`. */
  readonly #expiryCountByMessageKey = new Map<string, number>();
  readonly #stalledChunks = new StalledChunks();
  readonly #expiryAlarm: Alarm;

  constructor(deps: ChunkJoinerDependencies) {
    this.#deps = deps;
    this.#expiryAlarm = new Alarm(deps.clock, () => this.#expireIncompleteMessages());
  }

  /**
   * @param payload a view, copied if it is kept.
   * @param fields the entry's id, key and properties.
   */
  add(entry: EntryPosition, received: Chunk, payload: Uint8Array, fields: ReceivedMessage): AddChunkResult {
    const chunk = this.#attribute(entry, received);
    const known = this.#incompleteMessages.get(chunk.key);
    const orphanAction = known === undefined && chunk.index > 0 ? this.#handleOrphanChunk(entry, chunk) : undefined;
    if (orphanAction !== undefined) return orphanAction;
    const nowMs = this.#deps.clock.elapsedMs();
    const message = known ?? new IncompleteMessage(chunk, fields, nowMs);
    const fits = message.add(entry, chunk, payload);
    message.lastChunkAtMs = nowMs;
    this.#incompleteMessages.delete(chunk.key);
    if (!fits || message.isTruncated) {
      const reason = `its chunks add up to ${fits ? 'less' : 'more'} than the ${chunk.totalBytes} bytes that the producer declared`;
      this.#reportUnreadable(chunk.key, message, reason);
      return { kind: 'buffered' };
    }
    const joined = message.assemble();
    if (joined !== undefined) return this.#completeMessage(chunk.key, joined);
    this.#incompleteMessages.set(chunk.key, message);
    for (const [key, oldest] of this.#incompleteMessages) {
      if (this.#isWithinBufferLimits()) break;
      this.#abandonIncomplete(key, oldest, `and more than ${this.#deps.limits.maxIncomplete} messages are incomplete`);
    }
    this.#armExpiryTimer();
    return { kind: 'buffered' };
  }

  /** Call when the broker will redeliver everything, to this or another consumer. */
  reset(): void {
    this.#expiryAlarm.cancel();
    this.#incompleteMessages.clear();
    this.#expiryCountByMessageKey.clear();
    for (const [key, { redeliveryRequestCount }] of this.#abandonedMessages) {
      if (redeliveryRequestCount === 0) this.#abandonedMessages.delete(key);
      else this.#abandonedMessages.set(key, { entries: [], redeliveryRequestCount, lacksOnlyEnd: false });
    }
  }

  /** The entries of all messages whose first chunks have arrived, but not their end. */
  unfinishedEntries(): readonly EntryPosition[] {
    return [...this.#incompleteMessages.values(), ...this.#abandonedMessages.values()]
      .filter(({ lacksOnlyEnd }) => lacksOnlyEnd)
      .reduce<readonly EntryPosition[]>((all, { entries }) => unionOfPositions(all, entries), []);
  }

  /** Discards `unfinishedEntries`. Call only if the missing chunks were never stored, so that no publish succeeded. */
  discardUnfinished(): void {
    const entries = this.unfinishedEntries();
    for (const messages of [this.#incompleteMessages, this.#abandonedMessages]) {
      for (const [key, { lacksOnlyEnd }] of messages) if (lacksOnlyEnd) messages.delete(key);
    }
    this.#deps.unreadableEntries.onEntriesAssembled(entries);
    this.#deps.discard(entries);
  }

  /** Returns the chunk with the key under which its message is tracked. */
  #attribute(entry: EntryPosition, chunk: Chunk): Chunk {
    const incomplete = this.#incompleteMessages;
    const abandoned = this.#abandonedMessages;
    if (incomplete.has(chunk.key) || abandoned.has(chunk.key) || this.#deps.acks.isResent(chunk.key, entry)) {
      return chunk;
    }
    const key = findUnfinishedMessage([...incomplete, ...abandoned], entry, chunk);
    if (key === undefined) return chunk;
    if (chunk.index > 0) return { ...chunk, key };
    // The new attempt takes over the entries of the old one, so that they are settled with it.
    changeKey(incomplete, key, chunk.key);
    changeKey(abandoned, key, chunk.key);
    return chunk;
  }

  /** Handles a chunk other than the first when its message is not buffered. */
  #handleOrphanChunk(entry: EntryPosition, chunk: Chunk): AddChunkResult | undefined {
    const abandoned = this.#abandonedMessages.get(chunk.key);
    if (abandoned !== undefined && abandoned.entries.length > 0) return this.#addToAbandoned(abandoned, entry, chunk);
    const when = this.#deps.acks.addDuplicateChunks(chunk.key, [entry]);
    return when === undefined ? undefined : { kind: when === 'now' ? 'discard' : 'buffered' };
  }

  /** Once the last chunk arrives, the broker has them all, so a redelivery can complete the message. */
  #addToAbandoned(abandoned: AbandonedMessage, entry: EntryPosition, chunk: Chunk): AddChunkResult {
    abandoned.entries = unionOfPositions(abandoned.entries, [entry]);
    if (chunk.index === chunk.count - 1) abandoned.lacksOnlyEnd = false;
    if (chunk.index < chunk.count - 1 || abandoned.redeliveryRequestCount >= MAX_REDELIVERY_REQUESTS) {
      return { kind: 'buffered' };
    }
    abandoned.redeliveryRequestCount += 1;
    return { kind: 'redeliver', entries: abandoned.entries };
  }

  #completeMessage(key: string, joined: JoinedChunks): AddChunkResult {
    const { entries = [], redeliveryRequestCount = 0 } = this.#abandonedMessages.get(key) ?? {};
    this.#abandonedMessages.delete(key);
    const before = entries.filter((entry) => comparePositions(entry, joined.last) < 0);
    const all = unionOfPositions(joined.entries, before);
    this.#expiryCountByMessageKey.delete(key);
    this.#stalledChunks.complete(key);
    this.#deps.unreadableEntries.onEntriesAssembled(all);
    return {
      kind: 'joined',
      message: { ...joined, entries: all },
      requestedRedeliveryCount: redeliveryRequestCount,
    };
  }

  #isWithinBufferLimits(): boolean {
    const { limits, deliver } = this.#deps;
    const { size } = this.#incompleteMessages;
    if (size <= limits.maxIncomplete) return true;
    if (deliver === undefined || size > MAX_INCOMPLETE_MESSAGES) return false;
    const bytes = [...this.#incompleteMessages.values()].reduce((sum, message) => sum + message.bufferedBytes, 0);
    return bytes <= limits.maxIncomplete * limits.maxMessageBytes;
  }

  #armExpiryTimer(): void {
    const { limits, clock, resubscribe } = this.#deps;
    const [oldest] = this.#incompleteMessages.values();
    if (this.#expiryAlarm.isSet || oldest === undefined) return;
    const untilExpiryMs = oldest.lastChunkAtMs + limits.expireMs - clock.elapsedMs();
    const delayMs = resubscribe === undefined ? untilExpiryMs : Math.min(untilExpiryMs, STALLED_CHUNK_WAIT_MS);
    this.#expiryAlarm.set(delayMs);
  }

  #expireIncompleteMessages(): void {
    const { limits, clock, canReceive } = this.#deps;
    const nowMs = clock.elapsedMs();
    const isReceiving = canReceive();
    if (!isReceiving) for (const message of this.#incompleteMessages.values()) message.lastChunkAtMs = nowMs;
    this.#resubscribeIfStalled(nowMs);
    for (const [key, message] of this.#incompleteMessages) {
      if (message.lastChunkAtMs + limits.expireMs > nowMs) continue;
      if (this.#deps.deliver === undefined) {
        this.#abandonIncomplete(key, message, `and no more followed within ${limits.expireMs} ms`);
        this.#redeliverAbandoned(key);
      } else {
        this.#extendExpiry(key, message);
      }
    }
    this.#armExpiryTimer();
  }

  #resubscribeIfStalled(nowMs: number): void {
    const { limits, deliver, resubscribe, unreadableEntries } = this.#deps;
    if (resubscribe === undefined) return;
    let stalled: IncompleteMessage | undefined;
    for (const [key, message] of this.#incompleteMessages) {
      const idleMs = nowMs - message.lastChunkAtMs;
      if (!this.#stalledChunks.shouldResubscribe(key, message, idleMs, deliver && limits.expireMs)) continue;
      if (this.#discardIfDuplicate(key, message)) this.#incompleteMessages.delete(key);
      else stalled ??= message;
    }
    if (stalled === undefined) return;
    const reason = `${stalled.progressDescription}; subscribing again to request the others`;
    unreadableEntries.warnIncomplete(stalled.firstReceivedPosition, reason);
    resubscribe();
  }

  #extendExpiry(key: string, message: IncompleteMessage): void {
    const { limits, clock, unreadableEntries, returnToBroker } = this.#deps;
    const expiries = (this.#expiryCountByMessageKey.get(key) ?? 0) + 1;
    const reason = `and no more followed within ${expiries * limits.expireMs} ms`;
    if (expiries >= MAX_EXPIRIES_BEFORE_UNREADABLE) return this.#abandonIncomplete(key, message, reason);
    this.#incompleteMessages.delete(key);
    if (this.#discardIfDuplicate(key, message)) return;
    this.#expiryCountByMessageKey.set(key, expiries);
    evictOldest(this.#expiryCountByMessageKey, MAX_INCOMPLETE_MESSAGES);
    if (expiries === 1) {
      unreadableEntries.warnIncomplete(message.firstReceivedPosition, `${message.progressDescription}, ${reason}`);
    }
    if (returnToBroker !== undefined) return returnToBroker(message.entries);
    message.lastChunkAtMs = clock.elapsedMs();
    this.#incompleteMessages.set(key, message);
  }

  /** A producer that was cut off may resend the start of a message that arrived whole. @returns whether this is one. */
  #discardIfDuplicate(key: string, { entries }: IncompleteMessage): boolean {
    const when = this.#deps.acks.addDuplicateChunks(key, entries);
    if (when === 'now') this.#deps.discard(entries);
    return when !== undefined;
  }

  #reportUnreadable(key: string, message: IncompleteMessage, reason: string): void {
    const { deliver, unreadableEntries, acks } = this.#deps;
    const { firstReceivedPosition, entries } = message;
    if (deliver === undefined) return unreadableEntries.leaveUnacknowledged(firstReceivedPosition, reason);
    this.#expiryCountByMessageKey.delete(key);
    // Under its real key, chunks that arrive later would be discarded as repeats.
    const ownKey = `${key} ${firstReceivedPosition.ledgerId}:${firstReceivedPosition.entryId}`;
    acks.onMessageAssembled(
      new ChunkedMessage({ key: ownKey, first: firstReceivedPosition, last: firstReceivedPosition }, entries),
    );
    deliver(message.toUnreadableMessage(reason));
  }

  #redeliverAbandoned(key: string): void {
    const abandoned = this.#abandonedMessages.get(key);
    const { returnToBroker } = this.#deps;
    if (returnToBroker === undefined || abandoned === undefined) return;
    const { entries } = abandoned;
    abandoned.entries = [];
    returnToBroker(entries);
  }

  #abandonIncomplete(key: string, message: IncompleteMessage, reason: string): void {
    this.#incompleteMessages.delete(key);
    if (this.#discardIfDuplicate(key, message)) return;
    const { entries, progressDescription } = message;
    this.#reportUnreadable(key, message, `${progressDescription}, ${reason}`);
    if (this.#deps.deliver !== undefined) return;
    const earlier = this.#abandonedMessages.get(key);
    this.#abandonedMessages.delete(key);
    this.#abandonedMessages.set(key, {
      entries: unionOfPositions(earlier?.entries ?? [], entries),
      redeliveryRequestCount: earlier?.redeliveryRequestCount ?? 0,
      lacksOnlyEnd: message.lacksOnlyEnd && (earlier?.lacksOnlyEnd ?? true),
    });
    evictOldest(this.#abandonedMessages, MAX_ABANDONED_MESSAGES);
  }
}

function changeKey<T>(map: Map<string, T>, from: string, to: string): void {
  const value = map.get(from);
  map.delete(from);
  if (value !== undefined) map.set(to, value);
}

function unionOfPositions(some: readonly EntryPosition[], more: readonly EntryPosition[]): readonly EntryPosition[] {
  return [...some, ...more.filter((entry) => !some.some((known) => samePosition(known, entry)))];
}
