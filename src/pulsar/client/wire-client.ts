// The standalone client for Pulsar's binary protocol. `WireTransport` adapts it to the runtime.
import { isSchemaRejection } from '../../core/client/message-copies.js';
import { DelayedDeliveryBuffer } from './standalone/delayed-delivery-buffer.js';
import { fullTopicName, isScalableTopic, withDomain } from '../../core/message/topic-name.js';
import { READER_SUBSCRIPTION_PREFIX, supportsIndividualRedelivery } from '../../core/message/subscription-spec.js';
import type { Transaction, TransactionOptions } from '../../ports/transaction.js';
import type { TransportObserver } from '../../ports/transport.js';
import { ClusterInspector } from './cluster/cluster-inspector.js';
import { findEquivalentSchema } from './cluster/equivalent-schema.js';
import { isMissingAndNotAutoCreated, topicExists } from './cluster/missing-topic.js';
import type { ReceivedMessage } from '../../core/message/message.js';
import { decryptRawEntry } from './consumer/entries/raw-entry.js';
import { DEFAULT_MAX_MESSAGE_BYTES } from './network/connection.js';
import { retryTransient } from './network/retry-transient.js';
import {
  resolvePublisherOptions,
  type ResolvedPublisherOptions,
  type WirePublisherOptions,
} from './producer/publisher-options.js';
import { alreadyClosedError, connectionLostError, requiredSubscriptionPrefix } from './network/server-errors.js';
import { NamedTopicSource, PatternTopicSource } from './cluster/topic-source.js';
import { fetchSchema, toSchemaData, toSchemaInfo, type TopicSchema } from './cluster/topic-schema.js';
import { resolveTransactionOptions } from '../shared/transactions/transaction-options.js';
import { WireTransactions } from './cluster/wire-transactions.js';
import { DeadLetterRouter } from './standalone/dead-letter-policy.js';
import { WireConsumer } from './standalone/wire-consumer.js';
import { ConsumerKeyOrdering } from './standalone/wire-consumer-order.js';
import {
  resolveConsumerOptions,
  resolveSubscribeOptions,
  type OrderedSubscribeOptions,
  type ResolvedConsumerOptions,
  type ResolvedSubscriptionOptions,
  type WireConsumerOptions,
} from './standalone/wire-consumer-options.js';
import { ConsumerRedelivery } from './standalone/wire-consumer-redelivery.js';
import { createWireContext, type WireContext } from './cluster/wire-context.js';
import { resolveWireOptions, type WireOptions } from './network/wire-options.js';
import { WirePublisher } from './producer/wire-publisher.js';
import { WireReader } from './standalone/wire-reader.js';
import { resolveReaderOptions, type WireReaderOptions } from './standalone/wire-reader-options.js';
import { WireSubscription } from './consumer/wire-subscription.js';

const EMPTY_CA_WARNING =
  '"tls.ca" is empty, so the default certificate authorities of Node are trusted; set it to PEM text, or omit it';

export class WireClient {
  /** @internal */
  readonly configuredUrl: string;
  readonly #context: WireContext;
  readonly #openResources = new Set<{ close(): Promise<void> }>();
  readonly #transactions: WireTransactions;
  #hasUsedBroker = false;
  #closed = false;
  #closing: Promise<void> | undefined;

  /**
   * Creates a client for use without the runtime. It connects on first use.
   * @throws ConfigurationError if an option is invalid.
   * @example
   * const client = new WireClient({ serviceUrl: 'pulsar://localhost:6650' });
   * const publisher = await client.publisher('orders');
   * await publisher.publish({ payload: Buffer.from('hello'), properties: {} });
   * await client.close();
   */
  constructor(options: WireOptions) {
    this.#context = createWireContext(resolveWireOptions(options));
    this.#transactions = new WireTransactions(this.#context);
    this.configuredUrl = options.serviceUrl;
  }

  /** The broker's message size limit in bytes, or Pulsar's default before the first connection. */
  get maxMessageBytes(): number {
    return this.#context.pool.maxMessageBytes ?? DEFAULT_MAX_MESSAGE_BYTES;
  }

  /** Whether `experimentalOrderedNegativeAck` is set. A subscription's state shows whether the broker supports it. */
  get speaksOrderedNegativeAck(): boolean {
    return this.#context.options.experimentalOrderedNegativeAck;
  }

