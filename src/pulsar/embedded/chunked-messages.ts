// Reassembles a topic's chunked messages and settles all of their entries together.
import { ENTRY_METADATA_PROPERTY } from '../../core/message/unreadable-properties.js';
import { DEFAULT_CHUNK_LIMITS, validateChunk } from '../shared/chunks/chunk.js';
import { ChunkJoiner, type AddChunkResult } from '../shared/chunks/chunk-joiner.js';
import { ChunkedMessageAckTracker, ChunkedMessage } from '../shared/chunks/chunked-message-ack-tracker.js';
import { UnreadableEntries } from '../shared/chunks/unreadable-entries.js';
import { markUnreadable } from '../shared/chunks/unreadable-message.js';
import type { ReceivedMessage } from '../../core/message/message.js';
import type { EntryPosition, MessageId } from '../../core/message/message-id.js';
import { partitionOf } from '../../core/message/topic-name.js';
import type { SeekTarget } from '../../core/client/topic-parts.js';
import type { Clock } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';
import type { ChunkOrigin } from '../broker/log/entry.js';

export interface ChunkedMessagesDependencies {
  /** Full name, with its partition. */
  readonly topic: string;
  readonly clock: Clock;
  readonly logger: Logger | undefined;
  /** Whether the broker may send more now. */
  readonly canReceive: () => boolean;
  /** Acknowledges obsolete entries. Both callbacks must defer their work, because the broker is dispatching. */
  readonly discard: (ids: readonly MessageId[]) => void;
  readonly redeliver: (ids: readonly MessageId[]) => void;
  /** Delivers an unreadable message; undefined if such messages stay at the broker. */
  readonly deliverUnreadable: ((message: ReceivedMessage) => void) | undefined;
  /** Requeues entries without raising redelivery counts. Defined only if keys can move between consumers. */
  readonly requeueAtBroker: ((ids: readonly MessageId[]) => void) | undefined;
}

const NO_BYTES = new Uint8Array(0);
const NO_MESSAGES: readonly ChunkedMessage[] = [];

export class ChunkedMessages {
  readonly acks = new ChunkedMessageAckTracker();
  readonly unreadableEntries: UnreadableEntries;
  readonly #deps: ChunkedMessagesDependencies;
  readonly #partition: number;
  readonly #chunkJoiner: ChunkJoiner;

