// An entry holds one message or one producer batch. Only acknowledgements address individual messages. Keep
// entries small, because every field adds to the memory used by a backlog.
import type { ChunkOrigin } from '../../../core/message/chunk-origin.js';
import type { EncodedMessage } from '../../../core/message/message.js';
import { murmur3 } from '../../../core/message/key-hash.js';

/** The place of a message: an entry of the topic, and one message of a batch or -1. */
export interface MessagePosition {
  readonly position: number;
  readonly batchIndex: number;
}

export interface EntryId {
  readonly ledgerId: number;
  readonly entryId: number;
}

/** The producer metadata of an entry. */
export interface EntryOrigin {
  readonly producerName: string;
  readonly sequenceId: number;
  /** The key of the entry's transaction. @default none */
  readonly transaction?: string | undefined;
}

export type { ChunkOrigin } from '../../../core/message/chunk-origin.js';

export class Entry {
  readonly publishTimeMs: number;
  readonly producerName: string;
  readonly sequenceId: number;
  /** The total size of the payload, properties and keys. */
  readonly bytes: number;
  /** An array only for batches. An array for a single message would take a sixth of the entry's memory. */
  readonly #content: EncodedMessage | readonly EncodedMessage[];
  #keyHash = -1;

  /** @param content An array for a producer batch, even if it has only one message. */
  constructor(
    content: EncodedMessage | readonly EncodedMessage[],
    metadata: { readonly publishTimeMs: number; readonly bytes: number },
    origin: EntryOrigin,
  ) {
    this.#content = content;
    this.publishTimeMs = metadata.publishTimeMs;
    this.bytes = metadata.bytes;
    this.producerName = origin.producerName;
    this.sequenceId = origin.sequenceId;
  }

  /** Undefined unless the entry is a chunk. To save memory, only subclasses such as `ChunkEntry` store it. */
  get chunk(): ChunkOrigin | undefined {
    return undefined;
  }

  /** The key of the entry's transaction, if any, regardless of its outcome. See `TransactionEntry`. */
  get transaction(): string | undefined {
    return undefined;
  }

  /** The number of messages of a batch, 0 when the entry is not a batch. */
  get batchSize(): number {
    return isBatch(this.#content) ? this.#content.length : 0;
  }

  get messageCount(): number {
    return isBatch(this.#content) ? this.#content.length : 1;
  }

  get messages(): readonly EncodedMessage[] {
    return isBatch(this.#content) ? this.#content : [this.#content];
  }

  /** @param index below `messageCount`. */
  messageAt(index: number): EncodedMessage {
    const content = this.#content;
    const message = isBatch(content) ? content[index] : content;
    if (message === undefined) throw new RangeError(`the entry has no message at batch index ${index}`);
    return message;
  }

  /** The delivery time on Shared and Key_Shared in epoch milliseconds, or 0. Batches are never delayed. */
  get deliverAtMs(): number {
    return isBatch(this.#content) ? 0 : (this.#content.deliverAtMs ?? 0);
  }

  /**
   * The entry's Key_Shared hash. Uses the first message's ordering key, then its key, then the producer name and
   * sequence id. An empty key counts as present.
   */
  get keyHash(): number {
    if (this.#keyHash < 0) {
      const { orderingKey, key } = this.messageAt(0);
      this.#keyHash = murmur3(orderingKey ?? key ?? `${this.producerName}-${this.sequenceId}`);
    }
    return this.#keyHash;
  }
}

/** One chunk of a large message. Brokers deliver, count and acknowledge it like any other entry. */
export class ChunkEntry extends Entry {
  readonly #chunk: ChunkOrigin;

  constructor(
    part: EncodedMessage,
    metadata: { readonly publishTimeMs: number; readonly bytes: number },
    origin: EntryOrigin,
    { uuid, index, count, totalBytes }: ChunkOrigin,
  ) {
    super(part, metadata, origin);
    this.#chunk = { uuid, index, count, totalBytes };
  }

  override get chunk(): ChunkOrigin {
    return this.#chunk;
  }
}

/** An entry, possibly a chunk, published in a transaction. It is invisible to consumers until commit (T-07). */
export class TransactionEntry extends Entry {
  readonly #transaction: string;
  readonly #chunk: ChunkOrigin | undefined;

  constructor(
    content: EncodedMessage | readonly EncodedMessage[],
    metadata: { readonly publishTimeMs: number; readonly bytes: number },
    origin: EntryOrigin & { readonly transaction: string },
    chunk?: ChunkOrigin,
  ) {
    super(content, metadata, origin);
    this.#transaction = origin.transaction;
    this.#chunk = chunk && { ...chunk };
  }

  override get chunk(): ChunkOrigin | undefined {
    return this.#chunk;
  }

  override get transaction(): string {
    return this.#transaction;
  }
}

function isBatch(content: EncodedMessage | readonly EncodedMessage[]): content is readonly EncodedMessage[] {
  return Array.isArray(content);
}
