// The official client of one transport, and the lifetime of its consumers and producers. Every pending call into the addon
// keeps the process alive, so shutdown must make all of them end.
import { toError } from '../../core/base/errors.js';
import { releaseOnArrival } from '../../core/base/async/waits.js';
import { CheckScheduler } from '../../core/client/check-scheduler.js';
import { partitionOf } from '../../core/message/topic-name.js';
import { safeLogger } from '../../reporting/safe-logger.js';
import { TransportReporter } from '../../reporting/transport-reporter.js';
import { countReceivableMessages } from './backlog-probe.js';
import { ClientLog, parseConnectFailure } from './client-log.js';
import { createClient, hasTokenSupplier } from './create-client.js';
import { preventGarbageCollection, keepFirstClientAlive, allowGarbageCollection } from './retained-objects.js';
import {
  loadOfficialModule,
  type OfficialClient,
  type OfficialConsumer,
  type OfficialConsumerConfig,
  type OfficialModule,
  type OfficialProducer,
  type OfficialProducerConfig,
} from './official-client.js';
import {
  alreadyClosedError,
  connectionLostError,
  ignoreAlreadyClosed,
  toLookupError,
  toTransportError,
} from './official-errors.js';
import type { ResolvedPulsarOptions } from './pulsar-options.js';
import { releaseTokenSuppliers, safeTokenSupplier } from './token-supplier.js';

/** How often a topic is checked for new partitions. The same as in Pulsar's own clients. */
export const PARTITION_CHECK_INTERVAL_MS = 60_000;

type ConsumerOrProducer = OfficialConsumer | OfficialProducer;

export class OfficialConnection {
  readonly options: ResolvedPulsarOptions;
  readonly reporter: TransportReporter;
  readonly clientLog: ClientLog;
  /** Consumers and producers that have not finished closing. */
  readonly #openConsumersAndProducers = new Set<ConsumerOrProducer>();
  /** Calls that would never end if the client were closed first. */
  readonly #callsBlockingClose = new Set<Promise<unknown>>();
  readonly #destroyCallbacks = new Set<() => void>();
  #module: OfficialModule | undefined;
  /** No other object of the transport refers to the client, so that it can be collected after closing. */
  #client: OfficialClient | undefined;
  #opening: Promise<void> | undefined;
  #closing: Promise<void> | undefined;
  #pendingCreateCallCount = 0;
  #destroyed = false;

  constructor(options: ResolvedPulsarOptions) {
    this.options = options;
    this.reporter = new TransportReporter(options.clock, options.logger && safeLogger(options.logger));
    this.clientLog = new ClientLog(this.reporter.logger, options.logLevel, options.clock);
  }

  /** Available once `open` has resolved. */
  get module(): OfficialModule {
    if (this.#module === undefined) throw closedError();
    return this.#module;
  }

  /** @throws PulseworkError PEER_NOT_INSTALLED, PEER_NOT_LOADABLE; TransportError ALREADY_CLOSED. */
  open(): Promise<void> {
    if (this.#closing !== undefined) return Promise.reject(closedError());
    // A failure is not cached: the package may have been installed meanwhile.
    this.#opening ??= this.#open().catch((error: unknown) => {
      this.#opening = undefined;
      throw toError(error);
    });
    return this.#opening;
  }

