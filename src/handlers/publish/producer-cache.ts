// Opens producers on first use, shares them, closes idle ones, and replaces a producer that the broker has rejected.
import type { LRUCache } from 'lru-cache';
import { countedCache } from '../../core/base/bounded.js';
import { TransportError, catchIfPromise, isClosedError } from '../../core/base/errors.js';
import type { ProducerOptions } from '../../core/message/producer-options.js';
import { schemaIdentity, type SchemaInfo } from '../../core/message/schemas/schema-info.js';
import { describeUnsupportedOptions } from '../base/client-options.js';
import type { Publisher, PublisherRequest, Transport } from '../../ports/transport.js';
import type { TimedCalls } from '../base/timed-calls.js';
import type { PublishFailure } from '../base/publish-failure.js';
import { minutes } from '../../core/base/options.js';
import { Alarm, type Timers } from '../../core/base/async/timers.js';
import type { Clock } from '../../ports/clock.js';

/** Selects a producer. Routes with equal values share one. */
export interface ProducerRoute {
  /** Full topic name. */
  readonly topic: string;
  readonly producerOptions: ProducerOptions | undefined;
  readonly schema: SchemaInfo | undefined;
  readonly initialSubscription: string | undefined;
}

interface CachedProducer {
  readonly openPromise: Promise<Publisher>;
  /** Set once the producer is open. */
  publisher: Publisher | undefined;
  /** Callers of `withProducer` that wait for `openPromise`. A later caller must not overtake them. */
  waitingCallerCount: number;
  /** `openPromise` with the send timeout of the oldest waiting caller. */
  limitedWait?: Promise<Publisher> | undefined;
  /** Set once the broker has said that it would not create the topic again. */
  keepsTopicAlive?: boolean;
  wasUsedSinceSweep: boolean;
}

/** Topic names can be generated at run time. */
const MAX_RECENT_ROUTES = 10_000;
/** A broker cannot delete an inactive topic while it has a producer. */
const IDLE_SWEEP_INTERVAL_MS = minutes(10);
/** If the transport cannot tell whether a deleted topic would come back, idle producers close only above this number. */
const MAX_PRODUCERS_KEPT_IN_DOUBT = 1_000;
import type { FirstSubscriptions } from './first-subscriptions.js';

export class ProducerCache {
  readonly #transport: Transport;
  readonly #calls: TimedCalls;
  readonly #producersByKey: Map<string, CachedProducer> = new Map();
  readonly #keyByProducer: Map<Publisher, string> = new Map();
  /** The last route of each topic, because building a key for every message is expensive. */
  readonly #lastRouteByTopic: LRUCache<string, { readonly route: ProducerRoute; readonly key: string }> =
    countedCache(MAX_RECENT_ROUTES);
  /** The key of the producer that holds a name or exclusive access on a topic. */
  readonly #exclusiveKeyByTopic: Map<string, string> = new Map();
  readonly #exclusiveProducers: WeakSet<Publisher> = new WeakSet();
  /** Short stand-ins for schema definitions, which would make keys slow to compare. */
  readonly #schemaIdByIdentity: Map<string, number> = new Map();
  readonly #idleSweep: Alarm | undefined;
  readonly #clock: Clock | undefined;
  readonly #firstSubscriptions: FirstSubscriptions | undefined;

  /** @param clock omit it if the caller closes idle producers itself, and needs no send timeout while they open. */
  constructor(transport: Transport, calls: TimedCalls, clock?: Clock, firstSubscriptions?: FirstSubscriptions) {
    this.#firstSubscriptions = firstSubscriptions;
    this.#idleSweep = clock && new Alarm(backgroundTimers(clock), () => this.#closeIdleProducers());
    this.#transport = transport;
    this.#calls = calls;
    this.#clock = clock;
  }

  /**
   * Calls `send` with the route's producer, in call order, and synchronously if the producer is open.
   * @param notOpened receives the error if the producer cannot be opened. The next call tries again.
   */
  withProducer<T>(
    route: ProducerRoute,
    send: (publisher: Publisher) => Promise<T>,
    notOpened: (error: unknown) => T,
  ): Promise<T> {
    const key = this.#cacheKeyOf(route);
    const cached = this.#producersByKey.get(key) ?? this.#openAndCache(route, key);
    cached.wasUsedSinceSweep = true;
    if (cached.publisher !== undefined && cached.waitingCallerCount === 0) return send(cached.publisher);
    cached.waitingCallerCount++;
    return (cached.limitedWait ??= this.#openedWithinSendTimeout(cached, route)).then(
      (publisher) => {
        cached.waitingCallerCount--;
        return send(publisher);
      },
      (error: unknown) => {
        cached.waitingCallerCount--;
        return notOpened(error);
      },
    );
  }

