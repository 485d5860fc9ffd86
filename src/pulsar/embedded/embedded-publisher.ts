// A publisher on the embedded broker: a producer for each partition, and the choice of the partition. The receipt comes when
// the broker's store has the message.
import { alreadyClosed } from '../broker/base/broker-errors.js';
import { newChunkUuidSuffix } from '../shared/chunks/chunk.js';
import { isClosedError, toError } from '../../core/base/errors.js';
import { Fifo } from '../../core/base/fifo.js';
import { Alarm } from '../../core/base/async/timers.js';
import type { Stored } from '../../ports/broker-store.js';
import { OperationStalls } from '../../ports/operation-stalls.js';
import type { ResolvedBatching } from '../../core/message/producer-options.js';
import type { KeyHashFunctionName } from '../../core/message/key-hash.js';
import { invalidPublishError } from '../../core/message/message-checks.js';
import type { AccessMode } from '../../core/message/access-mode.js';
import type { EncodedMessage } from '../../core/message/message.js';
import type { MessageId } from '../../core/message/message-id.js';
import { transactionKey } from '../../core/message/transaction-id.js';
import type { InTransaction } from '../../ports/transaction.js';
import type { Publisher } from '../../ports/transport.js';
import { systemEnvironment } from '../../system/environment.js';
import { transactionFromOptions, type OpenTransaction } from '../shared/transactions/open-transaction.js';
import type { EmbeddedBroker } from '../broker/embedded-broker.js';
import type { ProducerHandle } from '../broker/clients/producer-handle.js';
import { partitionFor } from '../broker/topics/routing.js';
import { publishInChunks } from './chunked-publish.js';
import type { StallReporter } from '../../ports/operation-stall-tracker.js';
import { EmbeddedBatcher } from './embedded-batcher.js';
import { NamedTopicSource } from './topic-source.js';
import type { SchemaInfo } from '../../core/message/schemas/schema-info.js';

/** The retry interval for a new partition that has an exclusive producer. */
const PARTITION_CONNECT_RETRY_MS = 1_000;

/** A service that is not ready may get no requests, so no write would ever show that the disk has recovered. */
const STORAGE_STALL_EXPIRY_MS = 60_000;

export interface EmbeddedPublisherDependencies {
  readonly broker: EmbeddedBroker;
  /** Full name. */
  readonly topic: string;
  readonly producerName: string | undefined;
  readonly accessMode: AccessMode;
  /** `Infinity` uses the largest chunks that fit. Undefined disables chunking. */
  readonly maxChunkBytes: number | undefined;
  readonly batching: ResolvedBatching | undefined;
  readonly keyHash: KeyHashFunctionName | undefined;
  readonly schema: SchemaInfo | undefined;
  readonly reports: StallReporter;
  /** Called once at close. */
  readonly forget: () => void;
}

/** A message that waits for its producer to be admitted, for its topic to join a transaction, or for earlier messages. */
interface WaitingPublish {
  readonly partition: number;
  readonly message: EncodedMessage;
  readonly sequenceId: number;
  readonly transaction: OpenTransaction | undefined;
  readonly resolve: (receipt: Promise<MessageId>) => void;
  readonly reject: (error: Error) => void;
}

export class EmbeddedPublisher implements Publisher {
  readonly topic: string;
  readonly #deps: EmbeddedPublisherDependencies;
  readonly #storageStalls: OperationStalls;
  #watchedWrite: Stored;
  readonly #batcher: EmbeddedBatcher | undefined;
  readonly #topicSource: NamedTopicSource;
  /** Indexed by partition. Grows when partitions are added. */
  readonly #producers: ProducerHandle[] = [];
  #lastSequenceId = -1;
  /** The round-robin counter for messages without a key. */
  #roundRobinIndex = 0;
  /** Connecting to a new partition, possibly waiting for exclusive access. */
  #connectingProducer: ProducerHandle | undefined;
  readonly #partitionRetry: Alarm;
  /** Serializes partition updates, so that no partition is requested twice. */
  #partitionUpdateChain: Promise<void> = Promise.resolve();
  /** In call order. If a later message overtook one of these, deduplication would drop it. */
  readonly #waiting = new Fifo<WaitingPublish>();
  readonly #chunkUuidSuffix: string | undefined;
  #closed = false;

