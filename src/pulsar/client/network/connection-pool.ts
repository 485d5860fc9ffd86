// One connection per broker, shared by all producers and consumers of a client and removed when it closes.
import { setMaxListeners } from 'node:events';
import { connect as connectPlain, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { TransportError, isClosedError, toError } from '../../../core/base/errors.js';
import { socketError, tlsHandshakeError } from './connect-errors.js';
import { Connection } from './connection.js';
import { HostRotation, type HostAttemptOptions } from './host-rotation.js';
import { HttpDiscovery } from './http-discovery.js';
import { isPermanent } from './retry-transient.js';
import { alreadyClosedError, connectionLostError } from './server-errors.js';
import { formatHostPort, type HostPort } from './service-url.js';
import { tlsConnectionOptions } from './tls-options.js';
import type { ResolvedWireOptions } from './wire-options.js';

interface ServiceRequestOptions extends HostAttemptOptions {
  /** The hosts of the cluster that a topic migrated to. @default those of the service URL */
  readonly cluster?: readonly HostPort[] | undefined;
}

export class ConnectionPool {
  readonly #options: ResolvedWireOptions;
  readonly #connections = new Map<string, Promise<Connection>>();
  readonly #serviceHosts: HostRotation;
  /** Callbacks that abort connection attempts in progress. */
  readonly #connectAbortCallbacks = new Set<(reason: Error) => void>();
  readonly #sockets = new Set<Socket>();
  readonly #closeController = new AbortController();
  /** Aborts when the pool closes. */
  readonly closed: AbortSignal = this.#closeController.signal;
  /** Set for an `http(s)://` service URL. */
  readonly discovery: HttpDiscovery | undefined;
  /** The connection to the broker that each HTTP host named, until it closes. */
  readonly #connectionByHttpHost = new Map<HostPort, Promise<Connection>>();
  #maxMessageBytes: number | undefined;
  #hasScalableBroker = false;
  /** Called when `hasScalableBroker` becomes true. */
  onScalableBroker: (() => void) | undefined;

  constructor(options: ResolvedWireOptions) {
    this.#options = options;
    this.#serviceHosts = new HostRotation(options.serviceUrl.hosts, options.clock, options.random);
    this.discovery = options.serviceUrl.http && new HttpDiscovery(options, this.closed);
    // Every producer and consumer listens.
    setMaxListeners(0, this.closed);
  }

  /** The message size limit that a broker reported last, if any. */
  get maxMessageBytes(): number | undefined {
    return this.#maxMessageBytes;
  }

  /** Whether any broker so far has advertised scalable topics. */
  get hasScalableBroker(): boolean {
    return this.#hasScalableBroker;
  }

  /** A connection to one of the hosts of the service URL. @throws TransportError, see `HostRotation`. */
  toService(): Promise<Connection> {
    return this.#serviceHosts.tryHosts((host) => this.#connectToServiceHost(host));
  }

  #connectToServiceHost(host: HostPort): Promise<Connection> {
    if (this.discovery === undefined) return this.to(host);
    const known = this.#connectionByHttpHost.get(host);
    if (known !== undefined) return known;
    const opening = this.discovery.connect(host, (address) => this.to(address));
    this.#connectionByHttpHost.set(host, opening);
    const forget = (): void => void this.#connectionByHttpHost.delete(host);
    opening.then((connection) => connection.closed.then(forget), forget);
    return opening;
  }

  /** Runs `query` on a host of the service, and on the next host after a transient error. @throws TransportError */
  async askService<T>(
    query: (connection: Connection) => Promise<T>,
    { cluster, hedge }: ServiceRequestOptions = {},
  ): Promise<T> {
    const hosts = cluster === undefined ? this.#serviceHosts : new HostRotation(cluster, this.#options.clock, () => 0);
    const queryHost = async (host: HostPort): Promise<{ readonly answer: Promise<T> }> => {
      const answer = query(await (cluster === undefined ? this.#connectToServiceHost(host) : this.to(host)));
      // A permanent error, such as a missing topic, is an answer: every host would give it.
      await answer.catch((error: unknown) => {
        if (!isPermanent(error)) throw error;
      });
      return { answer };
    };
    return (await hosts.tryHosts(queryHost, { hedge })).answer;
  }

  /**
   * Returns a connection to a broker.
   * @param physical the address to connect to.
   * @param proxyToBroker the broker's `host:port`, if `physical` is a proxy.
   * @throws TransportError CONNECTION_LOST, CERTIFICATE_..., ALREADY_CLOSED, or the broker's rejection.
   */
  to(physical: HostPort, proxyToBroker?: string): Promise<Connection> {
    if (this.closed.aborted) return Promise.reject(alreadyClosedError('the wire client'));
    const key = `${formatHostPort(physical)} ${proxyToBroker ?? ''}`;
    const known = this.#connections.get(key);
    if (known !== undefined) return known;
    const opening = this.#openWithAuthRetry(physical, proxyToBroker);
    this.#connections.set(key, opening);
    const forget = (reason: Error): void => {
      if (this.#connections.get(key) === opening) this.#connections.delete(key);
      if (isClosedError(reason)) return;
      const broker = proxyToBroker ?? formatHostPort(physical);
      this.#options.logger?.warn('broker connection failed or was lost', { broker, error: reason });
    };
    const failed = (error: unknown): void => forget(toError(error));
    opening.then((connection) => connection.closed.then(forget), failed);
    return opening;
  }

  /** Also aborts connection attempts, so that an unresponsive host cannot keep the client open. */
  async close(): Promise<void> {
    this.#closeController.abort();
    const reason = alreadyClosedError('the wire client');
    for (const abort of this.#connectAbortCallbacks) abort(reason);
    const opened = await Promise.allSettled(this.#connections.values());
    for (const result of opened) if (result.status === 'fulfilled') result.value.close(reason);
  }

  /** Like `close`, but discards unsent data, which would keep the socket to a frozen broker open. */
  async destroy(): Promise<void> {
    await this.close();
    for (const socket of this.#sockets) socket.destroy();
  }

  /** Retries once with fresh credentials if the broker rejects cached ones. */
  async #openWithAuthRetry(physical: HostPort, proxyToBroker: string | undefined): Promise<Connection> {
    try {
      return await this.#openConnection(physical, proxyToBroker);
    } catch (error) {
      const isRejected = error instanceof TransportError && error.code === 'AUTHENTICATION_FAILED';
      if (!isRejected || this.#options.authentication?.refused?.() !== true) throw error;
      return this.#openConnection(physical, proxyToBroker);
    }
  }

  async #openConnection(physical: HostPort, proxyToBroker: string | undefined): Promise<Connection> {
    const socket = await this.#connectSocket(physical);
    this.#sockets.add(socket);
    socket.once('close', () => this.#sockets.delete(socket));
    const target = { physical, address: formatHostPort(physical), proxyToBroker };
    const connection = new Connection(socket, target, this.#options);
    const abort = (reason: Error): void => connection.close(reason);
    this.#connectAbortCallbacks.add(abort);
    try {
      if (this.closed.aborted) abort(alreadyClosedError('the wire client'));
      await connection.handshake();
    } finally {
      this.#connectAbortCallbacks.delete(abort);
    }
    this.#maxMessageBytes = connection.maxMessageBytes ?? this.#maxMessageBytes;
    if (connection.features.supportsScalableTopics === true && !this.#hasScalableBroker) {
      this.#hasScalableBroker = true;
      this.onScalableBroker?.();
    }
    return connection;
  }

  #connectSocket(physical: HostPort): Promise<Socket> {
    const { serviceUrl, connectTimeoutMs, clock } = this.#options;
    const tls = serviceUrl.tls ? this.#options.tls : undefined;
    const what = `cannot connect to ${formatHostPort(physical)}`;
    return new Promise((resolve, reject) => {
      const socket = tls === undefined ? connectPlain(physical) : connectTls(tlsConnectionOptions(physical, tls));
      const abort = (reason: Error): void => {
        timer.cancel();
        this.#connectAbortCallbacks.delete(abort);
        // A late socket error must not crash the process.
        socket.on('error', () => undefined);
        socket.destroy();
        reject(reason);
      };
      const failed = (error: Error): void =>
        abort(tls === undefined ? socketError(what, error) : tlsHandshakeError(what, error, tls));
      const onTimeout = (): void => abort(connectionLostError(`${what}: timed out after ${connectTimeoutMs} ms`));
      const timer = clock.setTimer(connectTimeoutMs, onTimeout);
      this.#connectAbortCallbacks.add(abort);
      socket.once('error', failed);
      socket.once(tls === undefined ? 'connect' : 'secureConnect', () => {
        timer.cancel();
        this.#connectAbortCallbacks.delete(abort);
        socket.off('error', failed);
        socket.setNoDelay(true);
        resolve(socket);
      });
    });
  }
}
