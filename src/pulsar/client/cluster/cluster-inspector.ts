// Questions about a cluster that create no topic, subscription or transaction, and access to its admin API.
import { TransportError, toError } from '../../../core/base/errors.js';
import { sleep } from '../../../core/base/async/waits.js';
import { isScalableTopic, partitionName, placeholderLookupTopic } from '../../../core/message/topic-name.js';
import { HttpStatusError, getJson, toTopicUrlPath, type HttpWriteRequest } from '../network/broker-http.js';
import { isPermanent, retryTransient } from '../network/retry-transient.js';
import { formatHostPort } from '../network/service-url.js';
import { connectionLostError } from '../network/server-errors.js';
import { DEVELOPMENT_SERVER_VERSION } from '../protocol/connection-commands.js';
import { fetchSegmentLayout } from './segment-layout-watch.js';
import { mayHaveSegments } from './segment-layout-watches.js';
import { hasClassicTopic, mayBeNamesakeLayout } from './namesake-topics.js';
import { fetchScalableCoordinatorCount } from './scalable-coordinators.js';
import { segmentsOf, type Segment } from './segments.js';
import { brokerReportsTopicNotFound } from './missing-topic.js';
import { COORDINATOR_TOPIC } from './transaction-coordinators.js';
import type { WireContext } from './wire-context.js';

/** A partition index that no topic has. */
const NONEXISTENT_PARTITION_INDEX = 2 ** 31 - 2;
const HTTP_TOO_MANY_REQUESTS = 429;
/** Pulsar limits the requests per second. */
const RATE_LIMIT_DELAYS_MS: readonly number[] = [250, 1_000, 1_000, 2_000];

export class ClusterInspector {
  readonly #context: WireContext;

  constructor(context: WireContext) {
    this.#context = context;
  }

  get hasCredentials(): boolean {
    return this.#context.options.authentication !== undefined;
  }

  /** The `adminUrl` option, or an HTTP service URL. */
  get adminUrl(): string | undefined {
    const { options, pool } = this.#context;
    const {
      tls,
      hosts: [host],
    } = options.serviceUrl;
    return options.adminUrl ?? (pool.discovery && host && `${tls ? 'https' : 'http'}://${formatHostPort(host)}`);
  }

  /** Connects once, without retries. @param topics needed to find a broker through an HTTP service URL. */
  async connect(topics: Iterable<string>): Promise<void> {
    this.noteTopics(topics);
    await this.#context.pool.toService();
  }

  /** See `BrowsingTransport.noteTopics`. @internal */
  noteTopics(topics: Iterable<string>): void {
    for (const topic of topics) this.#context.pool.discovery?.note(topic);
  }

