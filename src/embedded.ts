// Entry point `pulsework/embedded`: the in-process broker and its transport.
import { memoryMetadataStore } from './stores/memory/memory-metadata-store.js';
import {
  embedded as embeddedOn,
  type EmbeddedOptions,
  type EmbeddedTransport,
} from './transports/embedded/embedded-transport.js';

export { EmbeddedBroker } from './broker/embedded-broker.js';
export type { EmbeddedBrokerOptions } from './broker/embedded-broker.js';
export type { AccessMode } from './core/message/access-mode.js';
export type { ConsumerRequest, ForceOption, ProducerRequest } from './broker/topics/broker-requests.js';
export type { ChunkOrigin } from './broker/log/entry.js';
export type { ProducerHandle } from './broker/clients/producer-handle.js';
export type { TopicsChanged } from './broker/topics/topic-registry.js';
export type { BrokerOptions } from './broker/base/broker-options.js';
export type { ConsumerSink, DeliveredEntry } from './broker/dispatch/broker-consumer.js';
export type { ConsumerHandle } from './broker/clients/consumer-handle.js';
export type { AcknowledgementRecord, BrokerStore, EntryAddress, Stored } from './broker/log/broker-store.js';
export type { ConsumerStats, ProducerStats, SubscriptionStats, TopicStats } from './broker/topics/topic-stats.js';
export { EmbeddedTransport } from './transports/embedded/embedded-transport.js';
export { memoryMetadataStore } from './stores/memory/memory-metadata-store.js';
export type { BrokerTransactionOptions, BrokerTransactions } from './broker/transactions/broker-transactions.js';
export type { CoordinatorOptions } from './broker/transactions/coordinator-options.js';
export type { EmbeddedOptions, EmbeddedPublisherOptions } from './transports/embedded/embedded-transport.js';
export type { EmbeddedPublisher } from './transports/embedded/embedded-publisher.js';
export type { EmbeddedSubscription } from './transports/embedded/embedded-subscription.js';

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
