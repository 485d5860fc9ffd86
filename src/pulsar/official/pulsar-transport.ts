// Implements the Transport port on `pulsar-client`. It guards against an addon that crashes on invalid arguments, can
// lose acknowledgements, and closes objects that are garbage collected.
import { checkProducerFields, type ProducerOptions } from '../../core/message/producer-options.js';
import type { ConsumerOptions } from '../../core/message/consumer-options.js';
import { describeUnsupportedOptions } from './client-options.js';
import { TransportError } from '../../core/base/errors.js';
import { isLoopbackHost } from '../../core/base/loopback.js';
import { OptionChecker } from '../../core/base/options.js';
import {
  SUBSCRIPTION_FIELDS,
  checkSubscriptionFields,
  type SubscriptionSpec,
} from '../../core/message/subscription-spec.js';
import { fullTopicName, isScalableTopic } from '../../core/message/topic-name.js';
import type {
  Capability,
  Publisher,
  PublisherRequest,
  Subscription,
  Transport,
  TransportObserver,
} from '../../ports/transport.js';
import { safeLogger } from '../../reporting/safe-logger.js';
import { closeAll, type Closable } from './open-close-all.js';
import { NEGATIVE_ACK_DELAY_MS } from './negative-ack-queue.js';
import { OfficialConnection } from './official-connection.js';
import { alreadyClosedError, notSupportedError } from './official-errors.js';
import { PulsarPublisher } from './pulsar-publisher.js';
import { resolvePulsarOptions, type PulsarOptions, type ResolvedPulsarOptions } from './pulsar-options.js';
import { PulsarSubscription } from './pulsar-subscription.js';
import type { SchemaInfo } from '../../core/message/schemas/schema-info.js';
import { isSupportedSchemaType } from './official-schema.js';

/** The addon has no ack receipts or flow pausing. Only in-memory retries preserve order. */
const CAPABILITIES: ReadonlySet<Capability> = new Set<Capability>([
  'cumulative-ack',
  'redelivery-count',
  'delayed-delivery',
]);

/** The addon ignores encryption settings on a `Client`, and nothing shows whether the user passed any. */
const USER_SUPPLIED_CLIENT_WARNING =
  'passing your own "client" has two limits. It does not enable end-to-end encryption, even if the client has encryption keys. ' +
  'Connection errors and discarded corrupt entries appear only in the log of that client; pass "serviceUrl" instead to see them in the Pulsework log';

const PLAIN_ISSUER_WARNING =
  '"authentication.issuerUrl" begins with http://, so the client secret is sent unencrypted; use https://';

/**
 * Creates a transport on `pulsar-client`, an optional peer dependency. It loads and connects on first use.
 *
 * The guide to the official client lists the limits that can lose or stall messages. These apply too:
 * - `prefetch: 0` and ordered nacks are not supported. The default prefetch is at most 100, and never adapts.
 * - An empty key arrives as no key, and a binary ordering key is cut at its first zero byte.
 * - The keys and properties of a message are limited to 32 KiB in total.
 * - The delivery times of other clients are honoured only on Shared and Key_Shared.
 * - A nack adds at least 100 ms to the retry delay. A disconnect just after it can use up one extra attempt.
 * - Retrying a chunked message on Shared or Key_Shared reconnects that partition's consumer.
 * - A frozen broker can go unnoticed for a minute, and a reconnect can take as long.
 * - Only the default limit of 50,000 unacknowledged messages per consumer is detected.
 * - With your own `client`, connection errors and discarded entries appear only in that client's log.
 * - The client creates the partitions of a topic again if it is deleted by force, so stop the workers first.
 * - The process can outlive `drain()` by `operationTimeoutMs` if a producer or consumer is being opened.
 * @throws ConfigurationError if an option is invalid.
 * @example
 * const serviceUrl = 'pulsar://localhost:6650';
 * const transport = pulsar({ serviceUrl, readers: wire({ serviceUrl }) });
 */
export function pulsar(options: PulsarOptions): PulsarTransport {
  return new PulsarTransport(resolvePulsarOptions(options));
}

