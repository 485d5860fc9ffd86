// An in-process Pulsar broker. Only calls and timers drive it, so it is deterministic with a FakeClock.
import { exclusiveProducerText } from '../../core/base/broker-texts.js';
import { supportsIndividualRedelivery } from '../../core/message/subscription-spec.js';
import type { EncodedMessage } from '../../core/message/message.js';
import type { MessageId } from '../../core/message/message-id.js';
import type { BrokerStore, Stored, StoredBroker } from '../../ports/broker-store.js';
import type { Clock } from '../../ports/clock.js';
import { notSupported, producerBusy } from './base/broker-errors.js';
import { BrokerConsumer, type ConsumerSink } from './dispatch/broker-consumer.js';
import { BrokerFaults, type InjectedFaults } from './clients/broker-faults.js';
import { resolveBrokerOptions, type BrokerOptions, type ResolvedBrokerOptions } from './base/broker-options.js';
import { BrokerWarnings } from './base/broker-warnings.js';
import { BrokerProducer } from './topics/broker-producer.js';
import {
  checkConsumerRequest,
  checkExpireMessagesArguments,
  checkForceOption,
  checkOrigin,
  checkPartitionCount,
  checkProducerRequest,
  checkSubscriptionName,
  type ConsumerRequest,
  type ForceOption,
  type ProducerRequest,
} from './topics/broker-requests.js';
import { BrokerLifecycle } from './broker-lifecycle.js';
import { isDurable, memoryStore } from './log/broker-store.js';
import { BrokerTopic } from './topics/broker-topic.js';
import { ConsumerHandle } from './clients/consumer-handle.js';
import type { EntryOrigin } from './log/entry.js';
import { checkBatch, checkMessage } from './log/entry-factory.js';
import type { FaultOptions } from './clients/fault-options.js';
import { ConsumerConnection } from './clients/consumer-connection.js';
import { LedgerIdAllocator } from './log/ledger-id-allocator.js';
import { startMessageExpiry } from './topics/message-expiry.js';
import { ProducerHandle } from './clients/producer-handle.js';
import { TopicRegistry, type TopicsChanged } from './topics/topic-registry.js';
import { internalStats, type InternalStats } from './internal-stats.js';
import { topicStats, type TopicStats } from './topics/topic-stats.js';
import { BrokerTransactions, type BrokerTransactionOptions } from './transactions/broker-transactions.js';
import type { PendingAckStoreProvider } from './transactions/pending-ack-store.js';
import { DispatchScheduler } from './dispatch/dispatch-scheduler.js';
import { isNonPersistentName, withNonPersistentEntryIds } from './topics/non-persistent-topic.js';
import { SchemaRecords } from './topics/schema-records.js';
import { SchemaRegistry } from './topics/schema-registry.js';
import { whenAllStored } from './topics/topic-subscription.js';

const VOLATILE_TRANSACTIONS_WARNING =
  'the broker is durable but its transactions are in memory, so a crash can lose committed messages; ' +
  'omit "transactions", or set its "store" to the "metadata" of the durable store';

export interface EmbeddedBrokerOptions extends BrokerOptions {
  readonly clock: Clock;
  /**
   * Storage for topics. A durable store such as `sqliteStore()` requires `open()` and `close()`. @default memory only
   */
  readonly store?: BrokerStore | undefined;
  /**
   * Transaction storage and settings. Do not combine an in-memory transaction store with a durable `store`, or a crash
   * can lose committed messages. @default the `metadata` of a durable store; without one, transactions are disabled
   */
  readonly transactions?: BrokerTransactionOptions | undefined;
  /** Stores pending acks for externally coordinated transactions. @default the provider of `transactions` */
  readonly pendingAcks?: PendingAckStoreProvider | undefined;
}

