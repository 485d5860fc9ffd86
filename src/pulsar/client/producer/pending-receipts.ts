// The publish promises of one entry's messages, which succeed or fail together. Tens of thousands can be pending, so
// each is only a `then` on one shared promise. That keeps garbage collection cheap.
import type { EntryPosition, MessageId } from '../../../core/message/message-id.js';

export interface StoredPosition {
  readonly ledgerId: number;
  readonly entryId: number;
  readonly partition: number;
  readonly topic: string;
  /** Set for a chunked message. The other fields then refer to its last chunk. */
  readonly firstChunk?: EntryPosition;
}

/** Returns the result for the message at a batch index. */
type ReceiptResolver = (index: number) => MessageId | Promise<MessageId>;

export class PendingReceipts {
  count = 0;
  /** The size counted against `maxPendingBytes`. */
  bytes = 0;
  /** When the oldest message was published, which starts the send timeout. */
  oldestPublishedAtMs: number;
  readonly #resolverPromise: Promise<ReceiptResolver>;
  #settleResolverPromise!: (outcome: ReceiptResolver | Promise<never>) => void;
  /** One callback serves all messages, because promise callbacks run in registration order. */
  readonly #resolveNextMessage: (outcome: ReceiptResolver) => MessageId | Promise<MessageId>;

  constructor(sinceMs: number) {
    this.oldestPublishedAtMs = sinceMs;
    this.#resolverPromise = new Promise((resolve) => (this.#settleResolverPromise = resolve));
    let index = 0;
    this.#resolveNextMessage = (outcome) => outcome(index++);
  }

  /** Adds a message in publish order and returns its receipt. @param sinceMs defaults to the entry's start time. */
  add(bytes: number, sinceMs: number | undefined): Promise<MessageId> {
    if (sinceMs !== undefined && this.count === 0) this.oldestPublishedAtMs = sinceMs;
    this.count += 1;
    this.bytes += bytes;
    return this.#resolverPromise.then(this.#resolveNextMessage);
  }

  resolveAll(place: StoredPosition): void {
    const { ledgerId, entryId, partition, topic } = place;
    const batchSize = this.count === 1 ? 0 : this.count;
    if (place.firstChunk !== undefined) {
      return this.#settleResolverPromise(() => ({ ...place, batchIndex: -1, batchSize: 0 }));
    }
    this.#settleResolverPromise((index) => {
      return { ledgerId, entryId, partition, batchIndex: batchSize === 0 ? -1 : index, batchSize, topic };
    });
  }

  /** Forwards the receipts of messages that were moved to other entries. */
  forwardTo(receipts: readonly Promise<MessageId>[]): void {
    this.#settleResolverPromise((index) => receipts[index] as Promise<MessageId>);
  }

  rejectAll(error: Error): void {
    this.#settleResolverPromise(Promise.reject(error));
  }
}