export class PulsarTransport implements Transport {
  readonly name = 'pulsar';
  readonly capabilities = CAPABILITIES;
  /** @internal */
  readonly readerTransport: Transport | undefined;
  readonly #options: ResolvedPulsarOptions;
  readonly #connection: OfficialConnection;
  readonly #openResources = new Set<Closable>();
  /** Logged once, as soon as there is a logger. */
  readonly #pendingWarnings: string[];
  #closing: Promise<void> | undefined;

  /** Use `pulsar(...)`. */
  constructor(options: ResolvedPulsarOptions) {
    this.readerTransport = options.readers;
    this.#options = options;
    this.#pendingWarnings = [...warningsAbout(options), ...warningsAboutReaders(options)];
    this.#connection = new OfficialConnection(options);
  }

  get maxMessageBytes(): number {
    return this.#options.maxMessageBytes;
  }

  /** @throws also PulseworkError PEER_NOT_INSTALLED, PEER_NOT_LOADABLE. */
  async subscribe(spec: SubscriptionSpec): Promise<Subscription> {
    checkSubscriptionSpec(spec);
    const topics = spec.topics.map((topic) => validateTopic(topic));
    const official = await this.#connect();
    const checked = { ...spec, topics };
    return this.#trackOpenResource(
      await PulsarSubscription.open(official, checked, (closed) => void this.#openResources.delete(closed)),
    );
  }

  /** @throws also PulseworkError PEER_NOT_INSTALLED, PEER_NOT_LOADABLE. */
  async publisher(topic: string, request: PublisherRequest = {}): Promise<Publisher> {
    const { initialSubscription, producerName, ...options } = request;
    const full = validateTopic(topic);
    const check = new OptionChecker(`publisher of "${full}"`);
    checkNameHasNoNul('initialSubscription', initialSubscription, check);
    checkNameHasNoNul('producerName', producerName, check);
    checkProducerFields(options, check);
    for (const problem of describeUnsupportedOptions(options)) check.problem(problem);
    check.throwIfAny();
    const official = await this.#connect();
    const partitions = await official.partitionsOf(full);
    if (initialSubscription !== undefined) {
      await Promise.all(partitions.map((name) => createSubscription(official, name, initialSubscription)));
    }
    const forget = (closed: PulsarPublisher): void => void this.#openResources.delete(closed);
    return this.#trackOpenResource(
      await PulsarPublisher.open(official, { topic: full, partitionTopics: partitions, onClosed: forget, request }),
    );
  }

  unsupportedOptions(options: ProducerOptions & ConsumerOptions): readonly string[] {
    return describeUnsupportedOptions(options);
  }

  /** @internal */
  async ping(topic: string): Promise<unknown> {
    return (await this.#connect()).partitionsOf(validateTopic(topic));
  }

  /** @internal */
  async backlogOf(topic: string, subscription: string): Promise<number> {
    return (await this.#connect()).backlogOf(validateTopic(topic), subscription);
  }

  /** @internal */
  async hasScalableTopic(topic: string): Promise<boolean> {
    return isScalableTopic(validateTopic(topic));
  }

  supportsSchema(schema: SchemaInfo): boolean {
    return isSupportedSchemaType(schema);
  }

  observe(observer: TransportObserver): void {
    this.#connection.reporter.observe({
      logger: safeLogger(observer.logger),
      stalled: (stall) => observer.stalled(stall),
    });
    this.readerTransport?.observe?.(observer);
  }

  close(): Promise<void> {
    this.#closing ??= this.#closeBothClients();
    return this.#closing;
  }

  /** A consumer or producer that is still being created keeps the process alive for up to `operationTimeoutMs`. */
  destroy(): void {
    this.close().catch(() => undefined);
    this.#connection.destroy();
    this.readerTransport?.destroy?.();
  }

  /** Neither client waits for the other, whose connection may be down. */
  #closeBothClients(): Promise<void> {
    const official: Closable = { close: () => this.#closeOfficialClient() };
    return this.readerTransport === undefined ? official.close() : closeAll([official, this.readerTransport]);
  }

  async #closeOfficialClient(): Promise<void> {
    this.#connection.reporter.close();
    try {
      await closeAll(this.#openResources);
    } finally {
      await this.#connection.close();
    }
  }

  async #connect(): Promise<OfficialConnection> {
    if (this.#closing !== undefined) throw alreadyClosedError('the pulsar transport');
    await this.#connection.open();
    const { logger } = this.#connection.reporter;
    if (logger.isEnabled?.('warn') === true) for (const text of this.#pendingWarnings.splice(0)) logger.warn(text);
    return this.#connection;
  }

  /** Tracks a new resource, or closes it if `close()` was called while it was opening. */
  async #trackOpenResource<T extends Closable>(opened: T): Promise<T> {
    this.#openResources.add(opened);
    if (this.#closing === undefined) return opened;
    await opened.close();
    throw alreadyClosedError('the pulsar transport');
  }
}

