// One TCP or TLS connection to a broker or proxy. Handles the handshake, keep-alive and requests, and routes incoming
// commands to producers and consumers. It never reopens; the pool creates a replacement.
import type { Socket } from 'node:net';
import { PulseworkError, isClosedError, isPermanentError, toError, isError } from '../../../core/base/errors.js';
import { VERSION } from '../../../core/base/version.js';
import { fetchCredentials, redactSecrets, type Credentials } from '../authentication/credentials.js';
import { describeEarlyClose, socketError, detectWrongProtocol } from './connect-errors.js';
import { KeepAlive } from './keep-alive.js';
import type { Command, CommandBody, CommandName } from '../protocol/commands.js';
import { FrameReader } from '../protocol/frame-reader.js';
import { decodeFrame, encodeCommand } from '../protocol/frames.js';
import { WireFormatError } from '../protocol/wire-format-error.js';
import { RequestTable } from './request-table.js';
import { connectionLostError, serverError } from './server-errors.js';
import { advertisedHost, formatHostPort, parseServiceUrl, type HostPort } from './service-url.js';
import { BrokerSilenceMonitor } from './broker-silence-monitor.js';
import { SocketWriter } from './socket-writer.js';
import type { ResolvedWireOptions } from './wire-options.js';
import type { RequestId } from '../protocol/request-id.js';

/** Version 20 adds topic migration, and version 21 the schema type AutoConsume. */
const PROTOCOL_VERSION = 21;
const CLIENT_VERSION = `pulsework-${VERSION}`;
/** Pulsar's default, used until a broker reports its limit. */
export const DEFAULT_MAX_MESSAGE_BYTES = 5 * 1024 * 1024;
/** Brokers allow a frame to exceed the message limit by this much, to fit the command. */
const FRAME_OVERHEAD_BYTES = 10 * 1024;

/** Broker events for a producer on this connection. */
export interface ProducerListener {
  receipt(receipt: CommandBody<'SEND_RECEIPT'>): void;
  sendFailed(error: CommandBody<'SEND_ERROR'>): void;
  /**
   * The broker closed the producer, or the connection was lost. Called at most once, as the last event.
   * @param assigned the topic's new broker, if the old one named it. This saves a lookup.
   */
  detached(reason: Error, assigned?: BrokerAddress): void;
  /** The topic moved to another cluster: it is looked up there from now on. `detached` follows. */
  migrated(cluster: readonly HostPort[]): void;
}

/** Broker events for a consumer on this connection. */
export interface ConsumerListener {
  /** @param section a view of the bytes after the command (see `decodeEntry`). Copy any data that you keep. */
  message(message: CommandBody<'MESSAGE'>, section: Buffer): void;
  activeChanged(active: boolean): void;
  /** The topic was terminated, and the subscription has acknowledged all of it. */
  endReached(): void;
  /** See `ProducerListener.detached`. */
  detached(reason: Error, assigned?: BrokerAddress): void;
  migrated(cluster: readonly HostPort[]): void;
}

/** Broker events for a watcher of a namespace's topic list. */
export interface TopicListListener {
  topicsChanged(update: CommandBody<'WATCH_TOPIC_UPDATE'>): void;
  /** The connection was lost, which ends the watch. */
  detached(reason: Error): void;
}

/** Broker events for a watch of a scalable topic's layout, or of its transaction coordinators. */
export interface ScalableWatchListener {
  updated(update: CommandBody<'SCALABLE_TOPIC_UPDATE'> & CommandBody<'WATCH_TC_ASSIGNMENTS_UPDATE'>): void;
  /** The connection was lost, which ends the watch. */
  detached(reason: Error): void;
}

type BodyWithoutRequestId<N extends CommandName> = Omit<CommandBody<N>, 'requestId'>;
type RequestName = { [N in CommandName]: CommandBody<N> extends { requestId: RequestId } ? N : never }[CommandName];

export interface BrokerAddress {
  /** Where to connect. */
  readonly physical: HostPort;
  /** The broker behind a proxy, `host:port`. */
  readonly proxyToBroker: string | undefined;
}

export interface ConnectionTarget extends BrokerAddress {
  /** `physical` as `host:port`. */
  readonly address: string;
}

export type BrokerFeatures = NonNullable<CommandBody<'CONNECTED'>['featureFlags']>;

