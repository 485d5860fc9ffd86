// Looks up a topic's broker and partition count. A lookup also makes the broker load the topic, so it precedes each
// registration attempt.
import { TransportError } from '../../../core/base/errors.js';
import { Semaphore } from '../../../core/base/async/semaphore.js';
import { isScalableTopic, placeholderLookupTopic } from '../../../core/message/topic-name.js';
import type { BrokerAddress, Connection } from '../network/connection.js';
import type { ConnectionPool } from '../network/connection-pool.js';
import type { Command, CommandBody } from '../protocol/commands.js';
import { retryTransient, type RetryOptions } from '../network/retry-transient.js';
import { connectionLostError, serverError } from '../network/server-errors.js';
import { advertisedHost, formatHostPort, type HostPort } from '../network/service-url.js';

type LookupBody = Omit<CommandBody<'LOOKUP'>, 'requestId'>;

/** Stops redirect loops in a faulty cluster. */
const MAX_REDIRECTS = 20;
/** Brokers reject excess lookups, so a client with thousands of topics must pace them. */
const MAX_CONCURRENT_LOOKUPS = 50;

export class Lookup {
  readonly #pool: ConnectionPool;
  readonly #options: RetryOptions;
  /** In-flight lookups by topic. Identical lookups share one request. */
  readonly #inFlightLookups = new Map<string, Promise<Connection>>();
  /** Per connection, so that requests to a silent broker do not delay those to other brokers. */
  readonly #concurrencyLimits = new WeakMap<Connection, Semaphore>();

  constructor(pool: ConnectionPool, options: RetryOptions) {
    this.#pool = pool;
    this.#options = options;
  }

  /**
   * Returns the partition count, or 0 for a non-partitioned topic. The broker may auto-create the topic. Retries
   * transient errors for up to `operationTimeoutMs`.
   * @throws TransportError TOPIC_NOT_FOUND, CONNECTION_LOST, ...
   */
  partitions(topic: string): Promise<number> {
    return retryTransient(
      () => this.#pool.askService((host) => this.#requestPartitionCount(host, topic, true)),
      this.#options,
    );
  }

  /** Like `partitions`, without retries or auto-creation. @throws TransportError */
  partitionsNow(topic: string): Promise<number> {
    return this.#pool.askService((host) => this.#requestPartitionCount(host, topic, false));
  }

  /**
   * A connection to the broker that serves `topic` now. @param cluster the hosts to ask, where the topic moved to another
   * cluster. @throws TransportError
   */
  connectionFor(topic: string, cluster?: readonly HostPort[]): Promise<Connection> {
    const key = [topic, ...(cluster ?? []).map(formatHostPort)].join(' ');
    const known = this.#inFlightLookups.get(key);
    if (known !== undefined) return known;
    const lookup = this.#pool
      .askService((host) => this.#findOwnerBroker(host, topic), { cluster })
      .then(({ physical, proxyToBroker }) => this.#pool.to(physical, proxyToBroker))
      .finally(() => this.#inFlightLookups.delete(key));
    this.#inFlightLookups.set(key, lookup);
    return lookup;
  }

  /** A connection to a broker of the topic's cluster. A role with grants only on topics must look up one of those. */
  anyBrokerFor(topic: string): Promise<Connection> {
    return this.connectionFor(placeholderLookupTopic(topic)).catch((error: unknown) => {
      if (!(error instanceof TransportError && error.code === 'NOT_ALLOWED')) throw error;
      return this.connectionFor(topic);
    });
  }

  /** Like `connectionFor`, also for a scalable topic, which no single broker serves. */
  ownerOrAnyBrokerFor(topic: string): Promise<Connection> {
    return isScalableTopic(topic) ? this.anyBrokerFor(topic) : this.connectionFor(topic);
  }

  #requestWithSemaphore(connection: Connection, request: () => Promise<Command>): Promise<Command> {
    const limit = this.#concurrencyLimits.getOrInsertComputed(connection, () => new Semaphore(MAX_CONCURRENT_LOOKUPS));
    return limit.run(request);
  }

  #requestLookup(connection: Connection, body: LookupBody): Promise<Command> {
    return this.#requestWithSemaphore(connection, () => connection.request('LOOKUP', body, body.topic));
  }

  async #requestPartitionCount(connection: Connection, topic: string, create: boolean): Promise<number> {
    // Older brokers ignore this field and may create the topic anyway.
    const disablesAutoCreation =
      !create && connection.features.supportsGetPartitionedMetadataWithoutAutoCreation === true;
    const body = disablesAutoCreation ? { topic, metadataAutoCreationEnabled: false } : { topic };
    const answer = await this.#requestWithSemaphore(connection, () =>
      connection.request('PARTITIONED_METADATA', body, topic),
    );
    if (answer.name !== 'PARTITIONED_METADATA_RESPONSE') throw unexpectedResponseError(topic, answer.name);
    if (answer.body.response === 1) throw serverError(`partition lookup of ${topic}`, 0, answer.body.message);
    return answer.body.partitions ?? 0;
  }

  async #findOwnerBroker(first: Connection, topic: string): Promise<BrokerAddress> {
    let connection = first;
    let authoritative = false;
    for (let redirects = 0; redirects <= MAX_REDIRECTS; redirects++) {
      const { listenerName } = this.#options;
      const body: LookupBody = { topic, authoritative, advertisedListenerName: listenerName };
      const answer: Command = await this.#requestLookup(connection, body);
      if (answer.name !== 'LOOKUP_RESPONSE') throw unexpectedResponseError(topic, answer.name);
      const { response, message } = answer.body;
      if (response === 2) throw serverError(`LOOKUP of ${topic}`, 0, message);
      const broker = this.#parseAdvertisedBroker(topic, answer.body);
      if (response === 1) {
        return this.#resolveBrokerAddress(connection, broker, answer.body.proxyThroughServiceUrl === true);
      }
      authoritative = answer.body.authoritative === true;
      connection = await this.#pool.to(broker);
    }
    const text = `LOOKUP of ${topic}: more than ${MAX_REDIRECTS} redirects`;
    throw new TransportError('CONNECTION_LOST', text, { retriable: true });
  }

  #parseAdvertisedBroker(topic: string, response: CommandBody<'LOOKUP_RESPONSE'>): HostPort {
    const { tls } = this.#options.serviceUrl;
    const urls = { plain: response.brokerServiceUrl, tls: response.brokerServiceUrlTls };
    // A proxy names the address of its own connection to the broker, which may differ from the client's in its use of TLS.
    const isProxied = response.response === 1 && response.proxyThroughServiceUrl === true;
    const host = advertisedHost(urls, tls) ?? (isProxied ? advertisedHost(urls, !tls) : undefined);
    if (host !== undefined) return host;
    const url = tls ? urls.tls : urls.plain;
    throw connectionLostError(
      `LOOKUP of ${topic}: the broker advertised no usable ${tls ? 'TLS ' : ''}address, "${url ?? ''}"`,
    );
  }

  /** Routes through the proxy if the response requires it, unless that address is the broker itself. */
  async #resolveBrokerAddress(connection: Connection, broker: HostPort, throughProxy: boolean): Promise<BrokerAddress> {
    const address = formatHostPort(broker);
    if (!throughProxy || connection.target.address === address) return { physical: broker, proxyToBroker: undefined };
    // Connecting here lets the next proxy take over if this one cannot reach the broker.
    return (await this.#pool.to(connection.target.physical, address)).target;
  }
}

function unexpectedResponseError(topic: string, name: string): TransportError {
  return connectionLostError(`lookup of ${topic}: unexpected response ${name}`);
}
