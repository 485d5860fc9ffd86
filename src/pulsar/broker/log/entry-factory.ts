// Builds entries from published messages: validates them, copies them and enforces the broker's limits.
import { deliveryDelayLimitText } from '../../../core/base/broker-texts.js';
import { TransportError, describeValue } from '../../../core/base/errors.js';
import { invalidMessageError, invalidPublishError } from '../../../core/message/message-checks.js';
import type { EncodedMessage } from '../../../core/message/message.js';
import type { Clock } from '../../../ports/clock.js';
import { publishRefused } from '../base/broker-errors.js';
import type { ResolvedBrokerOptions } from '../base/broker-options.js';
import { BytePool } from '../base/byte-pool.js';
import { ChunkEntry, Entry, TransactionEntry, type ChunkOrigin, type EntryOrigin } from './entry.js';
import { StoredMessage } from './stored-message.js';

export class EntryFactory {
  readonly #options: ResolvedBrokerOptions;
  readonly #clock: Clock;
  readonly #pool = new BytePool();

  constructor(options: ResolvedBrokerOptions, clock: Clock) {
    this.#options = options;
    this.#clock = clock;
  }

  /** Copies a message that passed `checkMessage`, unless it is already a copy. */
  copy(message: EncodedMessage): StoredMessage {
    return message instanceof StoredMessage ? message : new StoredMessage(message, this.#pool);
  }

  /** Copies a producer's message, unless it is already a copy. */
  numberedMessage(message: EncodedMessage, sequenceId: number): StoredMessage {
    if (message instanceof StoredMessage) return message;
    const wrong = invalidPublishError(message, sequenceId);
    if (wrong !== undefined) throw wrong;
    return new StoredMessage(message, this.#pool);
  }

  /**
   * @param topic The full name, for error messages.
   * @param chunk Set if the message is a chunk of a larger message.
   * @throws TransportError MESSAGE_TOO_LARGE, NOT_ALLOWED.
   */
  single(message: StoredMessage, topic: string, origin: EntryOrigin, chunk?: ChunkOrigin): Entry {
    const { maxDeliveryDelayMs } = this.#options;
    const publishTimeMs = this.#clock.now();
    if (maxDeliveryDelayMs > 0 && (message.deliverAtMs ?? 0) - publishTimeMs > maxDeliveryDelayMs) {
      const text = deliveryDelayLimitText(maxDeliveryDelayMs);
      throw new TransportError('NOT_ALLOWED', `publish to "${topic}": ${text}`, { retriable: false });
    }
    const { bytes } = message;
    this.#checkSize(bytes, topic);
    const metadata = { bytes, publishTimeMs };
    if (isInTransaction(origin)) return new TransactionEntry(message, metadata, origin, chunk);
    return chunk === undefined
      ? new Entry(message, metadata, origin)
      : new ChunkEntry(message, metadata, origin, chunk);
  }

  /** @throws TransportError MESSAGE_TOO_LARGE. */
  batched(messages: readonly StoredMessage[], topic: string, origin: EntryOrigin): Entry {
    const bytes = messages.reduce((sum, message) => sum + message.bytes, 0);
    this.#checkSize(bytes, topic);
    const metadata = { bytes, publishTimeMs: this.#clock.now() };
    return isInTransaction(origin)
      ? new TransactionEntry(messages, metadata, origin)
      : new Entry(messages, metadata, origin);
  }

  #checkSize(bytes: number, topic: string): void {
    const { maxMessageBytes } = this.#options;
    if (bytes <= maxMessageBytes) return;
    const text = `a message of ${bytes} bytes is larger than the ${maxMessageBytes} bytes allowed on topic "${topic}"`;
    throw new TransportError('MESSAGE_TOO_LARGE', text, { retriable: false });
  }
}

/** @throws ConfigurationError listing every problem with the message. */
export function checkMessage(message: EncodedMessage): void {
  const wrong = invalidMessageError(message);
  if (wrong !== undefined) throw wrong;
}

/** @throws ConfigurationError; TransportError PUBLISH_REFUSED if the batch is empty or has delayed messages. */
export function checkBatch(messages: readonly EncodedMessage[]): void {
  if (!isArray(messages)) throw publishRefused(`a batch must be an array of messages, got ${describeValue(messages)}`);
  if (messages.length === 0) throw publishRefused('a batch must hold at least one message');
  for (const message of messages) checkMessage(message);
  if (messages.some(({ deliverAtMs }) => deliverAtMs !== undefined)) {
    throw publishRefused('a batch cannot contain delayed messages; send them individually');
  }
}

function isInTransaction(origin: EntryOrigin): origin is EntryOrigin & { readonly transaction: string } {
  return origin.transaction !== undefined;
}

/** Like Array.isArray, but does not narrow the item type to `any`. */
function isArray(value: unknown): boolean {
  return Array.isArray(value);
}
