// The batch format: several messages in one entry, each with its own metadata before its payload.
import type { EncodedMessage } from '../../../core/message/message.js';
import { SINGLE_MESSAGE_METADATA, type SingleMessageMetadata } from './message-metadata.js';
import { ProtoWriter } from './proto-writer.js';
import { readSingleMessage, writeSingleMessage } from './single-message.js';
import { WireFormatError } from './wire-format-error.js';

const SIZE_PREFIX_BYTES = 4;
const NO_BYTES = Buffer.alloc(0);

/** Encodes the messages of one batch. */
export class BatchWriter {
  readonly #writer = new ProtoWriter();
  #count = 0;

  get count(): number {
    return this.#count;
  }

  get length(): number {
    return this.#writer.length;
  }

  add(metadata: SingleMessageMetadata, payload: Uint8Array): void {
    const writer = this.#writer;
    const start = writer.length;
    writer.uint32BE(0);
    SINGLE_MESSAGE_METADATA.writeFields(writer, metadata);
    writer.uint32BEAt(start, writer.length - start - SIZE_PREFIX_BYTES);
    writer.raw(payload);
    this.#count += 1;
  }

  /** Appends a message. The batch is unchanged if encoding fails. */
  addMessage(message: EncodedMessage, sequenceId: number): void {
    const writer = this.#writer;
    const start = writer.length;
    const payload = message.payload ?? NO_BYTES;
    try {
      writer.uint32BE(0);
      writeSingleMessage(writer, message, payload.length, sequenceId);
      writer.uint32BEAt(start, writer.length - start - SIZE_PREFIX_BYTES);
      writer.raw(payload);
    } catch (error) {
      writer.cutTo(start);
      throw error;
    }
    this.#count += 1;
  }

  /** The uncompressed payload of the entry; a view until the next `add` or `reset`. */
  view(): Buffer {
    return this.#writer.view();
  }

  reset(): void {
    this.#writer.reset();
    this.#count = 0;
  }
}

export interface BatchedMessage {
  /** The batch index, used for acknowledgements. */
  readonly index: number;
  readonly metadata: SingleMessageMetadata;
  /** The payload's byte range in the batch. */
  readonly payloadStart: number;
  readonly payloadEnd: number;
}

/**
 * Returns a batch's messages in order.
 * @param count `num_messages_in_batch`.
 * @param indexes the remaining batch indexes, if the broker compacted the batch.
 * @throws WireFormatError if the payload does not hold exactly these messages.
 */
export function decodeBatch(payload: Buffer, count: number, indexes?: readonly number[]): BatchedMessage[] {
  // Reject an impossible count before allocating. Each message needs at least five bytes.
  const expected = indexes?.length ?? count;
  if (expected < 0 || expected * SIZE_PREFIX_BYTES > payload.length) {
    throw new WireFormatError(`a batch of ${expected} messages cannot fit in ${payload.length} bytes`);
  }
  const messages: BatchedMessage[] = [];
  let at = 0;
  for (let i = 0; i < expected; i++) {
    if (at + SIZE_PREFIX_BYTES > payload.length) {
      throw new WireFormatError(`the batch is truncated before message ${i}`);
    }
    const payloadAt = at + SIZE_PREFIX_BYTES + payload.readUInt32BE(at);
    if (payloadAt > payload.length) throw new WireFormatError(`message ${i} of a batch: its metadata is truncated`);
    const metadata = readSingleMessage(payload, at + SIZE_PREFIX_BYTES, payloadAt);
    const end = payloadAt + metadata.payloadSize;
    if (metadata.payloadSize < 0 || end > payload.length) {
      throw new WireFormatError(`message ${i} of a batch: invalid payload size ${metadata.payloadSize}`);
    }
    messages.push({
      index: indexes === undefined ? i : (indexes[i] ?? i),
      metadata,
      payloadStart: payloadAt,
      payloadEnd: end,
    });
    at = end;
  }
  if (at !== payload.length) {
    throw new WireFormatError(`the batch has ${payload.length - at} unexpected trailing bytes`);
  }
  return messages;
}
