// Backpressure for publishing. Pending messages are limited by count per publisher and by bytes per client. Messages
// over a limit wait in order.
import type { EncodedMessage } from '../../../core/message/message.js';
import type { MessageId } from '../../../core/message/message-id.js';
import { NO_PROPERTIES, copyProperties, type MessageProperties } from '../../../core/message/properties.js';
import type { Clock } from '../../../ports/clock.js';
import { Fifo } from './fifo.js';
import type { PendingReceipts } from './pending-receipts.js';
import type { OpenTransaction } from '../../../transactions/open-transaction.js';
import type { PendingBytes } from '../cluster/wire-context.js';

export interface PendingMessage {
  /** The caller's message, or a copy if it has to wait for capacity. */
  readonly message: EncodedMessage;
  readonly sequenceId: number;
  /** The size counted against `maxPendingBytes`. */
  readonly bytes: number;
  /** When it was published; undefined for now. */
  readonly sinceMs: number | undefined;
  readonly transaction?: OpenTransaction | undefined;
}

/** A message that waits for capacity, and the resolver of its publish promise. */
interface WaitingMessage {
  readonly message: PendingMessage;
  readonly settle: (receipt: Promise<MessageId>) => void;
}

/** Copies a message that will be encoded later, so that the caller can reuse its buffers. */
export function defensiveCopy(message: EncodedMessage): EncodedMessage {
  const { payload, key, orderingKey, properties, eventTimeMs, deliverAtMs } = message;
  return {
    payload: payload === null ? null : Buffer.from(payload),
    key: key instanceof Uint8Array ? Buffer.from(key) : key,
    orderingKey: orderingKey && Buffer.from(orderingKey),
    properties: copyIfPresent(properties),
    eventTimeMs,
    deliverAtMs,
  };
}

/** Skips the costly null-prototype allocation in the common case of no properties. */
function copyIfPresent(properties: MessageProperties): MessageProperties {
  return Object.keys(properties).length === 0 ? NO_PROPERTIES : copyProperties(properties);
}

/** The approximate size of the tags and lengths in a message's metadata. */
const OVERHEAD_BYTES = 32;

/** Estimates the encoded size. Non-ASCII strings are undercounted. */
export function sizeOf({ payload, key, orderingKey, properties }: EncodedMessage): number {
  let bytes = OVERHEAD_BYTES + (payload === null ? 0 : payload.length);
  if (key !== undefined) bytes += key.length;
  if (orderingKey !== undefined) bytes += orderingKey.length;
  for (const name in properties) bytes += name.length + (properties[name] ?? '').length;
  return bytes;
}

/** Sends an admitted message and returns its receipt. */
type Admit = (message: PendingMessage) => Promise<MessageId>;

export class PublishCapacity {
  readonly #maxMessages: number;
  readonly #bytes: PendingBytes;
  readonly #clock: Clock;
  readonly #admit: Admit;
  readonly #queue = new Fifo<WaitingMessage>();
  #messages = 0;
  /** Prevents recursion when an admitted message fails synchronously and frees its capacity. */
  #admitting = false;

  constructor(maxMessages: number, bytes: PendingBytes, clock: Clock, admit: Admit) {
    this.#clock = clock;
    this.#maxMessages = maxMessages;
    this.#bytes = bytes;
    this.#admit = admit;
  }

  /** Sends the message as soon as there is capacity and all earlier messages have been sent. */
  enter(message: PendingMessage): Promise<MessageId> {
    if (this.#queue.size === 0 && this.#fits(message)) return this.#take(message);
    const own = { ...message, message: defensiveCopy(message.message), sinceMs: this.#clock.elapsedMs() };
    this.#bytes.waiting.add(this);
    return new Promise((settle) => this.#queue.push({ message: own, settle }));
  }

  /** Frees capacity. Call once for each admitted message when it is stored or fails. */
  leave({ count, bytes }: Pick<PendingReceipts, 'count' | 'bytes'>): void {
    this.#messages -= count;
    this.#bytes.used -= bytes;
    for (const room of this.#bytes.waiting) room.admitWaiting();
  }

  /** Rejects waiting messages. Admitted messages are unaffected. */
  close(error: Error): void {
    this.#bytes.waiting.delete(this);
    for (const { settle } of this.#queue.takeAll()) settle(Promise.reject(error));
  }

  admitWaiting(): void {
    if (this.#admitting) return;
    this.#admitting = true;
    for (let next = this.#queue.peek(); next !== undefined && this.#fits(next.message); next = this.#queue.peek()) {
      this.#queue.shift();
      next.settle(this.#take(next.message));
    }
    this.#admitting = false;
    if (this.#queue.size === 0) this.#bytes.waiting.delete(this);
  }

  #take(message: PendingMessage): Promise<MessageId> {
    this.#messages += 1;
    this.#bytes.used += message.bytes;
    return this.#admit(message);
  }

  /** A message larger than the byte limit is admitted when nothing else is pending. */
  #fits({ bytes }: PendingMessage): boolean {
    const { used, max } = this.#bytes;
    return this.#messages < this.#maxMessages && (used === 0 || used + bytes <= max);
  }
}
