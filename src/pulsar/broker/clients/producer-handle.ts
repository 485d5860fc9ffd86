// The client's handle to a connected producer.
import { TransportError } from '../../../core/base/errors.js';
import type { EncodedMessage } from '../../../core/message/message.js';
import type { MessageId } from '../../../core/message/message-id.js';
import { checkSequenceId } from '../../../core/message/sequence-id.js';
import { alreadyClosed, notSupported, producerBusy, producerFenced } from '../base/broker-errors.js';
import { injectedConnectionLoss, type BrokerFaults } from './broker-faults.js';
import type { BrokerProducer } from '../topics/broker-producer.js';
import { checkChunk } from '../topics/broker-requests.js';
import type { BrokerTopic } from '../topics/broker-topic.js';
import type { ChunkOrigin } from '../log/entry.js';
import { checkBatch } from '../log/entry-factory.js';
import type { StoredMessage } from '../log/stored-message.js';

export interface ProducerHandleDependencies {
  readonly topic: BrokerTopic;
  readonly producer: BrokerProducer;
  readonly faults: BrokerFaults;
}

/** @advanced */
export class ProducerHandle {
  /** Full name of the topic, with its partition. */
  readonly topic: string;
  readonly producerName: string;
  readonly #deps: ProducerHandleDependencies;
  readonly #producer: BrokerProducer;

  constructor(deps: ProducerHandleDependencies) {
    const { topic, producer } = deps;
    this.topic = topic.name;
    this.producerName = producer.name;
    this.#deps = deps;
    this.#producer = producer;
  }

  /**
   * The highest sequence id that deduplication had recorded for this producer name on admission, or -1. With
   * `wait-for-exclusive`, read it after `admitted`, because the previous owner may have the same name.
   */
  get lastSequenceId(): number {
    return this.#producer.lastSequenceId;
  }

  /** Whether the producer may publish now. */
  get isAttached(): boolean {
    return this.#producer.state === 'attached';
  }

  /** Whether the broker disconnected this producer. The client may connect a new one. */
  get isDisconnected(): boolean {
    return this.#producer.state === 'disconnected';
  }