  /** The partitions of a topic, or the topic itself. Always asks a broker. @throws TransportError */
  async partitionsOf(topic: string): Promise<readonly string[]> {
    let cause: string | undefined;
    const stopWatching = this.clientLog.addLineListener('', (line) => {
      cause ??= parseConnectFailure(line, this.options.serviceUrl);
    });
    try {
      const names = await this.rejectOnDestroy(this.#requireClient().getPartitionsForTopic(topic));
      return names.length === 0 || partitionOf(topic) >= 0 ? [topic] : names;
    } catch (error) {
      throw toLookupError(topic, error, cause);
    } finally {
      stopWatching();
    }
  }

  /** Like `partitionsOf`, for periodic checks. Those that ask at the same time share one lookup. */
  checkPartitionsOf(topic: string): Promise<readonly string[]> {
    const question = { client: this, name: `partitions of ${topic}` };
    return CheckScheduler.of(this.options.clock).ask(question, () => this.partitionsOf(topic));
  }

  /** See `Transport.backlogOf`. @throws TransportError */
  async backlogOf(topic: string, subscription: string): Promise<number> {
    if (!topic.startsWith('persistent://')) return 0;
    // Shutdown cannot cancel the call, so it is not made during an outage.
    if (![...this.#openConsumersAndProducers].some((handle) => 'isConnected' in handle && handle.isConnected())) {
      throw connectionLostError('the pulsar transport');
    }
    const counting = countReceivableMessages(this.#requireClient(), topic, subscription);
    this.delayCloseUntil(counting);
    try {
      return await this.rejectOnDestroy(counting);
    } catch (error) {
      throw toTransportError(`looking for messages on "${topic}"`, error);
    }
  }

  /** Shutdown cannot cancel this call, so call `partitionsOf` first to find out whether a broker answers at all. */
  subscribe(config: OfficialConsumerConfig): Promise<OfficialConsumer> {
    return this.#createConsumerOrProducer(`subscribing to "${config.topic}" as "${config.subscription}"`, (client) =>
      client.subscribe(config),
    );
  }

  /** Fails at the first rejection. After one, the client does not ask again but waits for its timeout. */
  resubscribe(config: OfficialConsumerConfig): Promise<OfficialConsumer> {
    const prefix = `[${config.topic}, ${config.subscription}, `;
    return this.#rejectOnLoggedError(this.subscribe(config), prefix, /Temporary error in creating consumer/);
  }

  /** See `subscribe`. Before version 4.2 the client retries a terminated topic until its timeout. */
  createProducer(config: OfficialProducerConfig): Promise<OfficialProducer> {
    const creating = this.#createConsumerOrProducer(`opening a producer on "${config.topic}"`, (client) =>
      client.createProducer(config),
    );
    return this.#rejectOnLoggedError(creating, `[${config.topic}, `, /creating producer: TopicTerminated$/);
  }

  /** @param subject for the error message. @throws TransportError */
  async closeConsumerOrProducer(handle: ConsumerOrProducer, subject: string): Promise<void> {
    if (!this.#openConsumersAndProducers.has(handle)) return;
    const closing = handle.close().finally(() => {
      if (this.#openConsumersAndProducers.delete(handle)) allowGarbageCollection(handle);
    });
    await ignoreAlreadyClosed(this.rejectOnDestroy(closing), subject);
  }

  /** Keeps the client open until the call has ended. */
  delayCloseUntil(call: Promise<unknown>): void {
    const forget = (): void => void this.#callsBlockingClose.delete(call);
    this.#callsBlockingClose.add(call);
    call.then(forget, forget);
  }

  /** Settles like `call`, or rejects with ALREADY_CLOSED when the transport is destroyed. */
  rejectOnDestroy<T>(call: Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const abandon = (): void => reject(closedError());
      if (this.#destroyed) abandon();
      else this.#destroyCallbacks.add(abandon);
      void call.then(resolve, reject).then(() => this.#destroyCallbacks.delete(abandon));
    });
  }

  /** Closes the client, unless the user supplied it. If a consumer or producer is being created, that happens later. */
  close(): Promise<void> {
    if (this.#closing === undefined) {
      const closing = ignoreAlreadyClosed(this.rejectOnDestroy(this.#close()), 'closing the client');
      closing.catch(() => undefined);
      this.#closing = this.#pendingCreateCallCount === 0 ? closing : Promise.resolve();
    }
    return this.#closing;
  }

  destroy(): void {
    if (this.#destroyed) return;
    this.#destroyed = true;
    this.clientLog.stop();
    for (const handle of this.#openConsumersAndProducers) forceClose(handle);
    for (const abandon of this.#destroyCallbacks) abandon();
    this.close().catch(() => undefined);
  }

  async #open(): Promise<void> {
    const { options } = this;
    const module = options.module ?? (await loadOfficialModule());
    if (this.#closing !== undefined) throw closedError();
    this.#module = module;
    if (options.client === undefined) this.clientLog.start(module);
    const client = options.client ?? this.#createClient(module);
    keepFirstClientAlive(module, () => client);
    preventGarbageCollection(client);
    this.#client = client;
  }

  /** Separate from `#open`, so that the supplier's closure does not refer to the client. */
  #createClient(module: OfficialModule): OfficialClient {
    return createClient(module, this.options, (supplier) =>
      safeTokenSupplier(() => this.rejectOnDestroy(Promise.resolve(supplier())), this.reporter.logger),
    );
  }

  #requireClient(): OfficialClient {
    if (this.#client === undefined) throw closedError();
    return this.#client;
  }

  async #createConsumerOrProducer<T extends ConsumerOrProducer>(
    subject: string,
    create: (client: OfficialClient) => Promise<T>,
  ): Promise<T> {
    this.#pendingCreateCallCount += 1;
    try {
      const creating = create(this.#requireClient()).then((handle) => {
        if (this.#destroyed) forceClose(handle);
        else preventGarbageCollection(handle);
        this.#openConsumersAndProducers.add(handle);
        return handle;
      });
      this.delayCloseUntil(creating);
      return await this.rejectOnDestroy(creating);
    } catch (error) {
      throw toTransportError(subject, error);
    } finally {
      this.#pendingCreateCallCount -= 1;
    }
  }

  /** Stops waiting for a consumer or producer when the client logs that the broker rejected it. */
  #rejectOnLoggedError<T extends ConsumerOrProducer>(
    creating: Promise<T>,
    prefix: string,
    rejection: RegExp,
  ): Promise<T> {
    return new Promise((resolve, reject) => {
      const stopWatching = this.clientLog.addLineListener(prefix, (line) => {
        if (!rejection.test(line)) return;
        stopWatching();
        reject(toTransportError('the broker rejected the request', new Error(line)));
        releaseOnArrival(creating, (late) => this.closeConsumerOrProducer(late, 'closing'));
      });
      void creating.finally(stopWatching).then(resolve, reject);
    });
  }

  async #close(): Promise<void> {
    const client = this.#client;
    this.#client = undefined;
    this.clientLog.stop();
    if (client === undefined) return;
    try {
      if (this.options.client !== undefined) return;
      await Promise.allSettled(this.#callsBlockingClose);
      await client.close();
    } finally {
      allowGarbageCollection(client);
      if (hasTokenSupplier(this.options)) void releaseTokenSuppliers(this.reporter.logger);
    }
  }
}

/** The first `close()` waits for the broker. A second one ends the pending calls, and the client then no longer waits. */
function forceClose(handle: ConsumerOrProducer): void {
  void Promise.allSettled([handle.close(), handle.close()]);
}

function closedError(): Error {
  return alreadyClosedError('the pulsar transport');
}