export class EmbeddedBroker {
  /** See `Transport.onPeerClosed`. @internal */
  readonly transportCloseListeners: Set<() => void> = new Set();
  /** Called with the topic of each new consumer or reader. @internal */
  onSubscribe: ((topic: string) => void) | undefined;
  readonly options: ResolvedBrokerOptions;
  readonly clock: Clock;
  /** The schema versions of each topic. */
  readonly schemas: SchemaRegistry;
  /** @internal */
  readonly warnings: BrokerWarnings = new BrokerWarnings();
  readonly #schemaRecords: SchemaRecords | undefined;
  readonly #store: BrokerStore;
  /** Undefined if transactions are disabled. */
  readonly transactions: BrokerTransactions | undefined;
  readonly #pendingAckStoreProvider: PendingAckStoreProvider | undefined;
  /** Only one broker uses a store at a time, so transactions from earlier brokers have no owner. */
  readonly #hasExclusiveStore: boolean;
  readonly #scheduler = new DispatchScheduler();
  readonly #faults = new BrokerFaults();
  readonly #topicRegistry: TopicRegistry;
  readonly #lifecycle: BrokerLifecycle;
  readonly #ledgerIdAllocator: LedgerIdAllocator;
  readonly #stopMessageExpiry: () => void;
  #lastProducerId = 0;
  #producerNamePrefix = 'embedded';
  #internalProducerName = 'embedded-broker';
  #lastSequenceId = -1;