  constructor(deps: ChunkedMessagesDependencies) {
    this.#deps = deps;
    const { topic, clock, logger, canReceive, discard, requeueAtBroker } = deps;
    this.#partition = partitionOf(topic);
    this.unreadableEntries = new UnreadableEntries(topic, logger);
    this.#chunkJoiner = new ChunkJoiner({
      limits: DEFAULT_CHUNK_LIMITS,
      acks: this.acks,
      clock,
      canReceive,
      unreadableEntries: this.unreadableEntries,
      deliver: deps.deliverUnreadable,
      returnToBroker: requeueAtBroker && ((entries) => requeueAtBroker(this.toMessageIds(entries))),
      discard: (entries) => discard(this.toMessageIds(entries)),
    });
  }

  /** Adds a chunk. @returns The reassembled message once all of its chunks have arrived. */
  addChunk(part: ReceivedMessage, of: ChunkOrigin): ReceivedMessage | undefined {
    const { id, producerName = '', publishTimeMs, payload } = part;
    this.unreadableEntries.onEntryReceived(id);
    const bytes = payload?.length ?? 0;
    const entry = { producerName, publishTimeMs, bytes, uncompressedBytes: 0 };
    const chunk = validateChunk(of, entry, DEFAULT_CHUNK_LIMITS.maxMessageBytes);
    if (typeof chunk === 'string') {
      if (this.#deps.deliverUnreadable !== undefined) return markChunkUnreadable(part, of, chunk);
      this.unreadableEntries.leaveUnacknowledged(id, chunk);
      return undefined;
    }
    const { ledgerId, entryId, partition } = id;
    const position = { ledgerId, entryId, partition };
    const action = this.#chunkJoiner.add(
      position,
      chunk,
      payload ?? NO_BYTES,
      markChunkUnreadable(part, of, 'internal error: the entry has no chunk metadata'),
    );
    if (action.kind === 'joined') return this.#toAssembledMessage(part, chunk.key, action);
    if (action.kind === 'discard') this.#deps.discard([id]);
    if (action.kind === 'redeliver') this.#deps.redeliver(this.toMessageIds(action.entries));
    return undefined;
  }

  /** Returns the chunked messages among `ids`. Their acks count as in flight once `expandToChunkIds` is called. */
  findChunkedMessages(ids: readonly MessageId[]): readonly ChunkedMessage[] {
    if (!ids.some((id) => this.acks.get(id) !== undefined)) return NO_MESSAGES;
    return ids.map((id) => this.acks.get(id)).filter((message) => message !== undefined);
  }

  /** Returns the entry ids to acknowledge, expanding chunked messages. */
  expandToChunkIds(ids: readonly MessageId[]): readonly MessageId[] {
    return ids.flatMap((id) => {
      const message = this.acks.get(id);
      return message === undefined ? [id] : message.entriesToAcknowledge().map((entry) => this.#toMessageId(entry));
    });
  }

  /** Converts entry positions to message ids on this topic. */
  toMessageIds(entries: readonly EntryPosition[]): readonly MessageId[] {
    return entries.map((entry) => this.#toMessageId(entry));
  }

  /** Call when the broker confirms the acks of these messages. */
  onAcksConfirmed(messages: readonly ChunkedMessage[]): void {
    for (const message of messages) this.acks.onAckConfirmed(message);
  }

  /** Marks the messages as returned to the broker. @returns Their entry ids. */
  releaseForRedelivery(ids: readonly MessageId[]): readonly MessageId[] {
    if (this.findChunkedMessages(ids).length === 0) return ids;
    return this.acks.releaseForRedelivery(ids).map((entry) => this.#toMessageId(entry));
  }

  /** A seek to a chunked message targets its first chunk. */
  resolveSeekTarget(to: SeekTarget): SeekTarget {
    if (typeof to !== 'object' || to instanceof Date) return to;
    const first = to.firstChunk ?? this.acks.get(to)?.first;
    return first === undefined ? to : this.#toMessageId(first);
  }

  /** Discards incomplete messages. All of their chunks will be redelivered, possibly to another consumer. */
  discardIncompleteChunks(): void {
    this.#chunkJoiner.reset();
    this.unreadableEntries.onRewind();
  }

  #toAssembledMessage(
    part: ReceivedMessage,
    key: string,
    { message: joined, requestedRedeliveryCount }: Extract<AddChunkResult, { kind: 'joined' }>,
  ): ReceivedMessage {
    const { first, last, entries, payload } = joined;
    this.acks.onMessageAssembled(new ChunkedMessage({ key, first, last }, entries));
    return {
      ...part,
      id: { ...this.#toMessageId(last), firstChunk: first },
      payload: part.payload === null ? null : new Uint8Array(payload.buffer, payload.byteOffset, payload.length),
      redeliveryCount: Math.max(0, part.redeliveryCount - requestedRedeliveryCount),
    };
  }

  #toMessageId({ ledgerId, entryId }: EntryPosition): MessageId {
    return {
      ledgerId,
      entryId,
      partition: this.#partition,
      batchIndex: -1,
      batchSize: 0,
      topic: this.#deps.topic,
    };
  }
}

/** Describes the chunk with the field names of Pulsar's metadata, as the wire transport does. */
function markChunkUnreadable(part: ReceivedMessage, chunk: ChunkOrigin, reason: string): ReceivedMessage {
  const { uuid, index: chunkId, count: numChunksFromMsg, totalBytes: totalChunkMsgSize } = chunk;
  const json = JSON.stringify({ producerName: part.producerName, uuid, chunkId, numChunksFromMsg, totalChunkMsgSize });
  return markUnreadable(part, reason, { [ENTRY_METADATA_PROPERTY]: json });
}
