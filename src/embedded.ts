// Entry point `pulsework/embedded`: the in-process broker and its transport.
import { memoryMetadataStore } from './stores/memory/memory-metadata-store.js';
import {
  embedded as embeddedOn,
  type EmbeddedOptions,
  type EmbeddedTransport,
} from './pulsar/embedded/embedded-transport.js';

export { EmbeddedBroker } from './pulsar/broker/embedded-broker.js';
export type { EmbeddedBrokerOptions } from './pulsar/broker/embedded-broker.js';
export type { AccessMode } from './core/message/access-mode.js';
export type { ConsumerRequest, ForceOption, ProducerRequest } from './pulsar/broker/topics/broker-requests.js';
export type { ChunkOrigin } from './pulsar/broker/log/entry.js';
export type { ProducerHandle } from './pulsar/broker/clients/producer-handle.js';
export type { TopicsChanged } from './pulsar/broker/topics/topic-registry.js';
export type { BrokerOptions } from './pulsar/broker/base/broker-options.js';
export type { ConsumerSink, DeliveredEntry } from './pulsar/broker/dispatch/broker-consumer.js';
export type { ConsumerHandle } from './pulsar/broker/clients/consumer-handle.js';
export type { AcknowledgementRecord, BrokerStore, EntryAddress, Stored } from './pulsar/broker/log/broker-store.js';
export type {
  ConsumerStats,
  ProducerStats,
  SubscriptionStats,
  TopicStats,
} from './pulsar/broker/topics/topic-stats.js';
export { EmbeddedTransport } from './pulsar/embedded/embedded-transport.js';
export { memoryMetadataStore } from './stores/memory/memory-metadata-store.js';
export type { BrokerTransactionOptions, BrokerTransactions } from './pulsar/broker/transactions/broker-transactions.js';
export type { CoordinatorOptions } from './pulsar/broker/transactions/coordinator-options.js';
export type { EmbeddedOptions, EmbeddedPublisherOptions } from './pulsar/embedded/embedded-transport.js';
export type { EmbeddedPublisher } from './pulsar/embedded/embedded-publisher.js';
export type { EmbeddedSubscription } from './pulsar/embedded/embedded-subscription.js';

/**
 * Creates a transport backed by an in-process broker, with transaction support.
 *
 * It ignores `compression`, `sendTimeoutMs`, `encryptWith`, `readCompacted`, `subscriptionProperties` and replication.
 * With a durable store, it rejects `encryptWith`. To run several runtimes on one broker, create an `EmbeddedBroker`,
 * pass it to each as `broker`, and close it last. Its methods also manage topics.
 * @throws ConfigurationError if an option is invalid or unknown.
 * @example
 * const runtime = await Runtime.start({ transport: embedded(), handlers: [billing] });
 */
export function embedded(options: EmbeddedOptions = {}): EmbeddedTransport {
  return embeddedOn(options, memoryMetadataStore);
}
