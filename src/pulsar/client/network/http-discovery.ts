// Finds the binary address of a broker or proxy through an `http(s)://` service URL. All else uses the binary protocol.
import { evictOldest } from '../../../core/base/bounded.js';
import { PulseworkError, TransportError, toError } from '../../../core/base/errors.js';
import { isScalableTopic, placeholderLookupTopic } from '../../../core/message/topic-name.js';
import { HttpStatusError, getJson, toTopicUrlPath } from './broker-http.js';
import { socketError, tlsHandshakeError } from './connect-errors.js';
import type { Connection } from './connection.js';
import { alreadyClosedError, connectionLostError } from './server-errors.js';
import { PLAIN_PORT, TLS_PORT, advertisedHost, formatHostPort, type HostPort } from './service-url.js';
import type { ResolvedWireOptions } from './wire-options.js';

const MAX_LOOKUP_CANDIDATE_TOPICS = 32;

interface LookupResponse {
  readonly brokerUrl?: string;
  readonly brokerUrlTls?: string;
}

export class HttpDiscovery {
  readonly #options: ResolvedWireOptions;
  readonly #closeSignal: AbortSignal;
  /** Without admin rights, a broker reveals its address only in the lookup of a topic that the client may use. */
  readonly #lookupCandidateTopics: Set<string> = new Set();
  /** The hosts that are known to be proxies in front of unreachable brokers. */
  readonly #proxies: Set<HostPort> = new Set();

  constructor(options: ResolvedWireOptions, closeSignal: AbortSignal) {
    this.#options = options;
    this.#closeSignal = closeSignal;
  }

  /** Records the full name of a topic that the client uses. */
  note(topic: string): void {
    this.#lookupCandidateTopics.add(topic);
    // A broker before 5.0 rejects the name of a scalable topic.
    if (isScalableTopic(topic)) this.#lookupCandidateTopics.add(placeholderLookupTopic(topic));
    evictOldest(this.#lookupCandidateTopics, MAX_LOOKUP_CANDIDATE_TOPICS);
  }

  /**
   * Connects to a broker that the host names. Pulsar Proxy names brokers that clients usually cannot reach, and does not
   * reveal its own binary port, so the standard port is tried next.
   * @throws TransportError
   */
  async connect(host: HostPort, open: (address: HostPort) => Promise<Connection>): Promise<Connection> {
    const { tls } = this.#options.serviceUrl;
    const origin = `${tls ? 'https' : 'http'}://${formatHostPort(host)}`;
    const scheme = tls ? 'pulsar+ssl' : 'pulsar';
    if (!this.#proxies.has(host)) {
      const broker = await this.#findBroker(origin);
      try {
        if (broker !== undefined) return await open(broker);
        const text = `${origin} advertises no ${scheme}:// address; use the broker's binary URL as "serviceUrl"`;
        throw new TransportError('CONNECTION_LOST', text, { retriable: false });
      } catch (error) {
        if (!(await this.#isProxy(origin))) throw error;
      }
    }
    const proxy = { host: host.host, port: tls ? TLS_PORT : PLAIN_PORT };
    const problem = `${origin} is a Pulsar Proxy whose brokers cannot be reached directly`;
    const remedy = `if its binary port is not ${proxy.port}, use its ${scheme}:// URL as "serviceUrl"`;
    const connection = await open(proxy).catch((error: unknown) => {
      if (!(error instanceof TransportError && error.code === 'CONNECTION_LOST')) throw error;
      throw connectionLostError(`${problem}, and ${error.message}; ${remedy}`, error);
    });
    // Only a broker reports a limit here, and it may belong to another cluster.
    if (connection.maxMessageBytes !== undefined) throw connectionLostError(`${problem}; ${remedy}`);
    this.#proxies.add(host);
    return connection;
  }

  /** Brokers lack this resource. A proxy shows it only to superusers. */
  #isProxy(origin: string): Promise<boolean> {
    return this.#get(new URL('/proxy-stats/logging', origin)).then(
      (level) => typeof level === 'number',
      (error: unknown) => error instanceof HttpStatusError && [401, 403].includes(error.status),
    );
  }

  /** Undefined if the broker has no address with the client's use of TLS. */
  async #findBroker(origin: string): Promise<HostPort | undefined> {
    let failure: PulseworkError = connectionLostError(`no topic to look up at ${origin}`);
    for (const topic of this.#lookupCandidateTopics) {
      try {
        return await this.#lookUp(origin, topic);
      } catch (error) {
        failure = this.#toPulseworkError(`lookup of ${topic} at ${origin}`, toError(error));
        if (!(error instanceof HttpStatusError)) break;
      }
    }
    throw failure;
  }

  async #lookUp(origin: string, topic: string): Promise<HostPort | undefined> {
    const { listenerName, serviceUrl } = this.#options;
    const url = new URL(`/lookup/v2/topic/${toTopicUrlPath(topic).replace(/^scalable/, 'topic')}`, origin);
    if (listenerName !== undefined) url.searchParams.set('listenerName', listenerName);
    const answer = (await this.#get(url)) as LookupResponse | null;
    return advertisedHost({ plain: answer?.brokerUrl, tls: answer?.brokerUrlTls }, serviceUrl.tls);
  }

  #get(url: URL): Promise<unknown> {
    const { clock, requestTimeoutMs } = this.#options;
    const timeout = new AbortController();
    const timer = clock.setTimer(requestTimeoutMs, () => timeout.abort());
    return getJson(url, this.#options, AbortSignal.any([timeout.signal, this.#closeSignal])).finally(() =>
      timer.cancel(),
    );
  }

  #toPulseworkError(what: string, error: Error): PulseworkError {
    const { serviceUrl, requestTimeoutMs, tls } = this.#options;
    if (this.#closeSignal.aborted) return alreadyClosedError('the wire client');
    if (error instanceof PulseworkError) return error;
    if (error.name === 'AbortError') return connectionLostError(`${what}: timed out after ${requestTimeoutMs} ms`);
    if (!(error instanceof HttpStatusError)) {
      return (serviceUrl.tls ? tlsHandshakeError : socketError)(what, error, tls);
    }
    const text = `${what}: HTTP ${error.status}`;
    const permanent = { retriable: false };
    if (error.status === 401) {
      return new TransportError('AUTHENTICATION_FAILED', `${text}; check the credentials`, permanent);
    }
    if (error.status === 403) {
      return new TransportError('NOT_ALLOWED', `${text}; check the role's permissions`, permanent);
    }
    if (error.status !== 404) return connectionLostError(text);
    return new TransportError('TOPIC_NOT_FOUND', `${text}; create the topic or use a pulsar:// URL`, permanent);
  }
}
