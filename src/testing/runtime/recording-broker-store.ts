// Records every message that an embedded broker stores, so tests can read even acknowledged messages without creating a
// subscription.
import type { BrokerStore, EntryAddress } from '../../pulsar/broker/log/broker-store.js';
import type { ChunkOrigin, Entry } from '../../pulsar/broker/log/entry.js';
import type { EncodedMessage } from '../../core/message/message.js';
import type { MessageId } from '../../core/message/message-id.js';
import { withoutPartition } from '../../core/message/topic-name.js';

export interface RecordedMessage extends Pick<EncodedMessage, 'payload' | 'key' | 'schema' | 'properties'> {
  /** The order in which the broker stored the message, across all topics. */
  readonly storageOrder: number;
}

export class RecordingBrokerStore implements BrokerStore {
  /** Messages in storage order, by full topic name. Partitions are merged. */
  readonly #messagesByTopic = new Map<string, RecordedMessage[]>();
  /** By partition, ledger and entry. */
  readonly #entriesByAddress = new Map<string, Entry>();
  /** Reassembled chunked messages, by the id of their last chunk. */
  readonly #reassembledByLastChunk = new Map<string, EncodedMessage>();
  /** The chunks stored so far, by producer and message. */
  readonly #pendingChunksByMessage = new Map<string, Entry[]>();
  #storedCount = 0;
  #ackCount = 0;

  /** A counter that increases with each publish and acknowledgement. */
  get publishAndAckCount(): number {
    return this.#storedCount + this.#ackCount;
  }

  append(address: EntryAddress, entry: Entry): undefined {
    this.#entriesByAddress.set(entryAddressKey(address), entry);
    if (entry.chunk === undefined) this.#recordEntry(address.topic, entry);
    else this.#recordChunk(address, entry, entry.chunk);
  }

  /** Records a non-persistent entry. These all share one id, so they can be listed but not looked up. */
  passed(topic: string, entry: Entry): void {
    this.#recordEntry(topic, entry);
  }

  acknowledge(): undefined {
    this.#ackCount++;
  }

  /** Returns undefined if nothing was ever published to the topic. @param topic The full name, without a partition. */
  messagesOf(topic: string): readonly RecordedMessage[] | undefined {
    return this.#messagesByTopic.get(topic);
  }

  /** Returns the message as published, or undefined for an unknown id. @param id Must contain the full topic name. */
  findMessage(id: MessageId): EncodedMessage | undefined {
    return (
      this.#reassembledByLastChunk.get(entryAddressKey(id)) ??
      this.#entriesByAddress.get(entryAddressKey(id))?.messageAt(Math.max(0, id.batchIndex))
    );
  }

  /** @param partition The full topic name, including any partition suffix. */
  #recordEntry(partition: string, entry: Entry): void {
    for (let index = 0; index < entry.messageCount; index++) this.#recordMessage(partition, entry.messageAt(index));
  }

  /** Records chunks as the single message that consumers receive. */
  #recordChunk(address: EntryAddress, entry: Entry, chunk: ChunkOrigin): void {
    this.#storedCount++;
    const whole = this.#reassemble(entry, chunk);
    if (whole === undefined) return;
    this.#reassembledByLastChunk.set(entryAddressKey(address), whole);
    this.#recordMessage(address.topic, whole);
  }

  #recordMessage(partition: string, { payload, key, schema, properties }: EncodedMessage): void {
    const topic = withoutPartition(partition);
    const messages = this.#messagesByTopic.getOrInsertComputed(topic, () => []);
    messages.push({ payload, key, schema, properties, storageOrder: this.#storedCount++ });
  }

  /** @returns The reassembled message, if this is the last chunk and all earlier chunks were stored in order. */
  #reassemble(entry: Entry, { uuid, index, count, totalBytes }: ChunkOrigin): EncodedMessage | undefined {
    const key = JSON.stringify([entry.producerName, uuid]);
    const before = index === 0 ? [] : (this.#pendingChunksByMessage.get(key) ?? []);
    const chunks = before.length === index ? [...before, entry] : before;
    this.#pendingChunksByMessage.set(key, chunks);
    if (chunks.length < count) return undefined;
    this.#pendingChunksByMessage.delete(key);
    const pieces = chunks.map((chunk) => chunk.messageAt(0).payload ?? new Uint8Array(0));
    return { ...messageMetadataOf(entry.messageAt(0)), payload: new Uint8Array(Buffer.concat(pieces, totalBytes)) };
  }
}

function messageMetadataOf({ schema, key, orderingKey, properties, eventTimeMs, deliverAtMs }: EncodedMessage) {
  return { schema, key, orderingKey, properties, eventTimeMs, deliverAtMs };
}

function entryAddressKey({ topic, ledgerId, entryId }: EntryAddress): string {
  return `${topic} ${ledgerId}:${entryId}`;
}