  constructor(deps: EmbeddedPublisherDependencies) {
    this.topic = deps.topic;
    this.#deps = deps;
    this.#partitionRetry = new Alarm(deps.broker.clock, () => this.#queuePartitionUpdate());
    this.#chunkUuidSuffix =
      deps.producerName === undefined ? undefined : newChunkUuidSuffix(systemEnvironment.randomForIds);
    this.#storageStalls = new OperationStalls({
      clock: deps.broker.clock,
      stalls: deps.reports,
      scope: { kind: 'storage', topic: deps.topic },
      expiryMs: STORAGE_STALL_EXPIRY_MS,
    });
    this.#topicSource = new NamedTopicSource(deps.broker, [deps.topic]);
    const { batching, broker } = deps;
    const limits = batching && { ...batching, maxBytes: Math.min(batching.maxBytes, broker.options.maxMessageBytes) };
    this.#batcher = limits && new EmbeddedBatcher(limits, broker.clock, () => this.#watchWrite(broker.written()));
  }

  /**
   * With `wait-for-exclusive`, resolves once it owns all partitions. It acquires them in order to avoid deadlock.
   * @throws TransportError PRODUCER_BUSY, PRODUCER_FENCED, TOPIC_TERMINATED; ALREADY_CLOSED if closed meanwhile.
   */
  async open(): Promise<void> {
    try {
      for (const topic of this.#topicSource.topics()) await this.#addProducer(topic);
      if (this.#closed) throw alreadyClosed(`publisher of "${this.topic}"`);
    } catch (error) {
      await this.close();
      throw error;
    }
    this.#topicSource.follow(() => this.#queuePartitionUpdate());
  }

  /** The producer name. For a partitioned topic, the name on the first partition. */
  get producerName(): string {
    return this.#producers[0]?.producerName ?? '';
  }

  /** Full names of the topics it publishes to: the topic itself, or its partitions. */
  topics(): readonly string[] {
    return this.#producers.map(({ topic }) => topic);
  }

  nextSequenceId(): number {
    this.#lastSequenceId += 1;
    return this.#lastSequenceId;
  }

  #recordSequenceId(sequenceId: number): void {
    if (sequenceId > this.#lastSequenceId && Number.isSafeInteger(sequenceId)) this.#lastSequenceId = sequenceId;
  }

  /** Not async, because an extra promise would cost as much as the publish itself. */
  publish(given: EncodedMessage, sequenceId: number, options?: InTransaction): Promise<MessageId> {
    const { schema } = this.#deps;
    const message = schema === undefined ? given : { ...given, schema };
    this.#recordSequenceId(sequenceId);
    if (options !== undefined) return this.#publishInTransaction(options, message, sequenceId);
    if (this.#closed) return Promise.reject(this.#closedError());
    const [only] = this.#producers;
    if (only !== undefined && this.#producers.length === 1 && only.isAttached && this.#waiting.size === 0) {
      return this.#send(only, message, sequenceId);
    }
    return this.#routeAndPublish(message, sequenceId);
  }

  async close(): Promise<void> {
    if (this.#closed) return;
    this.#closed = true;
    this.#batcher?.flush();
    this.#topicSource.close();
    this.#storageStalls.close();
    this.#partitionRetry.close();
    this.#connectingProducer?.close();
    for (const producer of this.#producers) producer.close();
    this.#deps.forget();
  }

  #closedError(): Error {
    return alreadyClosed(`publisher of "${this.topic}"`);
  }

  /** Reports a failing write of a durable broker, as on a full disk. @param write shared by many messages. */
  #watchWrite(write: Stored): void {
    if (write === undefined || write === this.#watchedWrite) return;
    this.#watchedWrite = write;
    write.then(
      () => this.#storageStalls.clear('write'),
      (error: unknown) => {
        if (!isClosedError(error)) this.#storageStalls.failed('write', toError(error));
      },
    );
  }

  async #publishInTransaction(options: InTransaction, message: EncodedMessage, sequenceId: number): Promise<MessageId> {
    const transaction = transactionFromOptions(options, this.#deps.broker.transactions?.place);
    if (transaction === undefined) return this.publish(message, sequenceId);
    return transaction.runOperation(async () => {
      if (this.#closed) throw this.#closedError();
      transaction.checkAcceptsOperations();
      transaction.checkTopicAllowed(this.topic);
      return this.#routeAndPublish(message, sequenceId, transaction);
    });
  }

  async #routeAndPublish(
    message: EncodedMessage,
    sequenceId: number,
    transaction?: OpenTransaction,
  ): Promise<MessageId> {
    const invalid = invalidPublishError(message, sequenceId);
    if (invalid !== undefined) throw invalid;
    const index =
      this.#producers.length > 1
        ? partitionFor(message, this.#producers.length, this.#roundRobinIndex, this.#deps.keyHash)
        : 0;
    // Copy before any await, so that later changes by the caller are not stored. Each partition has its own memory.
    const copy = (this.#producers[index] as ProducerHandle).copyOf(message, sequenceId);
    if (copy.key === undefined) this.#roundRobinIndex += 1;
    const key = transaction && transactionKey(transaction.id);
    if (this.#waiting.size === 0) {
      const producer = this.#getOrReconnectProducer(index);
      if (producer.isAttached && (key === undefined || producer.hasJoined(key))) {
        return this.#send(producer, copy, sequenceId, key);
      }
    }
    return new Promise((resolve, reject) => {
      this.#waiting.push({ partition: index, message: copy, sequenceId, transaction, resolve, reject });
      if (this.#waiting.size === 1) void this.#sendWaiting();
    });
  }

  async #sendWaiting(): Promise<void> {
    for (let next = this.#waiting.peek(); next !== undefined; next = this.#waiting.peek()) {
      const { partition, message, sequenceId, transaction } = next;
      const key = transaction && transactionKey(transaction.id);
      try {
        transaction?.checkAcceptsOperations();
        let producer = this.#getOrReconnectProducer(partition);
        if (key !== undefined && !producer.hasJoined(key)) await producer.join(key);
        if (!producer.isAttached) producer = await this.#awaitProducerReady(partition);
        next.resolve(this.#send(producer, message, sequenceId, key));
      } catch (error) {
        next.reject(toError(error));
      }
      this.#waiting.shift();
    }
  }

  #send(
    producer: ProducerHandle,
    message: EncodedMessage,
    sequenceId: number,
    transaction?: string,
  ): Promise<MessageId> {
    if (this.#batcher !== undefined && transaction === undefined) {
      return this.#batcher.add(producer, message, sequenceId);
    }
    this.#batcher?.flush();
    const { maxChunkBytes, broker } = this.#deps;
    const maxEntryBytes = broker.options.maxMessageBytes;
    const uuidSuffix = this.#chunkUuidSuffix;
    const receipt =
      maxChunkBytes === undefined
        ? producer.publish(message, sequenceId, undefined, transaction)
        : publishInChunks(producer, message, sequenceId, { maxChunkBytes, maxEntryBytes, uuidSuffix }, transaction);
    this.#watchWrite(broker.written());
    return receipt;
  }

  /** @throws TransportError, including ALREADY_CLOSED: a producer connected after close would leak. */
  #connectProducer(topic: string, producerName: string | undefined): ProducerHandle {
    if (this.#closed) throw alreadyClosed(`publisher of "${this.topic}"`);
    const { broker, accessMode } = this.#deps;
    const producer = broker.producer({ topic, producerName, accessMode }, () => this.#reconnectProducer(topic));
    this.#recordSequenceId(producer.lastSequenceId);
    return producer;
  }

  /** A producer with the same name may publish during the wait. @throws TransportError */
  async #awaitAdmission(producer: ProducerHandle): Promise<void> {
    await producer.admitted();
    this.#recordSequenceId(producer.lastSequenceId);
  }

  /** Reconnects immediately, like Pulsar's clients, to keep exclusive access or the place in the queue for it. */
  #reconnectProducer(topic: string): void {
    const index = this.#producers.findIndex((producer) => producer.topic === topic);
    if (this.#closed || this.#producers[index]?.isDisconnected !== true) return;
    this.#awaitProducerReady(index).catch(() => {
      // The next publish retries and reports the error.
    });
  }

  /** Resolves when the producer may publish. Reconnects it if needed, unless it was fenced. @throws TransportError */
  async #awaitProducerReady(index: number): Promise<ProducerHandle> {
    for (;;) {
      const producer = this.#producers[index] as ProducerHandle;
      try {
        await this.#awaitAdmission(producer);
        return producer;
      } catch (error) {
        if (!producer.isDisconnected) throw error;
      }
      this.#getOrReconnectProducer(index);
    }
  }

  /** The partition's producer, replaced first if the broker has disconnected it. @throws TransportError */
  #getOrReconnectProducer(index: number): ProducerHandle {
    const { topic, producerName, isDisconnected } = this.#producers[index] as ProducerHandle;
    if (isDisconnected) this.#producers[index] = this.#connectProducer(topic, producerName);
    return this.#producers[index] as ProducerHandle;
  }

  async #addProducer(topic: string): Promise<void> {
    const index = this.#producers.push(this.#connectProducer(topic, this.#deps.producerName)) - 1;
    await this.#awaitProducerReady(index);
  }

  #queuePartitionUpdate(): void {
    this.#partitionUpdateChain = this.#partitionUpdateChain.then(() => this.#connectNewPartitions());
  }

  /** Keys are routed to the existing partitions until the new partitions are available. */
  async #connectNewPartitions(): Promise<void> {
    try {
      for (const topic of this.#topicSource.topics().slice(this.#producers.length)) {
        const producer = this.#connectProducer(topic, this.#deps.producerName);
        this.#connectingProducer = producer;
        await this.#awaitAdmission(producer);
        this.#producers.push(producer);
      }
    } catch {
      this.#partitionRetry.set(PARTITION_CONNECT_RETRY_MS);
    }
  }
}
