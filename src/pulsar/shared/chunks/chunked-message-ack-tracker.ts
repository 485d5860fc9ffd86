// Tracks the entries of reassembled messages, because acknowledgement and redelivery must list every chunk. They are
// kept until the broker confirms, so that a lost acknowledgement can be repeated unchanged.
import { evictOldest } from '../../../core/base/bounded.js';
import { EntryMap } from '../../../core/client/entry-map.js';
import { comparePositions, samePosition } from '../../../core/client/entry-order.js';
import type { EntryPosition, MessageId } from '../../../core/message/message-id.js';

/** Limits the remembered messages that are acknowledged or belong to earlier registrations. */
const MAX_TRACKED_MESSAGES = 1_000;

/** A message reassembled from several entries. */
export class ChunkedMessage {
  readonly key: string;
  /** All its entries, including duplicates that the producer resent after a disconnect. */
  readonly entries: EntryPosition[];
  readonly first: EntryPosition;
  readonly last: EntryPosition;
  /** Whether the acknowledgement has been sent. It does not cover entries that arrive later. */
  isAckSent = false;
  /** The broker sent it to this consumer's closed predecessor, and therefore ignores a redelivery request for it. */
  isHeldByClosedConsumer = false;

  constructor(parts: Pick<ChunkedMessage, 'key' | 'first' | 'last'>, entries: readonly EntryPosition[]) {
    this.key = parts.key;
    this.first = parts.first;
    this.last = parts.last;
    this.entries = [...entries];
  }

  entriesToAcknowledge(): readonly EntryPosition[] {
    this.isAckSent = true;
    return this.entries;
  }
}

export class ChunkedMessageAckTracker {
  /** Keyed by the last chunk's position, which is the message id. */
  readonly #messageByLastChunk = new EntryMap<ChunkedMessage>();
  /** By key, the oldest first. */
  readonly #messageByKey = new Map<string, ChunkedMessage>();
  /** The last chunks of acknowledged messages, the oldest first. */
  readonly #ackedEndByKey = new Map<string, EntryPosition>();

  onMessageAssembled(message: ChunkedMessage): void {
    this.#messageByLastChunk.set(message.last, message);
    this.#messageByKey.delete(message.key);
    this.#messageByKey.set(message.key, message);
  }

  /** Undefined for an unchunked message. For one received elsewhere, only the first and last entries are known. */
  get(id: MessageId): ChunkedMessage | undefined {
    const known = this.#messageByLastChunk.size === 0 ? undefined : this.#messageByLastChunk.get(id);
    if (known !== undefined || id.firstChunk === undefined) return known;
    return new ChunkedMessage({ key: '', first: id.firstChunk, last: id }, [id.firstChunk, id]);
  }

  /** Whether `entry` is stored behind a complete message with this key. A redelivered chunk of that message is not. */
  isResent(key: string, entry: EntryPosition): boolean {
    const end = this.#messageByKey.get(key)?.last ?? this.#ackedEndByKey.get(key);
    return end !== undefined && comparePositions(entry, end) > 0;
  }

  /**
   * Handles chunks that a producer resent for an already complete message.
   * @returns 'now' if they can be acknowledged immediately, 'with-message' if they will be acknowledged with the message, or
   * undefined if the message is unknown or the broker is redelivering it.
   */
  addDuplicateChunks(key: string, entries: readonly EntryPosition[]): 'with-message' | 'now' | undefined {
    if (this.#ackedEndByKey.has(key)) return 'now';
    const message = this.#messageByKey.get(key);
    if (message === undefined) return undefined;
    if (message.isAckSent) return 'now';
    const added = entries.filter((entry) => !message.entries.some((known) => samePosition(known, entry)));
    if (added.length === 0 && !entries.some((entry) => this.isResent(key, entry))) return undefined;
    message.entries.push(...added);
    return 'with-message';
  }

  /** Call when the broker has confirmed the acknowledgement. */
  onAckConfirmed(message: ChunkedMessage): void {
    this.#forget(message);
    this.#ackedEndByKey.delete(message.key);
    this.#ackedEndByKey.set(message.key, message.last);
    evictOldest(this.#ackedEndByKey, MAX_TRACKED_MESSAGES);
  }

  /** Everything up to `id` is acknowledged. */
  onCumulativeAck(id: EntryPosition): void {
    for (const message of this.#messageByLastChunk.values()) {
      if (comparePositions(message.last, id) <= 0) this.onAckConfirmed(message);
    }
  }

  /** Call when messages are returned to the broker. @returns their distinct entries. */
  releaseForRedelivery(ids: readonly MessageId[]): readonly EntryPosition[] {
    const entries = new Map<string, EntryPosition>();
    for (const id of ids) {
      const chunked = this.get(id);
      if (chunked !== undefined) this.#forget(chunked);
      for (const entry of chunked?.entries ?? [id]) entries.set(`${entry.ledgerId}:${entry.entryId}`, entry);
    }
    return [...entries.values()];
  }

  /** Call on each new registration. Keeps recent messages, because running handlers may still acknowledge them. */
  onSubscribed(): void {
    for (const message of this.#messageByLastChunk.values()) {
      if (this.#messageByKey.get(message.key) !== message) this.#messageByLastChunk.delete(message.last);
    }
    evictOldest(this.#messageByKey, MAX_TRACKED_MESSAGES, (key) =>
      this.#forget(this.#messageByKey.get(key) as ChunkedMessage),
    );
  }

  #forget(message: ChunkedMessage): void {
    if (this.#messageByLastChunk.get(message.last) === message) this.#messageByLastChunk.delete(message.last);
    if (this.#messageByKey.get(message.key) === message) this.#messageByKey.delete(message.key);
  }
}