  /** Connects to the address that the topic's broker advertises. */
  async connectToTopicOwner(topic: string): Promise<void> {
    await retryTransient(() => this.#context.lookup.ownerOrAnyBrokerFor(topic), this.#context.options);
  }

  /** Undefined if the broker is too old to answer without creating the topic. @throws TransportError NOT_ALLOWED */
  async topicExists(topic: string): Promise<boolean | undefined> {
    const { pool, options } = this.#context;
    pool.discovery?.note(topic);
    const { features } = await retryTransient(() => pool.toService(), options);
    if ((await this.segmentsOf(topic)) !== undefined) return true;
    if (isScalableTopic(topic)) return false;
    if (features.supportsGetPartitionedMetadataWithoutAutoCreation !== true) return undefined;
    return (await this.#fetchPartitionCount(topic)) !== undefined;
  }

  /** See `BrowsingTransport.listPartitions`. @throws TransportError NOT_ALLOWED @internal */
  async listPartitions(topic: string): Promise<readonly string[] | undefined> {
    if (!topic.startsWith('persistent://')) return [];
    const { pool, options } = this.#context;
    pool.discovery?.note(topic);
    const { features } = await retryTransient(() => pool.toService(), options);
    if (features.supportsGetPartitionedMetadataWithoutAutoCreation !== true) return undefined;
    if ((await this.segmentsOf(topic)) !== undefined) return [];
    const count = await this.#fetchPartitionCount(topic);
    if (count === undefined) return [];
    return count === 0 ? [topic] : Array.from({ length: count }, (_, index) => partitionName(topic, index));
  }

  /** Ends with a broker's first answer. Retrying an error of the topic would look like a broker that is silent. */
  ping(topic: string): Promise<unknown> {
    const { pool, lookup, options } = this.#context;
    const name = toLookupTopicName(topic);
    pool.discovery?.note(topic);
    const isAnswer = (error: unknown): boolean =>
      isPermanent(error) || (error instanceof TransportError && error.code === 'BROKER_ERROR');
    return retryTransient(() => lookup.partitionsNow(name), options, isAnswer);
  }

  /** False for a name that cannot be that of a scalable topic on the brokers seen so far. */
  mayHaveSegments(topic: string): boolean {
    return isScalableTopic(topic) || (this.#context.pool.hasScalableBroker && mayHaveSegments(topic));
  }

  /**
   * The segments of a scalable topic, also under its classic name. Undefined for a classic or missing topic.
   * @throws TransportError NOT_SUPPORTED for a `topic://` name on a broker without scalable topics.
   */
  async segmentsOf(topic: string): Promise<readonly Segment[] | undefined> {
    const { pool, options } = this.#context;
    if (!this.mayHaveSegments(topic)) return undefined;
    pool.discovery?.note(topic);
    const layout = await retryTransient(() => fetchSegmentLayout(this.#context, topic), options);
    if (layout === undefined || (mayBeNamesakeLayout(topic, layout) && (await this.hasClassicTopic(topic)))) {
      return undefined;
    }
    return segmentsOf(topic, layout);
  }

  /** Whether a classic topic has the name, in any domain. @throws TransportError */
  hasClassicTopic(topic: string): Promise<boolean> {
    return retryTransient(() => hasClassicTopic(this.#context, topic), this.#context.options);
  }

  /** Whether the broker would not create the topic again after a deletion. Always true for a partitioned topic. */
  async isAutoCreationOff(topic: string): Promise<boolean> {
    // For the name of a partition, the broker applies its auto-creation policy to the answer but creates nothing.
    return brokerReportsTopicNotFound(
      await this.#context.pool.toService(),
      partitionName(toLookupTopicName(topic), NONEXISTENT_PARTITION_INDEX),
      true,
    );
  }

  /** True only if the broker says so. Only the text of its answer tells a missing namespace from a missing topic. */
  isNamespaceMissing(topic: string): Promise<boolean> {
    return this.connectToTopicOwner(topic).then(
      () => false,
      (error: unknown) => /namespace (not found|does not exist)/i.test(toError(error).message),
    );
  }

  async countTransactionCoordinators(isScalable = false): Promise<number> {
    if (isScalable) return retryTransient(() => fetchScalableCoordinatorCount(this.#context), this.#context.options);
    return (await this.#fetchPartitionCount(COORDINATOR_TOPIC)) ?? 0;
  }

  /** Asks the admin API or the development broker. Undefined if there is neither. @internal */
  async internalStatsOf(partition: string): Promise<unknown> {
    if (this.adminUrl !== undefined) return this.adminRequest(`${toTopicUrlPath(partition)}/internalStats`);
    const { pool, options } = this.#context;
    const connection = await retryTransient(() => pool.toService(), options);
    if (connection.serverVersion !== DEVELOPMENT_SERVER_VERSION) return undefined;
    const answer = await connection.request('GET_INTERNAL_STATS', { topic: partition }, partition);
    if (answer.name === 'GET_INTERNAL_STATS_RESPONSE') return JSON.parse(answer.body.json);
    throw connectionLostError(`GET_INTERNAL_STATS of ${partition}: unexpected response ${answer.name}`);
  }

  /**
   * Reads or writes a resource below `/admin/v2/`. Repeats a request that a rate limit has rejected.
   * @throws HttpStatusError, or the error of a failed request.
   */
  async adminRequest(path: string, signal?: AbortSignal, write?: HttpWriteRequest): Promise<unknown> {
    for (const delayMs of RATE_LIMIT_DELAYS_MS) {
      try {
        return await this.#sendAdminRequest(path, signal, write);
      } catch (error) {
        if (!(error instanceof HttpStatusError) || error.status !== HTTP_TOO_MANY_REQUESTS) throw error;
      }
      await sleep(this.#context.options.clock, delayMs, signal);
    }
    return this.#sendAdminRequest(path, signal, write);
  }

  async #sendAdminRequest(path: string, signal?: AbortSignal, write?: HttpWriteRequest): Promise<unknown> {
    signal?.throwIfAborted();
    const { options } = this.#context;
    const url = new URL(`${this.adminUrl?.replace(/\/$/, '')}/admin/v2/${path}`);
    const timeout = new AbortController();
    const abort = (): void => timeout.abort();
    const timer = options.clock.setTimer(options.requestTimeoutMs, abort);
    signal?.addEventListener('abort', abort);
    return getJson(url, options, timeout.signal, write).finally(() => {
      timer.cancel();
      signal?.removeEventListener('abort', abort);
    });
  }

  #fetchPartitionCount(topic: string): Promise<number | undefined> {
    const { lookup, options } = this.#context;
    return retryTransient(() => lookup.partitionsNow(topic), options).catch((error: unknown) => {
      if (error instanceof TransportError && error.code === 'TOPIC_NOT_FOUND') return undefined;
      throw error;
    });
  }
}

/** Classic commands must not name a scalable topic. */
function toLookupTopicName(topic: string): string {
  return isScalableTopic(topic) ? placeholderLookupTopic(topic) : topic;
}
