// One producer of the official client, on one topic or partition. If the broker rejects a reconnect, the client
// keeps trying and reports only send timeouts, so the real cause is taken from its log.
import type { PublisherRequest } from '../../ports/transport.js';
import { toProducerConfig } from './client-options.js';
import type { TransportError } from '../../core/base/errors.js';
import type { MessageId } from '../../core/message/message-id.js';
import { partitionOf } from '../../core/message/topic-name.js';
import { OperationStallTracker } from '../../ports/operation-stall-tracker.js';
import { parseRejectedReconnect } from './client-log.js';
import type { OfficialOutgoingMessage, OfficialProducer } from './official-client.js';
import type { OfficialConnection } from './official-connection.js';
import { ignoreAlreadyClosed, toPublishError, toTransportError } from './official-errors.js';
import { toMessageId } from './official-ids.js';
import { toSchemaConfig } from './official-schema.js';

export class ProducerLink {
  readonly #topic: string;
  readonly #partition: number;
  readonly #addonConnection: OfficialConnection;
  readonly #producer: OfficialProducer;
  readonly #publishStall: OperationStallTracker;
  readonly #stopWatchingLog: () => void;
  #pendingSendCount = 0;
  /** Why the broker rejected the latest reconnect, until the next receipt. */
  #lastReconnectError: TransportError | undefined;
  #permanentError: TransportError | undefined;
  #closing: Promise<void> | undefined;

  private constructor(addonConnection: OfficialConnection, topic: string, producer: OfficialProducer) {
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
      maxPendingMessages: options.maxPendingMessages,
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
    return new ProducerLink(official, topic, producer);
  }

  /** @throws TransportError */
  async send(message: OfficialOutgoingMessage): Promise<MessageId> {
    if (this.#permanentError !== undefined) throw this.#permanentError;
    if (this.#lastReconnectError !== undefined) this.#publishStall.set(this.#lastReconnectError);
    this.#pendingSendCount += 1;
    try {
      const id = toMessageId(await this.#producer.send(message), () => this.#topic);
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

  async close(): Promise<void> {
    try {
      await ignoreAlreadyClosed(this.#producer.flush(), `flushing the producer of "${this.#topic}"`);
    } finally {
      await this.#closeProducer();
    }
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