  /** All waiting callers fail together, so that none overtakes a failed one. The producer goes on opening. */
  #openedWithinSendTimeout(cached: CachedProducer, { topic, producerOptions }: ProducerRoute): Promise<Publisher> {
    // Such a producer opens only when the current one has closed, which says nothing about the broker's health.
    const timeoutMs = producerOptions?.accessMode === 'wait-for-exclusive' ? undefined : producerOptions?.sendTimeoutMs;
    const clock = this.#clock;
    if (timeoutMs === undefined || clock === undefined) return cached.openPromise;
    return new Promise((resolve, reject) => {
      const timer = clock.setTimer(timeoutMs, () => {
        cached.limitedWait = undefined;
        const text = `publishing to ${topic} timed out after ${timeoutMs} ms while its producer was connecting; the message was not sent`;
        reject(new TransportError('CALL_TIMED_OUT', text, { retriable: true, sent: false }));
      });
      void cached.openPromise.then(resolve, reject).finally(() => timer.cancel());
    });
  }

  /**
   * Drops a producer that is closed or rejected. After a transient failure the producer is kept: it may still send the
   * message, and a retry must queue behind that.
   */
  evictIfUnusable(publisher: Publisher, { kind, error }: PublishFailure): void {
    const key = this.#keyByProducer.get(publisher);
    if (key === undefined || (kind !== 'topic-rejected' && !isClosedError(error))) return;
    // Reopening would take the topic back from the producer that fenced this one.
    const isFenced = error instanceof TransportError && error.code === 'PRODUCER_FENCED';
    if (isFenced && this.#exclusiveProducers.has(publisher)) return;
    this.#evict(key, publisher);
  }

  #closeIdleProducers(): void {
    // Closing would let another process take the producer's name or its exclusive access.
    const reserved = new Set(this.#exclusiveKeyByTopic.values());
    for (const [key, cached] of this.#producersByKey) {
      if (reserved.has(key) || cached.keepsTopicAlive === true) continue;
      if (cached.publisher !== undefined && !cached.wasUsedSinceSweep) {
        void this.#closeUnlessTopicNeedsIt(key, cached, cached.publisher);
      } else this.#idleSweep?.ensureSet(IDLE_SWEEP_INTERVAL_MS);
      cached.wasUsedSinceSweep = false;
    }
  }

  /** The broker deletes an idle topic without producers or subscriptions. Without automatic creation, it stays deleted. */
  async #closeUnlessTopicNeedsIt(key: string, cached: CachedProducer, publisher: Publisher): Promise<void> {
    const transport = this.#transport;
    if (transport.isAutoCreationOff === undefined) {
      if (this.#producersByKey.size > MAX_PRODUCERS_KEPT_IN_DOUBT) this.#evict(key, publisher);
      return;
    }
    try {
      cached.keepsTopicAlive = await transport.isAutoCreationOff(publisher.topic);
      const isStillIdle = !cached.wasUsedSinceSweep && this.#producersByKey.get(key) === cached;
      if (!cached.keepsTopicAlive && isStillIdle) this.#evict(key, publisher);
    } catch {
      // The next sweep asks again.
    }
    if (cached.keepsTopicAlive !== true && this.#producersByKey.has(key)) {
      this.#idleSweep?.ensureSet(IDLE_SWEEP_INTERVAL_MS);
    }
  }

  #evict(key: string, publisher: Publisher): void {
    this.#keyByProducer.delete(publisher);
    this.#producersByKey.delete(key);
    catchIfPromise(this.#closeProducer(publisher));
  }

  async close(): Promise<void> {
    this.#idleSweep?.close();
    await Promise.allSettled(
      [...this.#producersByKey.values()].map(async ({ openPromise }) => this.#closeProducer(await openPromise)),
    );
    this.#producersByKey.clear();
    this.#keyByProducer.clear();
  }

  #openAndCache({ topic, producerOptions, schema, initialSubscription }: ProducerRoute, key: string): CachedProducer {
    const request: PublisherRequest = {
      ...producerOptions,
      ...(schema !== undefined && { schema }),
      initialSubscription,
    };
    const replaced = this.#closeConflictingProducer(topic, request, key);
    const open = (): Promise<Publisher> => this.#open(topic, request);
    const start = (): Promise<Publisher> => replaced?.then(open) ?? open();
    const opening = this.#calls.acquire(
      `opening a publisher on ${topic}`,
      start,
      (late) => late.close(),
      undefined,
      topic,
    );
    const cached: CachedProducer = {
      openPromise: opening,
      publisher: undefined,
      waitingCallerCount: 0,
      wasUsedSinceSweep: true,
    };
    this.#idleSweep?.ensureSet(IDLE_SWEEP_INTERVAL_MS);
    this.#producersByKey.set(key, cached);
    opening.then(
      (publisher) => {
        cached.publisher = publisher;
        if (this.#producersByKey.get(key) === cached) this.#keyByProducer.set(publisher, key);
        if ((request.accessMode ?? 'shared') !== 'shared') this.#exclusiveProducers.add(publisher);
      },
      () => {
        if (this.#producersByKey.get(key) === cached) this.#producersByKey.delete(key);
      },
    );
    return cached;
  }

  #open(topic: string, request: PublisherRequest): Promise<Publisher> {
    // A stored message may reach a transport that was not checked at start. Ignoring `batching` or `compression` is harmless.
    const { encryptWith, replicationClusters, keyHash, accessMode } = request;
    const problems = describeUnsupportedOptions(this.#transport, {
      encryptWith,
      replicationClusters,
      keyHash,
      accessMode,
    });
    if (problems.length === 0) {
      return this.#firstSubscriptions?.openPublisher(topic, request) ?? this.#transport.publisher(topic, request);
    }
    throw new TransportError('NOT_ALLOWED', `cannot publish to ${topic}: ${problems.join('; ')}`, { retriable: false });
  }

  /** A producer with other settings must close before its name or its exclusive access can be used again. */
  #closeConflictingProducer(topic: string, request: PublisherRequest, key: string): Promise<void> | undefined {
    const { producerName, accessMode = 'shared' } = request;
    if (producerName === undefined && accessMode === 'shared') return undefined;
    const claim = `${topic} ${producerName ?? ''}`;
    const conflictingKey = this.#exclusiveKeyByTopic.get(claim) ?? key;
    const conflicting = this.#producersByKey.get(conflictingKey);
    this.#exclusiveKeyByTopic.set(claim, key);
    this.#producersByKey.delete(conflictingKey);
    const closed = conflicting?.openPromise.then((publisher) => {
      this.#keyByProducer.delete(publisher);
      return this.#closeProducer(publisher);
    });
    return closed?.catch(() => undefined);
  }

  #cacheKeyOf(route: ProducerRoute): string {
    const recent = this.#lastRouteByTopic.get(route.topic);
    if (recent !== undefined && hasSameProducerSettings(recent.route, route)) return recent.key;
    const key = this.#buildCacheKey(route);
    this.#lastRouteByTopic.set(route.topic, { route, key });
    return key;
  }

  #buildCacheKey({ topic, producerOptions = {}, schema, initialSubscription }: ProducerRoute): string {
    let key = initialSubscription === undefined ? topic : `${topic} ${initialSubscription}`;
    // Most routes set no option or one, so reading every known option would be slower.
    for (const [name, value] of Object.entries(producerOptions).sort(([a], [b]) => (a < b ? -1 : 1))) {
      if (value !== undefined) key += ` ${name}=${JSON.stringify(value)}`;
    }
    if (schema === undefined) return key;
    const identity = schemaIdentity(schema);
    if (!this.#schemaIdByIdentity.has(identity)) this.#schemaIdByIdentity.set(identity, this.#schemaIdByIdentity.size);
    return `${key} schema=${String(this.#schemaIdByIdentity.get(identity))}`;
  }

  #closeProducer(publisher: Publisher): Promise<void> {
    return this.#calls.run('closing a publisher', () => publisher.close());
  }
}

/** Compares by identity, because the messages of one `topic()` share these objects. */
function hasSameProducerSettings(a: ProducerRoute, b: ProducerRoute): boolean {
  return (
    a.producerOptions === b.producerOptions && a.schema === b.schema && a.initialSubscription === b.initialSubscription
  );
}

/** A script that only publishes to the embedded broker must be able to exit. */
function backgroundTimers(clock: Clock): Timers {
  return {
    setTimer(delayMs, run) {
      const timer = clock.setTimer(delayMs, run);
      timer.unref?.();
      return timer;
    },
  };
}