function warningsAbout({ client, authentication }: ResolvedPulsarOptions): string[] {
  if (client !== undefined) return [USER_SUPPLIED_CLIENT_WARNING];
  if (authentication?.method !== 'oauth2' || !URL.canParse(authentication.issuerUrl)) return [];
  const { protocol, hostname } = new URL(authentication.issuerUrl);
  return protocol === 'http:' && !isLoopbackHost(hostname) ? [PLAIN_ISSUER_WARNING] : [];
}

/** Only a warning, because a cluster can have several addresses, and the protocol does not tell its name. */
function warningsAboutReaders({ serviceUrl, readers }: ResolvedPulsarOptions): string[] {
  const readersUrl = readers?.configuredUrl;
  if (serviceUrl === undefined || readersUrl === undefined || serviceUrl === readersUrl) return [];
  return [`"readers" connects to ${readersUrl}, but "serviceUrl" is ${serviceUrl}; both must reach the same cluster`];
}

function checkSubscriptionSpec(spec: { readonly [K in keyof SubscriptionSpec]: unknown }): void {
  const check = new OptionChecker('subscribe');
  if (check.object('spec', spec)) {
    check.unknownOptions(spec, SUBSCRIPTION_FIELDS);
    if (spec.pattern !== undefined) {
      check.problem('"pattern" is not supported by pulsework/pulsar; list the topics or use pulsework/wire');
    }
    checkSubscriptionFields(spec, check);
    for (const problem of describeUnsupportedOptions(spec)) check.problem(problem);
    checkNameHasNoNul('subscription', spec.subscription, check);
    checkNameHasNoNul('consumerName', spec.consumerName, check);
  }
  check.throwIfAny();
}

/** The addon truncates strings at the first NUL. */
function checkNameHasNoNul(name: string, value: unknown, check: OptionChecker): void {
  check.nonEmptyString(name, value);
  if (typeof value === 'string' && value.includes('\0')) {
    check.problem(`${JSON.stringify(name)} must not contain a NUL character`);
  }
}

function validateTopic(topic: string): string {
  const full = fullTopicName(topic);
  if (isScalableTopic(full)) {
    throw notSupportedError(
      `${full} is a scalable topic, which pulsar-client does not support; use wire() from "pulsework/wire"`,
    );
  }
  if (full.includes('\0')) {
    throw notSupportedError(`topic name ${JSON.stringify(full)} must not contain a NUL character`);
  }
  return full;
}

/** The client has no initial subscription option, so open and close a consumer. A busy subscription already exists. */
async function createSubscription(official: OfficialConnection, topic: string, subscription: string): Promise<void> {
  const subject = `creating subscription "${subscription}" on "${topic}"`;
  try {
    const consumer = await official.subscribe({
      topic,
      subscription,
      subscriptionType: 'Shared',
      subscriptionInitialPosition: 'Earliest',
      receiverQueueSize: 1,
      nAckRedeliverTimeoutMs: NEGATIVE_ACK_DELAY_MS,
      ackTimeoutMs: 0,
      batchIndexAckEnabled: true,
    });
    await official.closeConsumerOrProducer(consumer, subject);
  } catch (error) {
    if (!(error instanceof TransportError && error.code === 'CONSUMER_BUSY')) throw error;
  }
}
