// The messages of one entry, encoded as they are added. This avoids a second copy, and later changes to the caller's
// buffers have no effect.
import type { EncodedMessage } from '../../../core/message/message.js';
import type { MessageId } from '../../../core/message/message-id.js';
import { messageFieldsOf } from '../protocol/message-fields.js';
import { defensiveCopy, sizeOf, type PendingMessage } from './pending-message.js';
import { PendingReceipts } from './pending-receipts.js';
import { BatchWriter, decodeBatch } from '../protocol/batch.js';
import type { OpenTransaction } from '../../shared/transactions/open-transaction.js';

/** Placeholder for an empty batch. */
const PLACEHOLDER_MESSAGE: EncodedMessage = { payload: null, properties: {} };

export class OutgoingBatch {
  readonly receipts: PendingReceipts;
  /** Sequence ids increase within a batch. */
  lowestSequenceId = -1;
  highestSequenceId = -1;
  /** Shared by all messages in the batch. */
  transaction: OpenTransaction | undefined;
  /** Created on first use, because a message that is sent alone needs none. */
  #writer: BatchWriter | undefined;
  #firstMessage: EncodedMessage = PLACEHOLDER_MESSAGE;

  /** @param writer must be empty. The batch owns it until it is sent. */
  constructor(nowMs: number, writer?: BatchWriter) {
    this.receipts = new PendingReceipts(nowMs);
    this.#writer = writer;
  }

  get size(): number {
    return this.receipts.count;
  }

  /** The first message supplies the batch's key. If it stays alone, it is encoded as an unbatched message. */
  get firstMessage(): EncodedMessage {
    return this.#firstMessage;
  }

  /**
   * @returns the receipt.
   * @throws if the message cannot be encoded. The batch is then unchanged.
   */
  add(message: PendingMessage): Promise<MessageId> {
    this.#lazyWriter.addMessage(message.message, message.sequenceId);
    if (this.size === 0) this.#firstMessage = defensiveCopy(message.message);
    return this.#trackMessage(message);
  }

  /** Adds the entry's only message without copying it. The batch must be sent synchronously. */
  addUnbatched(message: PendingMessage): Promise<MessageId> {
    this.#firstMessage = message.message;
    return this.#trackMessage(message);
  }

  /** A view of the entry's payload, valid until the writer is used again. */
  payload(): Buffer {
    return this.#lazyWriter.view();
  }

  /** Releases the writer for reuse after the batch is sent. */
  releaseWriter(): BatchWriter {
    this.#lazyWriter.reset();
    return this.#lazyWriter;
  }

  /** Splits the batch in two. Pending receipts follow their messages. @param payload a copy, if the writer was released. */
  splitInHalf(payload: Buffer = this.payload()): readonly [OutgoingBatch, OutgoingBatch] {
    const { oldestPublishedAtMs } = this.receipts;
    const halves = [new OutgoingBatch(oldestPublishedAtMs), new OutgoingBatch(oldestPublishedAtMs)] as const;
    const receipts: Promise<MessageId>[] = [];
    for (const { index, metadata, payloadStart, payloadEnd } of decodeBatch(payload, this.size)) {
      const own = metadata.nullValue === true ? null : payload.subarray(payloadStart, payloadEnd);
      const message = { payload: own, ...messageFieldsOf(metadata) };
      const { sequenceId = -1 } = metadata;
      const half = halves[index < this.size >>> 1 ? 0 : 1];
      receipts.push(
        half.add({
          message,
          sequenceId,
          bytes: sizeOf(message),
          publishedAtMs: oldestPublishedAtMs,
          transaction: this.transaction,
        }),
      );
    }
    this.receipts.forwardTo(receipts);
    return halves;
  }

  get #lazyWriter(): BatchWriter {
    return (this.#writer ??= new BatchWriter());
  }

  #trackMessage({ sequenceId, bytes, publishedAtMs, transaction }: PendingMessage): Promise<MessageId> {
    if (this.size === 0) {
      this.lowestSequenceId = sequenceId;
      this.transaction = transaction;
    }
    this.highestSequenceId = sequenceId;
    return this.receipts.add(bytes, publishedAtMs);
  }
}
