// Entry point `pulsework/wire`: Pulsar's binary protocol in TypeScript, without a native addon.
export { WireClient } from './pulsar/client/wire-client.js';
export type { WireConsumerOptions, WireSubscribeOptions } from './pulsar/client/standalone/wire-consumer-options.js';
export type { DeadLetterPolicy } from './pulsar/client/standalone/dead-letter-policy.js';
export type { WireConsumer } from './pulsar/client/standalone/wire-consumer.js';
export type { AccessMode } from './core/message/access-mode.js';
export type { BatchingOptions, Routing, WirePublisherOptions } from './pulsar/client/producer/publisher-options.js';
export type { WireReader } from './pulsar/client/standalone/wire-reader.js';
export type { WireReaderOptions } from './pulsar/client/standalone/wire-reader-options.js';
export type { PatternDomain } from './core/message/topic-pattern.js';
export type { WirePublisher } from './pulsar/client/producer/wire-publisher.js';
export type { WireSubscription } from './pulsar/client/consumer/wire-subscription.js';
export type { TransactionId } from './core/message/transaction-id.js';
export type { InTransaction, Transaction, TransactionOptions, TransactionState } from './ports/transaction.js';
export type { TopicSchema, WireSchema } from './pulsar/client/cluster/topic-schema.js';
export { WireTransport, wire } from './pulsar/client/wire-transport.js';
export { wireFromEnv } from './pulsar/client/wire-from-env.js';
export {
  basicAuthentication,
  tlsAuthentication,
  tokenAuthentication,
  tokenFileAuthentication,
} from './pulsar/client/authentication/authentication.js';
export type {
  Authentication,
  BasicAuthenticationOptions,
  Secret,
} from './pulsar/client/authentication/authentication.js';
export { oauth2Authentication } from './pulsar/client/authentication/oauth2-authentication.js';
export type { OAuth2Options } from './pulsar/client/authentication/oauth2-options.js';
export type { HttpAnswer, HttpFetch, HttpRequest } from './ports/http.js';
export type { TlsOptions } from './pulsar/client/network/tls-options.js';
export type { WireOptions } from './pulsar/client/network/wire-options.js';
// consumer types that `pulsework` also exports
export type { Admission, ReturnReason } from './pulsar/client/standalone/wire-consumer.js';
export type { OrderedNegativeAckMode } from './core/message/subscription-spec.js';
export { exponentialBackoff, fixedBackoff, steppedBackoff } from './core/outcome/backoff.js';
export type { Backoff, ExponentialBackoffOptions } from './core/outcome/backoff.js';
