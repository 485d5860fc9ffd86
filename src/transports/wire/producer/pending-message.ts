// Backpressure for publishing. Pending messages are limited by count per publisher and by bytes per client. Messages
// over a limit wait in order.
import type { EncodedMessage } from '../../../core/message/message.js';
import type { MessageId } from '../../../core/message/message-id.js';
import { NO_PROPERTIES, copyProperties, type MessageProperties } from '../../../core/message/properties.js';
import type { Clock } from '../../../ports/clock.js';
import { Fifo } from './fifo.js';
import type { PendingReceipts } from './pending-receipts.js';
import type { OpenTransaction } from '../../../transactions/open-transaction.js';
import type { PendingPublishByteBudget } from '../cluster/wire-context.js';

export interface PendingMessage {
  /** The caller's message, or a copy if it has to wait for capacity. */
  readonly message: EncodedMessage;
  readonly sequenceId: number;
  /** The size counted against `maxPendingBytes`. */
  readonly bytes: number;
  /** When it was published; undefined for now. */
  readonly publishedAtMs: number | undefined;
  readonly transaction?: OpenTransaction | undefined;
}

/** A message that waits for capacity, and the resolver of its publish promise. */
interface WaitingMessage {
  readonly message: PendingMessage;
  readonly resolvePublish: (receipt: Promise<MessageId>) => void;
}

/** Copies a message that will be encoded later, so that the caller can reuse its buffers. */
export function defensiveCopy(message: EncodedMessage): EncodedMessage {
  const { payload, key, orderingKey, properties, eventTimeMs, deliverAtMs } = message;
  return {
    payload: payload === null ? null : Buffer.from(payload),
    key: key instanceof Uint8Array ? Buffer.from(key) : key,
    orderingKey: orderingKey && Buffer.from(orderingKey),
    properties: copyPropertiesIfAny(properties),
    eventTimeMs,
    deliverAtMs,
  };
}

/** Skips the costly null-prototype allocation in the common case of no properties. */
function copyPropertiesIfAny(properties: MessageProperties): MessageProperties {
  return Object.keys(properties).length === 0 ? NO_PROPERTIES : copyProperties(properties);
}

/** The approximate size of the tags and lengths in a message's metadata. */
const METADATA_OVERHEAD_BYTES = 32;

/** Estimates the encoded size. Non-ASCII strings are undercounted. */
export function sizeOf({ payload, key, orderingKey, properties }: EncodedMessage): number {
  let bytes = METADATA_OVERHEAD_BYTES + (payload === null ? 0 : payload.length);
  if (key !== undefined) bytes += key.length;
  if (orderingKey !== undefined) bytes += orderingKey.length;
  for (const name in properties) bytes += name.length + (properties[name] ?? '').length;
  return bytes;
}

/** Sends an admitted message and returns its receipt. */
type SendMessage = (message: PendingMessage) => Promise<MessageId>;

export class PendingPublishLimiter {
  readonly #maxMessages: number;
  readonly #pendingBytes: PendingPublishByteBudget;
  readonly #clock: Clock;
  readonly #send: SendMessage;
  readonly #queue = new Fifo<WaitingMessage>();
  #pendingMessageCount = 0;
  /** Prevents recursion when an admitted message fails synchronously and frees its capacity. */
  #isSendingQueuedMessages = false;

  constructor(maxMessages: number, pendingBytes: PendingPublishByteBudget, clock: Clock, send: SendMessage) {
    this.#clock = clock;
    this.#maxMessages = maxMessages;
    this.#pendingBytes = pendingBytes;
    this.#send = send;
  }

  /** Sends the message as soon as there is capacity and all earlier messages have been sent. */
  sendWhenAvailable(message: PendingMessage): Promise<MessageId> {
    if (this.#queue.size === 0 && this.#hasCapacityFor(message)) return this.#reserveAndSend(message);
    const own: PendingMessage = {
      ...message,
      message: defensiveCopy(message.message),
      publishedAtMs: this.#clock.elapsedMs(),
    };
    this.#pendingBytes.waiting.add(this);
    return new Promise((settle) => this.#queue.push({ message: own, resolvePublish: settle }));
  }

  /** Frees capacity. Call once for each admitted message when it is stored or fails. */
  release({ count, bytes }: Pick<PendingReceipts, 'count' | 'bytes'>): void {
    this.#pendingMessageCount -= count;
    this.#pendingBytes.used -= bytes;
    for (const room of this.#pendingBytes.waiting) room.sendQueuedMessages();
  }

  /** Rejects waiting messages. Admitted messages are unaffected. */
  close(error: Error): void {
    this.#pendingBytes.waiting.delete(this);
    for (const { resolvePublish } of this.#queue.takeAll()) resolvePublish(Promise.reject(error));
  }

  sendQueuedMessages(): void {
    if (this.#isSendingQueuedMessages) return;
    this.#isSendingQueuedMessages = true;
    for (
      let next = this.#queue.peek();
      next !== undefined && this.#hasCapacityFor(next.message);
      next = this.#queue.peek()
    ) {
      this.#queue.shift();
      next.resolvePublish(this.#reserveAndSend(next.message));
    }
    this.#isSendingQueuedMessages = false;
    if (this.#queue.size === 0) this.#pendingBytes.waiting.delete(this);
  }

  #reserveAndSend(message: PendingMessage): Promise<MessageId> {
    this.#pendingMessageCount += 1;
    this.#pendingBytes.used += message.bytes;
    return this.#send(message);
  }

  /** A message larger than the byte limit is admitted when nothing else is pending. */
  #hasCapacityFor({ bytes }: PendingMessage): boolean {
    const { used, max } = this.#pendingBytes;
    return this.#pendingMessageCount < this.#maxMessages && (used === 0 || used + bytes <= max);
  }
}