  /** @internal */
  get inspector(): ClusterInspector {
    return new ClusterInspector(this.#context);
  }

  /** One problem for each of these key names that `encryptionKeys` lacks. */
  encryptionProblems(names: readonly string[]): readonly string[] {
    return this.#context.options.encryption.missingKeys(names);
  }

  /** @internal */
  decryptRawEntry(
    letter: ReceivedMessage,
    originTopic: string,
  ): Promise<readonly ReceivedMessage[] | string | undefined> {
    return decryptRawEntry(letter, originTopic, this.#context.options);
  }

  /** Sends stalls to `observer`, and log lines too unless the client has its own logger. */
  observe(observer: TransportObserver): void {
    this.#context.reports.observe(observer);
  }

  /**
   * Opens a consumer on each topic or partition. Resolves once the broker has confirmed all of them.
   * @throws ConfigurationError; TransportError, see `Transport.subscribe`.
   * @example
   * const consumer = await client.subscribe({ topics: ['orders'], subscription: 'billing' });
   * const message = await consumer.receive(AbortSignal.timeout(5_000));
   * if (message !== undefined) await consumer.acknowledge([message.id]);
   */
  async subscribe(options: WireConsumerOptions): Promise<WireConsumer> {
    this.#checkOpen();
    const resolved = resolveConsumerOptions(options, this.#context.options);
    return this.#trackResource(this.#createConsumer(await this.#openSubscription(resolved), resolved));
  }

  /** Like `subscribe`, without redelivery delays or an ack timeout. For callers that manage those, like the runtime. */
  async openSubscription(options: OrderedSubscribeOptions): Promise<WireSubscription> {
    this.#checkOpen();
    return this.#trackResource(
      await this.#openSubscription(resolveSubscribeOptions(options, this.#context.options.random)),
    );
  }

  /**
   * Opens a producer on each partition.
   * @param topic a short or full topic name.
   * @throws ConfigurationError; TransportError, see `Transport.publisher`.
   */
  async publisher(topic: string, options: WirePublisherOptions = {}): Promise<WirePublisher> {
    this.#checkOpen();
    const full = this.#resolveTopic(topic);
    const resolved = resolvePublisherOptions(full, options);
    await this.#connect();
    const open = (schema: ResolvedPublisherOptions['schema']): Promise<WirePublisher> =>
      WirePublisher.open(this.#context, full, {
        options: { ...resolved, schema },
        maxMessageBytes: () => this.maxMessageBytes,
        forget: (closed) => void this.#openResources.delete(closed),
      });
    const publisher = await open(resolved.schema).catch(async (error: unknown) => {
      const registered = isSchemaRejection(error)
        ? await findEquivalentSchema(options.schema, (version) => this.topicSchema(full, version))
        : undefined;
      if (registered === undefined) throw error;
      return open(toSchemaData(registered));
    });
    return this.#trackResource(publisher);
  }

  /**
   * Reads a topic without a durable subscription. A reader affects no other subscription and leaves no state on the broker.
   * @throws ConfigurationError; TransportError, see `Transport.subscribe`.
   * @example
   * const reader = await client.reader({ topic: 'orders', start: 'earliest' });
   * const first = await reader.read(AbortSignal.timeout(5_000));
   */
  reader(options: WireReaderOptions): Promise<WireReader> {
    return this.#openReader(options, undefined);
  }

  /** See `BrowsingTransport.exclusiveReader`. @internal */
  exclusiveReader(topic: string, name: string): Promise<WireReader> {
    const options = { topic, start: 'latest', prefetch: 1, deliverUnreadable: true, acceptsAnySchema: true } as const;
    return this.#openReader(options, READER_SUBSCRIPTION_PREFIX + name);
  }

  /** @param fixedSubscription replaces the random name of the reader's subscription. */
  async #openReader(options: WireReaderOptions, fixedSubscription: string | undefined): Promise<WireReader> {
    this.#checkOpen();
    const resolved = resolveReaderOptions(options, this.#context.options.random);
    const name = fixedSubscription ?? resolved.spec.subscription;
    this.#resolveTopic(options.topic);
    await this.#connect();
    const open = (subscription: string): Promise<WireReader> =>
      WireReader.open(
        this.#context,
        { ...resolved, spec: { ...resolved.spec, subscription } },
        (closed) => void this.#openResources.delete(closed),
      );
    const reader = await open(name).catch((error: unknown) => {
      const role = requiredSubscriptionPrefix(error);
      if (role === undefined) throw error;
      return open(`${role}-${name}`);
    });
    return this.#trackResource(reader);
  }

  /**
   * Returns a schema of the topic, or undefined if there is none.
   * @param topic a short or full topic name.
   * @param version the `schemaVersion` of a message. Defaults to the latest version.
   * @throws PulseworkError TOPIC_NAME_INVALID; TransportError
   */
  async topicSchema(topic: string, version?: string): Promise<TopicSchema | undefined> {
    this.#checkOpen();
    const full = this.#resolveTopic(topic);
    const { options, pool, migrations } = this.#context;
    const [number, cluster] = migrations.locateSchema(full, version);
    const schema = await retryTransient(
      () => pool.askService((host) => fetchSchema(host, full, number), { cluster }),
      options,
    );
    await this.#fetchMaxMessageSize(full);
    return schema;
  }

  /**
   * Returns the full names of a namespace's persistent topics, with each partition listed separately.
   * @param namespace `tenant/namespace`.
   * @throws TransportError
   */
  async listTopics(namespace: string): Promise<readonly string[]> {
    this.#checkOpen();
    this.#resolveTopic(`${namespace}/lookup`);
    const { options, pool } = this.#context;
    const answer = await retryTransient(
      () => pool.askService((host) => host.request('GET_TOPICS_OF_NAMESPACE', { namespace }, namespace)),
      options,
    );
    if (answer.name === 'GET_TOPICS_OF_NAMESPACE_RESPONSE') return answer.body.topics ?? [];
    throw connectionLostError(`cannot list the topics of ${namespace}: unexpected response ${answer.name}`);
  }

  /** Whether the topic does not exist and the broker would not create it. Creates nothing. */
  async isTopicMissing(topic: string): Promise<boolean> {
    const full = this.#resolveTopic(topic);
    const classic = isScalableTopic(full) ? withDomain('persistent', full) : full;
    // The broker's policy for automatic creation covers both kinds of topic.
    return (
      (await isMissingAndNotAutoCreated(this.#context, classic)) &&
      (await this.inspector.segmentsOf(full)) === undefined
    );
  }

  /** See `Transport.backlogOf`. The binary protocol reports a backlog only to a consumer. @internal */
  async backlogOf(topic: string, subscription: string): Promise<number> {
    if (!(await topicExists(this.#context, this.#resolveTopic(topic)))) return 0;
    const opened = await this.openSubscription({
      topics: [topic],
      subscription,
      prefetch: 0,
      initialPosition: 'latest',
    });
    try {
      return [...(await opened.backlogExtents()).values()].reduce((sum, { entries = 0 }) => sum + entries, 0);
    } finally {
      await opened.close();
    }
  }

  /**
   * Starts a transaction. Pass it to `publish` and `acknowledge`, then commit or abort it. Keep it short: until it
   * ends, consumers of its topics receive nothing published after its first message.
   * @throws ConfigurationError; TransportError TRANSACTIONS_UNAVAILABLE, or CALL_TIMED_OUT, which can also mean that
   * the broker has too many open transactions.
   */
  async newTransaction(options: TransactionOptions = {}): Promise<Transaction> {
    this.#checkOpen();
    const resolved = resolveTransactionOptions(options);
    this.#resolveTopic('pulsar/system/transaction_coordinator_assign');
    return this.#trackResource(
      await this.#transactions.begin(resolved, (ended) => void this.#openResources.delete(ended)),
    );
  }

  /** @internal */
  warnIfTransactionEndResendDenied(topic: string, subscription: string): void {
    if (!isScalableTopic(topic)) this.#transactions.checkOutcomeResendAllowed({ topic, subscription });
  }

  /** Aborts open transactions and closes all consumers, publishers, readers and connections. Every call waits for that. */
  close(): Promise<void> {
    return (this.#closing ??= this.#close());
  }

  async #close(): Promise<void> {
    this.#closed = true;
    this.#context.reports.close();
    await Promise.all([...this.#openResources].map((opened) => opened.close()));
    await this.#transactions.close();
    await this.#context.pool.close();
    this.#context.options.logger?.close();
  }

  /** Closes at once, without waiting for the broker. Pending calls fail, and a pending `close()` resolves. */
  destroy(): void {
    this.#transactions.destroy();
    void Promise.allSettled([this.close(), this.#context.pool.destroy()]);
  }

  async #openSubscription(resolved: ResolvedSubscriptionOptions): Promise<WireSubscription> {
    const { spec, pattern } = resolved;
    // A lookup does not create the topic.
    for (const topic of pattern === undefined ? spec.topics : [`${pattern.namespace}/lookup`]) {
      this.#resolveTopic(topic);
    }
    await this.#connect();
    // A pattern may match no topic yet.
    if (pattern !== undefined) await this.#fetchMaxMessageSize(fullTopicName(`${pattern.namespace}/lookup`));
    const source =
      pattern === undefined
        ? new NamedTopicSource(this.#context, spec.topics, resolved)
        : new PatternTopicSource(this.#context, pattern, resolved);
    const forget = (closed: WireSubscription): void => void this.#openResources.delete(closed);
    return WireSubscription.open(this.#context, spec, { source, forget });
  }

  #createConsumer(subscription: WireSubscription, { spec, ...resolved }: ResolvedConsumerOptions): WireConsumer {
    const { options } = this.#context;
    const deadLetters =
      resolved.deadLetterPolicy &&
      new DeadLetterRouter({
        policy: resolved.deadLetterPolicy,
        subscription: spec.subscription,
        transport: {
          publisher: (topic, request) => this.publisher(topic, { ...request, batching: false }),
          schemaOf: async (topic, version) => toSchemaInfo(await this.topicSchema(topic, version)),
        },
        acknowledge: (id) => consumer.acknowledge([id]),
      });
    const early = resolved.delaysDeliveryInClient ? new DelayedDeliveryBuffer(options.clock) : undefined;
    const redelivery = new ConsumerRedelivery(
      {
        subscription,
        early,
        deadLetters,
        redeliversIndividually: supportsIndividualRedelivery(spec.type),
        subject: `subscription "${spec.subscription}"`,
        onRedeliveryRequested: (ids) => order?.redeliveryRequested(ids),
      },
      resolved.redelivery,
      options,
    );
    const keepsOrder = (spec.orderedNegativeAck ?? 'disabled') !== 'disabled';
    const { usesOrderedProcessingAdmission } = resolved;
    const parts = { subscription, redelivery, clock: options.clock, hasAdmission: usesOrderedProcessingAdmission };
    const order = keepsOrder ? new ConsumerKeyOrdering(parts) : undefined;
    const forget = (closed: WireConsumer): void => void this.#openResources.delete(closed);
    const consumer: WireConsumer = new WireConsumer(subscription, { redelivery, order, early, forget });
    return consumer;
  }

  /** Returns the topic's full name, and records it for finding a broker through an HTTP service URL. */
  #resolveTopic(topic: string): string {
    const full = fullTopicName(topic);
    this.#context.pool.discovery?.note(full);
    return full;
  }

  async #connect(): Promise<void> {
    const { options, pool } = this.#context;
    if (options.tls?.hasEmptyCa === true && !this.#hasUsedBroker) options.logger?.warn(EMPTY_CA_WARNING);
    this.#hasUsedBroker = true;
    await retryTransient(() => pool.toService(), options);
  }

  /** A proxy reports the limit only on a connection to a broker. After a failure, the next producer or consumer learns it. */
  async #fetchMaxMessageSize(topic: string): Promise<void> {
    const { pool, lookup } = this.#context;
    if (pool.maxMessageBytes === undefined) await lookup.ownerOrAnyBrokerFor(topic).catch(() => undefined);
  }

  /** Tracks a new resource, or closes it if `close()` was called while it was opening. */
  async #trackResource<T extends { close(): Promise<void> }>(opened: T): Promise<T> {
    this.#openResources.add(opened);
    if (!this.#closed) return opened;
    await opened.close();
    throw alreadyClosedError('the wire client');
  }

  #checkOpen(): void {
    if (this.#closed) throw alreadyClosedError('the wire client');
  }
}
