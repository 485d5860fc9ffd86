// Finds a broker's binary address through an `http(s)://` service URL. Everything else then uses the binary protocol.
import { evictOldest } from '../../../core/base/bounded.js';
import { PulseworkError, TransportError, toError } from '../../../core/base/errors.js';
import { HttpStatusError, getJson, topicPath } from './broker-http.js';
import { socketError, tlsHandshakeError } from './connect-errors.js';
import { alreadyClosed, connectionLost } from './server-errors.js';
import { advertisedHost, hostPortText, type HostPort } from './service-url.js';
import type { ResolvedWireOptions } from './wire-options.js';

const MAX_NAMES = 32;

interface LookupAnswer {
  readonly brokerUrl?: string;
  readonly brokerUrlTls?: string;
}

export class HttpDiscovery {
  readonly #options: ResolvedWireOptions;
  readonly #closed: AbortSignal;
  /** Without admin rights, a broker reveals its address only in the lookup of a topic that the client may use. */
  readonly #topics: Set<string> = new Set();

  constructor(options: ResolvedWireOptions, closed: AbortSignal) {
    this.#options = options;
    this.#closed = closed;
  }

  /** Records the full name of a topic that the client uses. */
  note(topic: string): void {
    this.#topics.add(topic);
    evictOldest(this.#topics, MAX_NAMES);
  }

  /** @throws TransportError */
  async brokerBehind(host: HostPort): Promise<HostPort> {
    const origin = `${this.#options.serviceUrl.tls ? 'https' : 'http'}://${hostPortText(host)}`;
    let failure: PulseworkError = connectionLost(`no topic to look up at ${origin}`);
    for (const topic of this.#topics) {
      try {
        return await this.#lookUp(origin, topic);
      } catch (error) {
        failure = this.#classify(`lookup of ${topic} at ${origin}`, toError(error));
        if (!(error instanceof HttpStatusError)) break;
      }
    }
    throw failure;
  }

  async #lookUp(origin: string, topic: string): Promise<HostPort> {
    const { clock, requestTimeoutMs, listenerName, serviceUrl } = this.#options;
    const url = new URL(`/lookup/v2/topic/${topicPath(topic)}`, origin);
    if (listenerName !== undefined) url.searchParams.set('listenerName', listenerName);
    const timeout = new AbortController();
    const timer = clock.setTimer(requestTimeoutMs, () => timeout.abort());
    const request = getJson(url, this.#options, AbortSignal.any([timeout.signal, this.#closed]));
    const answer = (await request.finally(() => timer.cancel())) as LookupAnswer | null;
    const broker = advertisedHost({ plain: answer?.brokerUrl, tls: answer?.brokerUrlTls }, serviceUrl.tls);
    if (broker !== undefined) return broker;
    const text = `${origin} advertises no ${serviceUrl.tls ? 'pulsar+ssl' : 'pulsar'}:// address; use the broker's binary URL as "serviceUrl"`;
    throw new TransportError('CONNECTION_LOST', text, { retriable: false });
  }

  #classify(what: string, error: Error): PulseworkError {
    const { serviceUrl, requestTimeoutMs, tls } = this.#options;
    if (this.#closed.aborted) return alreadyClosed('the wire client');
    if (error instanceof PulseworkError) return error;
    if (error.name === 'AbortError') return connectionLost(`${what}: timed out after ${requestTimeoutMs} ms`);
    if (!(error instanceof HttpStatusError))
      return (serviceUrl.tls ? tlsHandshakeError : socketError)(what, error, tls);
    const text = `${what}: HTTP ${error.status}`;
    const permanent = { retriable: false };
    if (error.status === 401)
      return new TransportError('AUTHENTICATION_FAILED', `${text}; check the credentials`, permanent);
    if (error.status === 403)
      return new TransportError('NOT_ALLOWED', `${text}; check the role's permissions`, permanent);
    if (error.status !== 404) return connectionLost(text);
    return new TransportError('TOPIC_NOT_FOUND', `${text}; create the topic or use a pulsar:// URL`, permanent);
  }
}