interface AssignedBrokerUrls {
  readonly assignedBrokerServiceUrl?: string | undefined;
  readonly assignedBrokerServiceUrlTls?: string | undefined;
}

export class Connection {
  readonly target: ConnectionTarget;
  /** Resolves, never rejects, with the reason once the connection is closed. */
  readonly closed: Promise<Error>;
  readonly producers = new Map<number, ProducerListener>();
  readonly consumers = new Map<number, ConsumerListener>();
  readonly watchers = new Map<number, TopicListListener>();
  readonly scalableWatches = new Map<number, ScalableWatchListener>();
  readonly silence: BrokerSilenceMonitor;
  /** Set by the handshake. */
  serverVersion = '';
  #hasReceivedData = false;
  #features: BrokerFeatures = {};
  #protocolVersion = 0;
  #maxMessageBytes: number | undefined;
  readonly #options: ResolvedWireOptions;
  readonly #socket: Socket;
  readonly #writer: SocketWriter;
  readonly #writeWaiters = new Set<() => void>();
  readonly #reader: FrameReader;
  readonly #requests: RequestTable;
  #keepAlive: KeepAlive | undefined;
  #closeReason: Error | undefined;
  /** Aborts when the connection closes. */
  readonly #closeController = new AbortController();
  /** The last credentials sent, kept to redact them from broker errors. */
  #lastCredentials = '';
  #resolveClosed: (reason: Error) => void = () => undefined;
  #resolveHandshake: ((answer: CommandBody<'CONNECTED'>) => void) | undefined;

