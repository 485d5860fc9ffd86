// One producer of the official client, on one topic or partition. If the broker rejects a reconnect, the client
// keeps trying and reports only send timeouts, so the real cause is taken from its log.
import type { PublisherRequest } from '../../ports/transport.js';
import { toProducerConfig } from './client-options.js';
import { catchIfPromise, type TransportError } from '../../core/base/errors.js';
import type { MessageId } from '../../core/message/message-id.js';
import { resolveBatching } from '../../core/message/producer-options.js';
import { partitionOf } from '../../core/message/topic-name.js';
import { OperationStallTracker } from '../../ports/operation-stall-tracker.js';
import { parseRejectedReconnect } from './client-log.js';
import type { OfficialMessageId, OfficialOutgoingMessage, OfficialProducer } from './official-client.js';
import type { OfficialConnection } from './official-connection.js';
import { ignoreAlreadyClosed, sendTimeoutError, toPublishError, toTransportError } from './official-errors.js';
import { toMessageId } from './official-ids.js';
import { MAX_INT32 } from './pulsar-options.js';
import { toSchemaConfig } from './official-schema.js';

export class ProducerLink {
  readonly #topic: string;
  readonly #partition: number;
  readonly #addonConnection: OfficialConnection;
  readonly #producer: OfficialProducer;
  readonly #publishStall: OperationStallTracker;
  readonly #stopWatchingLog: () => void;
  readonly #isBatching: boolean;
  #pendingSendCount = 0;
  #highestSequenceId = -1;
  /** Why the broker rejected the latest reconnect, until the next receipt. */
  #lastReconnectError: TransportError | undefined;
  #permanentError: TransportError | undefined;
  #closing: Promise<void> | undefined;

  private constructor(
    addonConnection: OfficialConnection,
    topic: string,
    producer: OfficialProducer,
    isBatching: boolean,
  ) {
    this.#isBatching = isBatching;
    this.#topic = topic;
    this.#partition = partitionOf(topic);
    this.#addonConnection = addonConnection;
    this.#producer = producer;
    this.#publishStall = new OperationStallTracker(addonConnection.reporter, { kind: 'publish', topic });
    const prefix = `[${topic}, ${producer.getProducerName?.() ?? ''}]`;
    this.#stopWatchingLog = addonConnection.clientLog.addLineListener(prefix, (line) => this.#onLogLine(line));
  }

  /** @throws TransportError */
  static async open(official: OfficialConnection, topic: string, request: PublisherRequest): Promise<ProducerLink> {
    const { options } = official;
    const producer = await official.createProducer({
      topic,
      sendTimeoutMs: Math.ceil(options.sendTimeoutMs),
      // The publisher enforces the limit. The client would count each chunk, and reject instead of waiting.
      maxPendingMessages: MAX_INT32,
      // A batch is redelivered as a whole, and Key_Shared sends all of it to one consumer.
      batchingEnabled: false,
      // Blocking would stop the event loop.
      blockIfQueueFull: false,
      messageRoutingMode: 'RoundRobinDistribution',
      hashingScheme: options.keyHash === 'java' ? 'JavaStringHash' : 'Murmur3_32Hash',
      compressionType: options.compression,
      ...toProducerConfig(request),
      ...toSchemaConfig(request.schema),
    });
    return new ProducerLink(official, topic, producer, resolveBatching(request.batching) !== undefined);
  }

  /** @throws TransportError */
  async send(message: OfficialOutgoingMessage): Promise<MessageId> {
    if (this.#permanentError !== undefined) throw this.#permanentError;
    if (this.#lastReconnectError !== undefined) this.#publishStall.set(this.#lastReconnectError);
    this.#pendingSendCount += 1;
    try {
      const id = toMessageId(await this.#sendInOrder(message), () => this.#topic);
      this.#lastReconnectError = undefined;
      return { ...id, partition: this.#partition };
    } catch (error) {
      throw (
        (this.#permanentError as TransportError | undefined) ??
        toPublishError(this.#topic, error, this.#lastReconnectError)
      );
    } finally {
      this.#pendingSendCount -= 1;
      if (this.#pendingSendCount === 0 || this.#lastReconnectError === undefined) this.#publishStall.clear();
    }
  }

  timeoutError(): TransportError {
    return sendTimeoutError(this.#topic, this.#lastReconnectError);
  }

  async close(): Promise<void> {
    try {
      await ignoreAlreadyClosed(this.#producer.flush(), `flushing the producer of "${this.#topic}"`);
    } finally {
      await this.#closeProducer();
    }
  }

  /**
   * The client sends a delayed message ahead of its open batch, which a deduplicating broker then drops. The broker also
   * drops a whole batch because of one repeated sequence id (G-01). Such messages therefore travel alone.
   */
  #sendInOrder(message: OfficialOutgoingMessage): Promise<OfficialMessageId> {
    if (!this.#isBatching) return this.#producer.send(message);
    const isRepeat = message.sequenceId <= this.#highestSequenceId;
    if (!isRepeat) this.#highestSequenceId = message.sequenceId;
    // A flush queues the open batch before it returns. The sends report any failure.
    if (isRepeat || message.deliverAt !== undefined) catchIfPromise(this.#producer.flush());
    const receipt = this.#producer.send(message);
    if (isRepeat) catchIfPromise(this.#producer.flush());
    return receipt;
  }

  #onLogLine(line: string): void {
    const answer = parseRejectedReconnect(line);
    if (answer === undefined) return;
    this.#lastReconnectError = toTransportError(`publishing to "${this.#topic}"`, answer);
    // An idle producer is left to reconnect: the cause may be gone before the next message.
    if (this.#pendingSendCount === 0 && this.#lastReconnectError.code !== 'TOPIC_TERMINATED') return;
    if (this.#lastReconnectError.retriable) return this.#publishStall.set(this.#lastReconnectError);
    this.#permanentError = this.#lastReconnectError;
    // Closing fails the pending sends.
    this.#closeProducer().catch(() => undefined);
  }

  #closeProducer(): Promise<void> {
    this.#stopWatchingLog();
    this.#closing ??= this.#addonConnection.closeConsumerOrProducer(
      this.#producer,
      `closing the producer of "${this.#topic}"`,
    );
    return this.#closing;
  }
}