  /**
   * With `wait-for-exclusive`, resolves when the producer has exclusive access.
   * @throws TransportError PRODUCER_FENCED; ALREADY_CLOSED; CONNECTION_LOST, after which the producer may reconnect.
   */
  async admitted(): Promise<void> {
    if (this.#producer.accessWait !== undefined) await this.#producer.accessWait;
    if (!this.isAttached) throw this.#errorForProducerState();
  }

  /**
   * Publishes a message and resolves with its receipt, which is -1:-1 for a duplicate.
   * @param sequenceId A non-negative integer.
   * @param transaction A transaction key. The message becomes visible on commit. The transaction's first publish
   * to the topic waits for `join`.
   * @param chunk Marks the message as a chunk. All chunks share a sequence id, and deduplication checks only the last.
   * Consumers from `embedded()` reassemble them.
   * @throws ConfigurationError for an invalid message or chunk; TransportError MESSAGE_TOO_LARGE, TOPIC_TERMINATED,
   * NOT_ALLOWED, ALREADY_CLOSED, CONNECTION_LOST after a disconnect, PRODUCER_FENCED, PRODUCER_BUSY while waiting for
   * access, TRANSACTION_ENDED.
   */
  async publish(
    message: EncodedMessage,
    sequenceId: number,
    chunk?: ChunkOrigin,
    transaction?: string,
  ): Promise<MessageId> {
    this.#checkAttached();
    const copy = this.copyOf(message, sequenceId);
    if (chunk !== undefined) this.#checkChunk(chunk, copy);
    if (transaction !== undefined && !this.hasJoined(transaction)) await this.#joinTransaction(transaction);
    const fails = this.#rollPublishFault();
    const { topic } = this.#deps;
    const { producerName } = this;
    const entry = topic.entryFactory.single(copy, this.topic, { producerName, sequenceId, transaction }, chunk);
    const { id, stored } = topic.append(entry);
    if (stored !== undefined) await stored;
    if (fails === 'after') throw injectedConnectionLoss('publishing');
    return id;
  }

  /**
   * Validates and snapshots a message for a later `publish` by any producer of this topic or partition.
   * @throws ConfigurationError
   */
  copyOf(message: EncodedMessage, sequenceId: number): StoredMessage {
    return this.#deps.topic.entryFactory.numberedMessage(message, sequenceId);
  }

  /**
   * Publishes a batch.
   * @param highestSequenceId The id that deduplication records. By default, the messages have consecutive ids.
   * @throws The errors of `publish`, and TransportError PUBLISH_REFUSED for an invalid batch.
   */
  async publishBatch(
    messages: readonly EncodedMessage[],
    sequenceId: number,
    transaction?: string,
    highestSequenceId?: number,
  ): Promise<readonly MessageId[]> {
    this.#checkAttached();
    checkSequenceId(sequenceId);
    checkBatch(messages);
    const copies = messages.map((message) => this.#deps.topic.entryFactory.copy(message));
    if (transaction !== undefined && !this.hasJoined(transaction)) await this.#joinTransaction(transaction);
    const fails = this.#rollPublishFault();
    const { topic } = this.#deps;
    const { producerName } = this;
    const entry = topic.entryFactory.batched(copies, this.topic, { producerName, sequenceId, transaction });
    const { id, stored } = topic.append(entry, highestSequenceId);
    if (stored !== undefined) await stored;
    if (fails === 'after') throw injectedConnectionLoss('publishing');
    return messages.map((_, batchIndex) => ({ ...id, batchIndex }));
  }

  /** Whether the topic has joined the transaction, so that publishes need not wait. */
  hasJoined(transaction: string): boolean {
    return this.#deps.topic.transactions.hasJoined(transaction);
  }

  /**
   * Adds the topic to the transaction. Later transactional messages keep their order relative to other messages.
   * @throws TransportError TRANSACTION_ENDED; NOT_SUPPORTED on a non-persistent topic; NOT_ALLOWED if transactions are
   * disabled; BROKER_ERROR, retriable.
   */
  join(transaction: string): Promise<void> {
    return this.#deps.topic.transactions.join(transaction);
  }

  /** Closes the producer and frees its name. Idempotent. */
  close(): void {
    const { state } = this.#producer;
    if (state === 'attached' || state === 'waiting') this.#deps.topic.detach(this.#producer);
    else this.#producer.setState('closed');
  }

  /** @throws ConfigurationError; TransportError NOT_SUPPORTED on a non-persistent topic. */
  #checkChunk(chunk: ChunkOrigin, { payload }: StoredMessage): void {
    checkChunk(chunk, payload?.length ?? 0);
    const { name, isVolatile } = this.#deps.topic;
    if (isVolatile) throw notSupported(`chunking is not supported on non-persistent topic "${name}"`);
  }

  async #joinTransaction(transaction: string): Promise<void> {
    await this.join(transaction);
    this.#checkAttached();
  }

  #checkAttached(): void {
    if (!this.isAttached) throw this.#errorForProducerState();
  }

  /** @returns 'after' if an injected fault must fail the publish after the message is stored. */
  #rollPublishFault(): 'after' | undefined {
    const { faults } = this.#deps;
    const fails = faults.none ? undefined : faults.drawPublishFault(this.topic);
    if (fails === 'before') throw injectedConnectionLoss('publishing');
    return fails;
  }

  #errorForProducerState(): TransportError {
    const subject = `producer "${this.producerName}" of topic "${this.topic}"`;
    switch (this.#producer.state) {
      case 'fenced':
        return producerFenced(`${subject} was fenced by a newer producer`);
      case 'closed':
        return alreadyClosed(subject);
      case 'waiting':
        return producerBusy(`${subject} is still waiting for exclusive access`);
      case 'attached':
      case 'disconnected': {
        const text = `${subject} was disconnected by the broker and must connect again`;
        return new TransportError('CONNECTION_LOST', text, { retriable: true });
      }
    }
  }
}