  /** @throws ConfigurationError */
  constructor(options: EmbeddedBrokerOptions) {
    this.options = resolveBrokerOptions(options);
    this.clock = options.clock;
    this.#ledgerIdAllocator = new LedgerIdAllocator(this.clock.now());
    this.#store = options.store ?? memoryStore;
    const metadata = isDurable(this.#store) ? this.#store.metadata : undefined;
    const transactions = options.transactions ?? (metadata && { store: metadata });
    this.#hasExclusiveStore = transactions?.store === metadata;
    this.transactions = transactions && new BrokerTransactions(transactions, this.clock, metadata);
    this.#pendingAckStoreProvider = options.pendingAcks ?? this.transactions?.pendingAcks;
    this.#schemaRecords = metadata && new SchemaRecords(metadata);
    this.schemas = new SchemaRegistry({
      records: this.#schemaRecords,
      warnings: this.warnings,
      isInUse: (name) => this.#topicRegistry.isInUse(name),
    });
    this.#lifecycle = new BrokerLifecycle(this.#store, {
      open: (stored) => this.#loadRecords(stored),
      restore: (stored) => this.#restore(stored),
      close: () => this.#closeRecords(),
    });
    this.#topicRegistry = new TopicRegistry({
      create: (name) => this.#createTopic(name),
      defer: (report) => this.#scheduler.later(report),
      onChange: (change) => this.#lifecycle.recordChange(change),
    });
    this.#stopMessageExpiry = startMessageExpiry(this.clock, this.options.messageTtlMs, () =>
      this.#topicRegistry.all(),
    );
  }

  /** Whether messages are kept only in memory. */
  get isVolatile(): boolean {
    return !isDurable(this.#store);
  }

  /**
   * False until a durable store is loaded, and after it is closed. An in-memory broker is always open. Other operations
   * fail while it is false.
   */
  get isOpen(): boolean {
    return this.#lifecycle.isOpen;
  }

  /**
   * Loads the durable store. `embedded()` calls this automatically. Idempotent.
   * @throws Errors from the store's `open`, such as PulseworkError STORE_LOCKED; TransportError ALREADY_CLOSED.
   */
  open(): Promise<void> {
    return this.#lifecycle.open();
  }

  /** Resolves when all changes so far, including synchronous calls, are durable. Undefined if they already are. */
  written(): Stored {
    const changes = this.#lifecycle.whenChangesPersisted();
    const schemas = this.#schemaRecords?.written();
    return schemas === undefined ? changes : whenAllStored([changes, schemas]);
  }

  /** Waits for pending writes and releases the durable store. Idempotent. */
  close(): Promise<void> {
    this.#stopMessageExpiry();
    return this.#lifecycle.close();
  }

  /**
   * Creates a partitioned topic from a short or full name.
   * @throws TransportError NOT_SUPPORTED if the topic exists.
   */
  createPartitionedTopic(name: string, partitions: number): void {
    checkPartitionCount('createPartitionedTopic', partitions);
    this.#registryOrThrowIfNotOpen.createPartitioned(this.fullName(name), partitions);
  }

  /**
   * Increases the partition count. Passing the current count does nothing. New partitions inherit the first partition's
   * subscriptions, starting at the earliest message. Clients find them within 60 s, and keys may then route
   * differently.
   * @throws TransportError NOT_SUPPORTED for a lower count or a non-partitioned topic.
   */
  growPartitions(name: string, partitions: number): void {
    checkPartitionCount('growPartitions', partitions);
    this.#registryOrThrowIfNotOpen.increasePartitions(this.fullName(name), partitions);
  }

  /** Resolves a topic name to its full form. @throws PulseworkError TOPIC_NAME_INVALID. */
  fullName(name: string): string {
    return this.#topicRegistry.fullName(name);
  }

  /** Returns the full names of all topics, listing each partition separately. */
  topics(): readonly string[] {
    return this.#registryOrThrowIfNotOpen.names();
  }

  /** Creates a topic without partitions, unless it exists. @internal */
  createTopic(name: string): void {
    this.#registryOrThrowIfNotOpen.getOrCreate(this.fullName(name));
  }

  /** Whether a topic or partition exists. False for the base name of a partitioned topic. */
  hasTopic(name: string): boolean {
    return this.#registryOrThrowIfNotOpen.has(this.fullName(name));
  }

  /**
   * Calls `changed` soon after topics are created or deleted.
   * @returns A function that stops watching.
   */
  watchTopics(changed: TopicsChanged): () => void {
    return this.#registryOrThrowIfNotOpen.watch(changed);
  }

  /** Returns a topic's partition names, or its own name if it is not partitioned. Creates a missing topic. */
  partitionsOf(name: string): readonly string[] {
    const full = this.fullName(name);
    if (this.#registryOrThrowIfNotOpen.partitionCount(full) === 0) this.#registryOrThrowIfNotOpen.getOrCreate(full);
    return this.#registryOrThrowIfNotOpen.partitionNames(full);
  }

  /** Returns the number of partitions, or 0 if the topic is not partitioned or does not exist. */
  partitionCount(name: string): number {
    return this.#registryOrThrowIfNotOpen.partitionCount(this.fullName(name));
  }

  /**
   * Deletes a topic with its partitions, subscriptions and backlog. Clients that reconnect recreate it, with each
   * partition as a standalone topic.
   * @throws TransportError TOPIC_NOT_FOUND; NOT_ALLOWED while clients are connected, unless `force` is set.
   */
  deleteTopic(name: string, options: ForceOption = {}): void {
    checkForceOption('deleteTopic', options);
    this.#registryOrThrowIfNotOpen.delete(this.fullName(name), options.force === true);
    this.schemas.delete(this.fullName(name));
  }

  /**
   * Terminates the topic. Publishes fail with TOPIC_TERMINATED, and consumers are notified once everything is
   * acknowledged. Idempotent.
   * @returns The last message id by full partition name, or undefined for an empty partition.
   * @throws TransportError TOPIC_NOT_FOUND.
   */
  terminate(name: string): ReadonlyMap<string, MessageId | undefined> {
    const topics = this.#registryOrThrowIfNotOpen.requireTopicOrPartitions(this.fullName(name));
    return new Map(topics.map((topic) => [topic.name, topic.terminate()]));
  }

  /**
   * Publishes one message without creating a producer. Routes by key, or round-robin without one. The receipt is -1:-1
   * if deduplication finds a duplicate by `origin`.
   * @throws ConfigurationError for an invalid message; TransportError MESSAGE_TOO_LARGE, NOT_SUPPORTED,
   * TOPIC_TERMINATED, NOT_ALLOWED, PRODUCER_BUSY if there is an exclusive producer; PulseworkError TOPIC_NAME_INVALID.
   */
  async publish(topic: string, message: EncodedMessage, origin?: EntryOrigin): Promise<MessageId> {
    checkMessage(message);
    if (origin !== undefined) checkOrigin(origin);
    const target = this.#resolvePublishTopic(topic, message);
    const copy = target.entryFactory.copy(message);
    const { id, stored } = target.append(
      target.entryFactory.single(copy, target.name, origin ?? this.#nextProducerNameAndSequenceId()),
    );
    if (stored !== undefined) await stored;
    return id;
  }

  /**
   * Stores a producer batch as one entry, routed and hashed by its first message. Rejects delayed messages. The
   * messages get consecutive sequence ids, starting at `origin.sequenceId`.
   */
  async publishBatch(
    topic: string,
    messages: readonly EncodedMessage[],
    origin?: EntryOrigin,
  ): Promise<readonly MessageId[]> {
    checkBatch(messages);
    if (origin !== undefined) checkOrigin(origin);
    const target = this.#resolvePublishTopic(topic, messages[0] as EncodedMessage);
    const copies = messages.map((message) => target.entryFactory.copy(message));
    const { id, stored } = target.append(
      target.entryFactory.batched(copies, target.name, origin ?? this.#nextProducerNameAndSequenceId(copies.length)),
    );
    if (stored !== undefined) await stored;
    return copies.map((_, batchIndex) => ({ ...id, batchIndex }));
  }

  /**
   * Connects a consumer to one topic or partition. Nothing is sent before it grants permits.
   * @throws TransportError CONSUMER_BUSY, TOPIC_NOT_FOUND; ConfigurationError.
   */
  subscribe(request: ConsumerRequest, sink: ConsumerSink): ConsumerHandle {
    checkConsumerRequest(request, sink);
    const topic = this.#requireNonPartitionedTopic(request.topic, 'subscribe');
    const subscription = topic.subscription(request.subscription, request.initialPosition);
    const maxUnacked = supportsIndividualRedelivery(request.type) ? this.options.maxUnackedPerConsumer : Infinity;
    const { consumerName: name, priority = 0, type, stickyRanges, allowOutOfOrder = false, acceptsAnySchema } = request;
    const keyShared = type === 'key-shared' ? { stickyRanges, allowOutOfOrder } : undefined;
    const settings = { name, priority, maxUnacked, keyShared, acceptsAnySchema, nowMs: this.clock.now() };
    const connection = new ConsumerConnection(topic.isVolatile ? withNonPersistentEntryIds(sink) : sink, {
      target: { topic: topic.name, subscription: request.subscription },
      faults: this.#faults,
      clock: this.clock,
      defer: (run) => this.#scheduler.later(run),
    });
    const consumer = new BrokerConsumer(settings, connection);
    subscription.connect(request.type, consumer);
    connection.opened(consumer, () => subscription.disconnect(consumer));
    this.onSubscribe?.(topic.name);
    return new ConsumerHandle(topic, subscription, consumer, connection);
  }

  /**
   * Connects a producer to one topic or partition. With `wait-for-exclusive`, await `ProducerHandle.admitted`.
   * @param disconnected Called when the broker closes the producer and it may reconnect.
   * @throws TransportError PRODUCER_BUSY if the name is in use or the topic has an exclusive producer; PRODUCER_FENCED
   * if `exclusive` is requested while other producers are connected; TOPIC_TERMINATED; TOPIC_NOT_FOUND.
   * @throws ConfigurationError
   */
  producer(request: ProducerRequest, disconnected: () => void = () => undefined): ProducerHandle {
    checkProducerRequest(request, disconnected);
    const topic = this.#requireNonPartitionedTopic(request.topic, 'publish');
    const { producerName: name = this.newProducerName(), accessMode = 'shared' } = request;
    const producer = new BrokerProducer({ name, accessMode, disconnected });
    topic.attach(producer);
    return new ProducerHandle({ topic, producer, faults: this.#faults });
  }

  /**
   * Creates a subscription at the earliest message of each partition, unless it exists. Creates the topic if needed.
   * @throws TransportError NOT_SUPPORTED for a non-persistent topic.
   */
  createSubscription(name: string, subscription: string): void {
    checkSubscriptionName('createSubscription', subscription);
    const full = this.fullName(name);
    if (isNonPersistentName(full)) {
      throw notSupported(`cannot create a durable subscription on non-persistent topic "${full}"`);
    }
    for (const partition of this.partitionsOf(name)) {
      this.#registryOrThrowIfNotOpen.getOrCreate(partition).subscription(subscription, 'earliest');
    }
  }

  /**
   * Deletes a subscription on every partition. A consumer that reconnects recreates it at its `initialPosition`.
   * @throws TransportError TOPIC_NOT_FOUND for an unknown topic or subscription; NOT_ALLOWED while consumers are
   * connected, unless `force` is set.
   */
  deleteSubscription(name: string, subscription: string, options: ForceOption = {}): void {
    checkForceOption('deleteSubscription', options);
    const force = options.force === true;
    const topics = this.#registryOrThrowIfNotOpen.requireTopicOrPartitions(this.fullName(name));
    for (const topic of topics) topic.checkDeletable(subscription, force);
    for (const topic of topics) topic.deleteSubscription(subscription);
  }

  /**
   * Expires the subscription's messages older than `olderThanMs` on every partition, including delivered ones.
   * @throws TransportError TOPIC_NOT_FOUND for an unknown topic or subscription.
   */
  expireMessages(name: string, subscription: string, olderThanMs: number): void {
    checkExpireMessagesArguments(subscription, olderThanMs);
    const topics = this.#registryOrThrowIfNotOpen.requireTopicOrPartitions(this.fullName(name));
    for (const topic of topics) topic.expire(this.clock.now() - olderThanMs, subscription);
  }

  /**
   * Unloads and reloads the topic or all its partitions, as load balancing does. Consumers are disconnected,
   * unacknowledged messages are redelivered and redelivery counts reset. Entries, delivery times and
   * acknowledgements survive, except batch index acknowledgements. Producers continue, and waiting producers keep their
   * order.
   * @throws TransportError TOPIC_NOT_FOUND.
   */
  unload(name: string): void {
    for (const topic of this.#registryOrThrowIfNotOpen.requireTopicOrPartitions(this.fullName(name))) topic.unload();
  }

  /** Simulates a broker restart by unloading all topics. */
  restart(): void {
    for (const topic of this.#registryOrThrowIfNotOpen.all()) topic.unload(true);
  }

  /**
   * Injects faults into later deliveries, acknowledgements and publishes. Stored messages are never lost. Multiple
   * injections combine.
   * @throws ConfigurationError.
   */
  inject(faults: FaultOptions): InjectedFaults {
    return this.#faults.inject(faults, (name) => this.fullName(name));
  }

  /** @throws TransportError TOPIC_NOT_FOUND. */
  stats(name: string): TopicStats {
    const full = this.fullName(name);
    return topicStats(
      full,
      this.#registryOrThrowIfNotOpen.partitionCount(full),
      this.#registryOrThrowIfNotOpen.requireTopicOrPartitions(full),
      this.clock.now(),
    );
  }

  /** Whether the message's whole entry is acknowledged. Undefined if the subscription does not exist. @internal */
  isAcknowledged(subscription: string, { topic, ledgerId, entryId }: MessageId): boolean | undefined {
    const [stored] = this.#registryOrThrowIfNotOpen.requireTopicOrPartitions(topic);
    return stored?.subscriptions.get(subscription)?.cursor.isAcked(stored.log.lastPositionUpTo(ledgerId, entryId));
  }

  /** @throws TransportError TOPIC_NOT_FOUND @internal */
  internalStats(partition: string): InternalStats | undefined {
    const [stored] = this.#registryOrThrowIfNotOpen.requireTopicOrPartitions(partition);
    return stored && internalStats(stored);
  }

  /** Generates a producer name that is unique on this broker. */
  newProducerName(): string {
    this.#lastProducerId += 1;
    return `${this.#producerNamePrefix}-${this.#lastProducerId}`;
  }

  get #registryOrThrowIfNotOpen(): TopicRegistry {
    if (!this.#lifecycle.isOpen) this.#lifecycle.checkOpen();
    return this.#topicRegistry;
  }

  /** Runs before the topics are restored, because they must know whether they have transaction records. */
  async #loadRecords({ topics }: StoredBroker): Promise<void> {
    await this.#schemaRecords?.load();
    if (this.transactions === undefined) return;
    await this.transactions.open(this.#hasExclusiveStore ? topics : undefined);
    const hasUnknownIds = await this.transactions.skipStoredIds(topics);
    if (this.transactions.isLessDurableThanTopics) this.warnings.warn(VOLATILE_TRANSACTIONS_WARNING);
    else if (hasUnknownIds) {
      this.warnings.warn('the transaction store has no record of some stored messages, so they may count as aborted');
    }
  }

  #restore(stored: StoredBroker): void {
    this.#ledgerIdAllocator.skipIdsUpTo(stored.lastLedgerId);
    // A cursor can be in an empty ledger, which the store does not count. It would skip new ledgers with lower ids.
    for (const { subscriptions } of stored.topics) {
      for (const { ledgerId } of subscriptions) this.#ledgerIdAllocator.skipIdsUpTo(ledgerId);
    }
    // Reusing a name from an earlier broker would collide with its sequence ids and chunks.
    const startId = this.#ledgerIdAllocator.next();
    this.#producerNamePrefix = `embedded-${startId}`;
    this.#internalProducerName = `embedded-broker-${startId}`;
    this.#topicRegistry.restore(stored);
    this.schemas.restore(stored);
  }

  async #closeRecords(): Promise<void> {
    await this.#schemaRecords?.written()?.catch(() => undefined);
    if (this.transactions === undefined) return;
    const topics = [...this.#topicRegistry.all()];
    // The next broker will not find the records that these outcomes come from.
    if (this.transactions.isLessDurableThanTopics) {
      await Promise.allSettled(topics.map((topic) => topic.applyTransactionOutcomes()));
    }
    await Promise.all(topics.map((topic) => topic.closeTransactions()));
    await this.transactions.close();
  }

  #resolvePublishTopic(name: string, message: EncodedMessage): BrokerTopic {
    const topic = this.#registryOrThrowIfNotOpen.route(name, message);
    if (topic.producers.isExclusive) throw producerBusy(exclusiveProducerText(topic.name));
    if (message.schema !== undefined) this.schemas.register(topic.name, message.schema);
    return topic;
  }

  /** @throws TransportError NOT_SUPPORTED for a partitioned topic. */
  #requireNonPartitionedTopic(name: string, call: string): BrokerTopic {
    const full = this.fullName(name);
    if (this.#registryOrThrowIfNotOpen.partitionCount(full) > 0) {
      throw notSupported(`topic "${full}" is partitioned: ${call} to one of its partitions instead`);
    }
    return this.#registryOrThrowIfNotOpen.getOrCreate(full);
  }

  #createTopic(name: string): BrokerTopic {
    const { clock, options } = this;
    const context = {
      name,
      clock,
      options,
      store: this.#store,
      pendingAcks: this.#pendingAckStoreProvider,
      scheduler: this.#scheduler,
    };
    const { buffers: transactionBuffers } = this.transactions ?? {};
    return new BrokerTopic({ ...context, transactionBuffers }, () => this.#ledgerIdAllocator.next());
  }

  #nextProducerNameAndSequenceId(messages = 1): EntryOrigin {
    const sequenceId = this.#lastSequenceId + 1;
    this.#lastSequenceId += messages;
    return { producerName: this.#internalProducerName, sequenceId };
  }
}