  readonly #commandHandlers: { readonly [N in CommandName]?: (body: CommandBody<N>) => void } = {
    CONNECTED: (answer) => this.#resolveHandshake?.(answer),
    PING: () => this.send('PONG', {}),
    PONG: () => undefined,
    AUTH_CHALLENGE: () => void this.#answerAuthChallenge(),
    SEND_RECEIPT: (receipt) => this.producers.get(receipt.producerId)?.receipt(receipt),
    SEND_ERROR: (error) => this.producers.get(error.producerId)?.sendFailed(error),
    ACTIVE_CONSUMER_CHANGE: (change) => this.consumers.get(change.consumerId)?.activeChanged(change.isActive ?? false),
    CLOSE_PRODUCER: (close) => this.#onClosedByBroker(this.producers, close.producerId, close),
    CLOSE_CONSUMER: (close) => this.#onClosedByBroker(this.consumers, close.consumerId, close),
    TOPIC_MIGRATED: (migration) => this.#onTopicMigrated(migration),
    PRODUCER_SUCCESS: (answer) => this.#onProducerSuccess(answer),
    WATCH_TOPIC_UPDATE: (update) => this.watchers.get(update.watcherId)?.topicsChanged(update),
    SCALABLE_TOPIC_UPDATE: (update) => this.scalableWatches.get(update.watchId)?.updated(update),
    WATCH_TC_ASSIGNMENTS_UPDATE: (update) => this.scalableWatches.get(update.watchId)?.updated(update),
    REACHED_END_OF_TOPIC: ({ consumerId }) => this.consumers.get(consumerId)?.endReached(),
    ERROR: (error) => this.#onError(error),
  };

  /** @param socket must be connected. Call `handshake` before any other method. */
  constructor(socket: Socket, target: ConnectionTarget, options: ResolvedWireOptions) {
    this.target = target;
    this.#options = options;
    this.#socket = socket;
    this.#writer = new SocketWriter(socket, options.clock);
    this.#requests = new RequestTable(options.clock);
    this.#reader = new FrameReader(DEFAULT_MAX_MESSAGE_BYTES + FRAME_OVERHEAD_BYTES, (frame) => this.#onFrame(frame));
    this.silence = new BrokerSilenceMonitor(options.clock, target.proxyToBroker ?? target.address, () =>
      this.send('PING', {}),
    );
    this.closed = new Promise((resolve) => (this.#resolveClosed = resolve));
    socket.on('data', (chunk: Buffer) => this.#onData(chunk));
    socket.on('error', (error) => this.#closeWithError(socketError(`connection to ${target.address}`, error)));
    socket.on('close', () =>
      this.#onConnectionLost(
        this.#hasReceivedData ? 'closed by the server' : describeEarlyClose(options.serviceUrl.tls),
      ),
    );
  }

  get isOpen(): boolean {
    return this.#closeReason === undefined;
  }

  /** The broker's message size limit, including metadata. A proxy's connection for lookups reports none. */
  get maxMessageBytes(): number | undefined {
    return this.#maxMessageBytes;
  }

  /** The optional features that the broker advertises. */
  get features(): BrokerFeatures {
    return this.#features;
  }

  /** A broker before Pulsar 3.0 rejects this schema type as a malformed command. */
  get supportsAutoConsume(): boolean {
    return this.#protocolVersion >= 21;
  }

  /** Whether both the broker and the client options allow NEGATIVE_ACK. Scalable topics use its number for another command. */
  get supportsOrderedNegativeAck(): boolean {
    const { supportsKeyOrderedNegativeAck = false, supportsScalableTopics = false } = this.#features;
    return this.#options.experimentalOrderedNegativeAck && supportsKeyOrderedNegativeAck && !supportsScalableTopics;
  }

  /** @throws TransportError if the handshake is rejected or times out. The connection is then closed. */
  async handshake(): Promise<void> {
    const { authentication, connectTimeoutMs, clock } = this.#options;
    const timer = clock.setTimer(connectTimeoutMs, () =>
      this.#onConnectionLost(`handshake timed out after ${connectTimeoutMs} ms`),
    );
    try {
      const connected = new Promise<CommandBody<'CONNECTED'>>((resolve) => (this.#resolveHandshake = resolve));
      const credentials = authentication === undefined ? {} : await this.#fetchCredentials();
      if (this.#closeReason !== undefined) throw this.#closeReason;
      this.send('CONNECT', {
        clientVersion: CLIENT_VERSION,
        protocolVersion: PROTOCOL_VERSION,
        ...credentials,
        proxyToBrokerUrl: this.target.proxyToBroker,
        featureFlags: {
          supportsAuthRefresh: true,
          supportsBrokerEntryMetadata: true,
          supportsTopicWatchers: true,
          supportsKeyOrderedNegativeAck: this.#options.experimentalOrderedNegativeAck || undefined,
        },
      });
      const answer = await Promise.race([connected, this.closed]);
      if (isError(answer)) throw answer;
      this.#onConnected(answer);
    } catch (error) {
      this.close(error instanceof PulseworkError ? error : connectionLostError(toError(error).message, error));
      throw this.#closeReason ?? error;
    } finally {
      timer.cancel();
    }
  }

  /** Does nothing on a closed connection. Callers learn of the close through `detached` or `request`. */
  send<N extends CommandName>(name: N, body: CommandBody<N>): void {
    this.sendFrame(encodeCommand(name, body));
  }

  sendFrame(frame: Buffer): void {
    if (this.#closeReason === undefined) this.#writer.write(frame);
  }

  /** Calls `send` just before this event loop turn's frames are written. It must not throw. */
  atEndOfTurn(send: () => void): void {
    this.#writer.runBeforeFlush(send);
  }

  /** Calls `written` once the frames sent so far have left this process, or the connection is closed. */
  afterWrites(written: () => void): void {
    if (this.#closeReason !== undefined) return written();
    const finish = (): void => {
      if (this.#writeWaiters.delete(finish)) written();
    };
    this.#writeWaiters.add(finish);
    this.#writer.afterWrites(finish);
  }

  /** Writes buffered frames without waiting for the end of the event loop turn. */
  flush(): void {
    if (this.#closeReason === undefined) this.#writer.flush();
  }

  /**
   * Sends a request and resolves with the broker's response.
   * @param about the subject for error messages, such as the topic.
   * @param queued called if the broker queues the request, which cancels its timeout.
   * @throws TransportError CALL_TIMED_OUT, CONNECTION_LOST, or the broker's error.
   */
  request<N extends RequestName>(
    name: N,
    body: BodyWithoutRequestId<N>,
    about: string,
    queued?: () => void,
  ): Promise<Command> {
    if (this.#closeReason !== undefined) return Promise.reject(asTransient(this.#closeReason));
    const requestId = this.#requests.nextId();
    // TypeScript cannot infer that adding `requestId` restores the full body type.
    const frame = encodeCommand(name, { ...body, requestId } as unknown as CommandBody<N>);
    return this.#sendRequest(frame, requestId, `${name} of ${about}`, queued);
  }

  /** Like `request`, for ACK, whose request id is optional. */
  requestAck(body: Omit<CommandBody<'ACK'>, 'requestId'>, about: string): Promise<Command> {
    if (this.#closeReason !== undefined) return Promise.reject(asTransient(this.#closeReason));
    const requestId = this.#requests.nextId();
    const frame = encodeCommand('ACK', { ...body, requestId });
    return this.#sendRequest(frame, requestId, `ACK on ${about}`);
  }

  /** Accepts a finished frame, because nobody would observe the timeout of a request whose encoding had failed. */
  #sendRequest(frame: Buffer, requestId: number, subject: string, queued?: () => void): Promise<Command> {
    const answer = this.#requests.awaitResponse(requestId, subject, this.#options.requestTimeoutMs, queued);
    this.sendFrame(frame);
    return answer;
  }

  /** Flushes and closes. Pending requests fail with `reason`. */
  close(reason: Error): void {
    if (this.#closeReason !== undefined) return;
    this.#writer.flush();
    this.#closeReason = reason;
    this.#keepAlive?.stop();
    this.silence.stop();
    this.#closeController.abort();
    this.#socket.destroySoon();
    for (const finish of this.#writeWaiters) finish();
    this.#requests.failAll(asTransient(reason));
    const tables = [this.producers, this.consumers, this.watchers, this.scalableWatches];
    for (const listener of tables.flatMap((table) => Array.from<Pick<TopicListListener, 'detached'>>(table.values()))) {
      listener.detached(reason);
    }
    for (const table of tables) table.clear();
    this.#resolveClosed(reason);
  }

  #onConnectionLost(what: string, cause?: unknown): void {
    this.#closeWithError(connectionLostError(`connection to ${this.target.address}: ${what}`, cause));
  }

  #closeWithError(reason: Error): void {
    if (this.#closeReason !== undefined) return;
    this.close(reason);
    this.#socket.destroy();
  }

  #onConnected(answer: CommandBody<'CONNECTED'>): void {
    this.#maxMessageBytes = answer.maxMessageSize;
    this.serverVersion = answer.serverVersion;
    this.#features = answer.featureFlags ?? {};
    this.#protocolVersion = answer.protocolVersion ?? 0;
    this.#reader.maxFrameBytes = (answer.maxMessageSize ?? DEFAULT_MAX_MESSAGE_BYTES) + FRAME_OVERHEAD_BYTES;
    if (this.#protocolVersion < 1) return; // Version 0 has no PING.
    const { clock, keepAliveMs } = this.#options;
    const onTimeout = (): void => this.#onConnectionLost(`no response to a ping within ${keepAliveMs} ms`);
    this.#keepAlive = new KeepAlive(clock, keepAliveMs, () => this.send('PING', {}), onTimeout);
  }

  /** Stops waiting when the connection closes, because the supplier may never return. */
  async #fetchCredentials(): Promise<Credentials> {
    const credentials = fetchCredentials(this.#options.authentication, this.#closeController.signal);
    const first = await Promise.race([credentials, this.closed]);
    if (isError(first)) throw first;
    this.#lastCredentials = Buffer.from(first.authData ?? []).toString();
    return first;
  }

  #onData(chunk: Buffer): void {
    const mismatch = this.#hasReceivedData ? undefined : detectWrongProtocol(chunk);
    if (mismatch !== undefined) return this.#onConnectionLost(mismatch);
    this.#hasReceivedData = true;
    this.silence.heard();
    this.#keepAlive?.onCommandReceived();
    try {
      this.#reader.push(chunk);
    } catch (error) {
      if (!(error instanceof WireFormatError)) throw error;
      this.#onConnectionLost(`received invalid Pulsar protocol data: ${error.message}`, error);
    }
  }

  #onFrame(bytes: Buffer): void {
    if (this.#closeReason !== undefined) return;
    const { command, payload } = decodeFrame(bytes);
    if (command === undefined) return; // Unknown command from a newer broker.
    if (command.name === 'MESSAGE') this.consumers.get(command.body.consumerId)?.message(command.body, payload);
    else this.#dispatch(command);
  }

  /** Dispatches a command to its handler, or else to the pending request. */
  #dispatch(command: Command): void {
    const handle = this.#commandHandlers[command.name] as ((body: unknown) => void) | undefined;
    if (handle === undefined) this.#settleRequest(command);
    else handle(command.body);
  }

  #onClosedByBroker(
    listeners: Map<number, ProducerListener | ConsumerListener>,
    id: number,
    urls: AssignedBrokerUrls,
  ): void {
    const listener = listeners.get(id);
    listeners.delete(id);
    const reason = `the broker at ${this.target.address} closed the producer or consumer, e.g. to unload the topic`;
    listener?.detached(connectionLostError(reason), this.#assignedBrokerOf(urls));
  }

  #onTopicMigrated({ resourceId, resourceType, ...urls }: CommandBody<'TOPIC_MIGRATED'>): void {
    const listener = (resourceType === 0 ? this.producers : this.consumers).get(resourceId);
    const { tls } = this.#options.serviceUrl;
    const cluster = parseServiceUrl(tls ? urls.brokerServiceUrlTls : urls.brokerServiceUrl);
    if (typeof cluster !== 'string' && cluster.tls === tls) return listener?.migrated(cluster.hosts);
    this.#options.logger?.error(
      `the broker at ${this.target.address} migrated a topic but sent no usable address for the new cluster`,
    );
  }

  /** A producer that waits for exclusive access gets a second response when it is ready. */
  #onProducerSuccess(answer: CommandBody<'PRODUCER_SUCCESS'>): void {
    if (answer.producerReady === false) this.#requests.markQueuedByBroker(answer.requestId);
    else this.#settleRequest({ name: 'PRODUCER_SUCCESS', body: answer });
  }

  #assignedBrokerOf({ assignedBrokerServiceUrl: plain, assignedBrokerServiceUrlTls: tls }: AssignedBrokerUrls) {
    const broker = advertisedHost({ plain, tls }, this.#options.serviceUrl.tls);
    if (broker === undefined) return undefined;
    const { physical, proxyToBroker } = this.target;
    if (proxyToBroker === undefined) return { physical: broker, proxyToBroker };
    return { physical, proxyToBroker: formatHostPort(broker) };
  }

  #onError({ requestId, error, message }: CommandBody<'ERROR'>): void {
    const subject = this.#requests.descriptionOf(requestId);
    if (subject !== undefined) return this.#requests.fail(requestId, serverError(subject, error, message));
    if (requestId !== -1) return;
    // For basic authentication, also redact the password on its own.
    const redacted = redactSecrets(message, [
      this.#lastCredentials,
      this.#lastCredentials.slice(this.#lastCredentials.indexOf(':') + 1),
    ]);
    this.close(serverError(`connection to ${this.target.address}`, error, redacted));
  }

  /** Settles a pending request. An `error` field rejects it; lookup results are checked by the caller. */
  #settleRequest(command: Command): void {
    const { requestId, error, message } = command.body as { requestId?: RequestId; error?: number; message?: string };
    if (requestId === undefined) return;
    const subject = this.#requests.descriptionOf(requestId);
    if (subject === undefined) return; // A late or unsolicited response.
    // Compare with undefined, because 0 means UnknownError.
    if (error !== undefined) this.#requests.fail(requestId, serverError(subject, error, message));
    else this.#requests.resolve(requestId, command);
  }

  async #answerAuthChallenge(): Promise<void> {
    const { authentication, connectTimeoutMs, clock } = this.#options;
    const late = (): void => this.#onConnectionLost(`refreshing credentials timed out after ${connectTimeoutMs} ms`);
    const timer = clock.setTimer(connectTimeoutMs, late);
    try {
      const expired = this.#lastCredentials;
      let credentials = await this.#fetchCredentials();
      // The challenge says nothing against newer credentials that another connection has obtained.
      if (this.#lastCredentials === expired && authentication?.refused !== undefined) {
        authentication.refused();
        credentials = await this.#fetchCredentials();
      }
      const { authMethodName, authData } = credentials;
      this.send('AUTH_RESPONSE', {
        clientVersion: CLIENT_VERSION,
        response: { authMethodName: authMethodName ?? 'none', authData: authData ?? Buffer.alloc(0) },
        protocolVersion: PROTOCOL_VERSION,
      });
    } catch (error) {
      this.#onConnectionLost(`refreshing credentials failed: ${toError(error).message}`, error);
    } finally {
      timer.cancel();
    }
  }
}

/**
 * Makes a connection-level rejection, such as an expired token, retriable for pending requests. They may succeed on a
 * new connection.
 */
function asTransient(reason: Error): Error {
  if (!(reason instanceof PulseworkError) || isClosedError(reason)) return reason;
  return isPermanentError(reason) ? connectionLostError(reason.message, reason) : reason;
}
