// Adapts the wire client to the Transport port.
import { TransportError } from '../../core/base/errors.js';
import type { ReceivedMessage } from '../../core/message/message.js';
import { resolveBatching, type ProducerOptions } from '../../core/message/producer-options.js';
import { COMPACTION_SUBSCRIPTION, type SubscriptionSpec } from '../../core/message/subscription-spec.js';
import type {
  Capability,
  Publisher,
  PublisherRequest,
  ReaderOptions,
  ReaderStart,
  Subscription,
  TopicReader,
  Transport,
  TransportObserver,
} from '../../ports/transport.js';
import type { Transaction, TransactionOptions } from '../../ports/transaction.js';
import { toSchemaInfo } from './cluster/topic-schema.js';
import { WireClient } from './wire-client.js';
import type { WireOptions } from './network/wire-options.js';
import type { SchemaInfo } from '../../core/message/schemas/schema-info.js';

const CAPABILITIES: ReadonlySet<Capability> = new Set<Capability>([
  'ack-receipts',
  'cumulative-ack',
  'redelivery-count',
  'delayed-delivery',
  'flow-pause',
  'pattern-subscriptions',
  'transactions',
]);

/**
 * Creates a transport that speaks Pulsar's binary protocol, without a native addon. It connects on first use.
 * @throws ConfigurationError if an option is invalid.
 * @example
 * const transport = wire({ serviceUrl: 'pulsar://localhost:6650' });
 */
export function wire(options: WireOptions): WireTransport {
  return new WireTransport(new WireClient(options));
}

export class WireTransport implements Transport {
  readonly name = 'wire';
  readonly capabilities: ReadonlySet<Capability>;
  readonly client: WireClient;

  constructor(client: WireClient) {
    this.client = client;
    this.capabilities = client.speaksOrderedNegativeAck
      ? new Set<Capability>([...CAPABILITIES, 'ordered-negative-ack'])
      : CAPABILITIES;
  }

  get maxMessageBytes(): number {
    return this.client.maxMessageBytes;
  }

  /** @internal */
  get configuredUrl(): string {
    return this.client.configuredUrl;
  }

  async subscribe({ topics, pattern, ...spec }: SubscriptionSpec): Promise<Subscription> {
    const opened = await this.client.openSubscription(
      pattern === undefined ? { ...spec, topics } : { ...spec, pattern },
    );
    const [topic] = spec.transactionalAcks === true ? opened.topics() : [];
    if (topic !== undefined) this.client.warnIfTransactionEndResendDenied(topic, spec.subscription);
    return opened;
  }

  /** Sends one entry per message by default, because the broker dispatches and redelivers whole entries. */
  publisher(topic: string, { batching, ...request }: PublisherRequest = {}): Promise<Publisher> {
    return this.client.publisher(topic, {
      ...request,
      batching: resolveBatching(batching) ?? false,
    });
  }

  unsupportedOptions({ encryptWith = [] }: ProducerOptions): readonly string[] {
    return this.client.encryptionProblems(encryptWith);
  }

  newTransaction(options?: TransactionOptions): Promise<Transaction> {
    return this.client.newTransaction(options);
  }

  listTopics(namespace: string): Promise<readonly string[]> {
    return this.client.listTopics(namespace);
  }

  /** @internal */
  noteTopics(topics: readonly string[]): void {
    this.client.inspector.noteTopics(topics);
  }

  /** @internal */
  listPartitions(topic: string): Promise<readonly string[] | undefined> {
    return this.client.inspector.listPartitions(topic);
  }

  isTopicMissing(topic: string): Promise<boolean> {
    return this.client.isTopicMissing(topic);
  }

  isAutoCreationOff(topic: string): Promise<boolean> {
    return this.client.inspector.isAutoCreationOff(topic);
  }

  /** @internal */
  ping(topic: string): Promise<unknown> {
    return this.client.inspector.ping(topic);
  }

  /** @internal */
  backlogOf(topic: string, subscription: string): Promise<number> {
    return this.client.backlogOf(topic, subscription);
  }

  /** @internal */
  reader(topic: string, start: ReaderStart, prefetch?: number, options?: ReaderOptions): Promise<TopicReader> {
    return this.client.reader({ ...options, topic, start, prefetch });
  }

  /** @internal */
  exclusiveReader(partition: string, name: string): Promise<TopicReader> {
    return this.client.exclusiveReader(partition, name);
  }

  /** Subscribes as the compactor does, because a worker may have no access to the admin API. @internal */
  async createCompactionSubscription(topic: string): Promise<void> {
    try {
      const opened = await this.client.openSubscription({
        topics: [topic],
        subscription: COMPACTION_SUBSCRIPTION,
        type: 'exclusive',
        initialPosition: 'earliest',
        prefetch: 0,
        // Another worker may be starting a handler with a schema at this moment.
        acceptsAnySchema: true,
      });
      await opened.close();
    } catch (error) {
      // The compactor or another worker is connected, so the subscription exists.
      if (!(error instanceof TransportError) || error.code !== 'CONSUMER_BUSY') throw error;
    }
  }

  /** @internal */
  async hasScalableTopic(topic: string): Promise<boolean> {
    return (await this.client.inspector.segmentsOf(topic)) !== undefined;
  }

  /** @internal */
  decryptRawEntry(
    letter: ReceivedMessage,
    originTopic: string,
  ): Promise<readonly ReceivedMessage[] | string | undefined> {
    return this.client.decryptRawEntry(letter, originTopic);
  }

  supportsSchema(): boolean {
    return true;
  }

  async schemaOf(topic: string, version?: string): Promise<SchemaInfo | undefined> {
    return toSchemaInfo(await this.client.topicSchema(topic, version));
  }

  observe(observer: TransportObserver): void {
    this.client.observe(observer);
  }

  destroy(): void {
    this.client.destroy();
  }

  close(): Promise<void> {
    return this.client.close();
  }
}
