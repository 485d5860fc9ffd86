// Asks the broker for the backlog, rates and consumers of every handler's subscription.
import { toError } from '../../../core/base/errors.js';
import { minutes } from '../../../core/base/options.js';
import { READER_SUBSCRIPTION_PREFIX, type SubscriptionSpec } from '../../../core/message/subscription-spec.js';
import { subscribesTo, topicPattern } from '../../../core/message/topic-pattern.js';
import type { BrowsingSubscription, BrowsingTransport } from '../../../ports/backlog-browsing.js';
import type { Clock } from '../../../ports/clock.js';
import type { HandlerPlan } from '../../../handlers/plan/handler-plan.js';
import type { StartPlan } from '../../../handlers/plan/start-checks.js';
import { classifyNonPersistentTopics } from '../../../handlers/state/non-persistent-messages.js';
import type { SubscriptionRunner } from '../../../handlers/subscription-runner.js';
import { isAdminAccessDenied } from '../admin-answers.js';
import { findQueues } from '../dead-letters/queues.js';
import { TopicDirectory } from '../dead-letters/topic-directory.js';
import type { PartitionStats, TopicStatsReader, SubscriptionStats } from './topic-stats.js';
import type { ConsumerFigures, DeadLetterCount, SubscriptionFigures } from './types.js';
import { attributeBacklog, type CountByOwner } from './dead-letter-counts.js';

/** An average over a longer time is not a current rate. */
const MAX_RATE_WINDOW_MS = minutes(1);
const WRONG_CLUSTER_HINT = `the admin API does not list this worker's subscription; check PULSAR_ADMIN_URL ("adminUrl")`;

interface CounterSample {
  readonly value: number;
  readonly sampledAtMs: number;
}

interface TopicStatsSample {
  readonly topic: string;
  readonly partitionStats: readonly PartitionStats[];
  readonly sampledAtMs: number;
}

/** One round of requests. Rates come from counters, because Pulsar updates its own rates only once a minute. */
export class BrokerStatsPoll {
  /** By handler name. */
  readonly subscriptionStatsByHandler: Map<string, SubscriptionFigures> = new Map();
  /** By handler name. */
  readonly errorByHandler: Map<string, string> = new Map();
  /** By topic. */
  readonly publishRateByTopic: Map<string, number | undefined> = new Map();
  /** The number of topics and partitions that were read. */
  partitionCount = 0;
  readonly #startPlan: StartPlan;
  readonly #clock: Clock;
  readonly #topicDirectory: TopicDirectory;
  readonly #formerRetryTopicsByHandler: ReadonlyMap<string, readonly string[]> | undefined;
  readonly #statsRequestByTopic: Map<string, Promise<TopicStatsSample>> = new Map();
  readonly #counters: Map<string, CounterSample> = new Map();
  readonly #previousCounters: ReadonlyMap<string, CounterSample> | undefined;

  constructor(
    startPlan: StartPlan,
    previousCounters: BrokerStatsPoll | undefined,
    formerRetryTopicsByHandler: ReadonlyMap<string, readonly string[]> | undefined,
  ) {
    this.#formerRetryTopicsByHandler = formerRetryTopicsByHandler;
    this.#startPlan = startPlan;
    this.#clock = startPlan.options.clock;
    this.#topicDirectory = new TopicDirectory(startPlan.options.transport as BrowsingTransport);
    this.#previousCounters = previousCounters && previousCounters.#counters;
  }

  /** Without statistics, the worker's own consumers can still report the backlog. Never rejects. */
  async run(read: TopicStatsReader | undefined, runners: readonly SubscriptionRunner[]): Promise<void> {
    await mapAndAwaitAll(this.#startPlan.plans, async (plan) => {
      const runner = runners.find((each) => each.plan.name === plan.name);
      try {
        const figures = await (read
          ? this.#figuresFromTopicStats(plan, read)
          : runner && this.#figuresFromOwnConsumers(runner));
        if (runner !== undefined && figures?.isMissing === true) this.errorByHandler.set(plan.name, WRONG_CLUSTER_HINT);
        else if (figures !== undefined) this.subscriptionStatsByHandler.set(plan.name, figures);
      } catch (error) {
        this.errorByHandler.set(plan.name, toError(error).message);
      }
    });
    this.#statsRequestByTopic.clear();
  }

  /** Each worker has its own position, so there is no shared backlog. */
  async #figuresOfBroadcast({ name, spec }: HandlerPlan, read: TopicStatsReader): Promise<SubscriptionFigures> {
    const sources = await this.#readStatsOfAllTopics(spec, read);
    const parts = sources.flatMap(({ partitionStats }) => partitionStats);
    return {
      atMs: this.#clock.now(),
      backlog: undefined,
      retryBacklog: undefined,
      publishedPerSecond: sumIfAllDefined(sources.map(({ topic }) => this.publishRateByTopic.get(topic))),
      consumers: mergeConsumerStats(broadcastSubscriptionsOf(parts, name, spec.consumerName)),
    };
  }

  async #figuresFromTopicStats(plan: HandlerPlan, read: TopicStatsReader): Promise<SubscriptionFigures> {
    if (plan.isBroadcast) return this.#figuresOfBroadcast(plan, read);
    const { spec, retry } = plan;
    const name = spec.subscription;
    const sources = await this.#readStatsOfAllTopics(spec, read);
    const retries = retry && (await this.#readStatsOfAllTopics(retry.spec, read));
    const former = await mapAndAwaitAll(this.#formerRetryTopicsByHandler?.get(plan.name) ?? [], (topic) =>
      // The role may have lost its grant on a topic that the config no longer names.
      read(topic).catch((error: unknown) => {
        if (isAdminAccessDenied(toError(error).cause)) return [];
        throw error;
      }),
    );
    const retryParts = [...(retries ?? []).map(({ partitionStats }) => partitionStats), ...former];
    const own = sources.flatMap(({ partitionStats }) => subscriptionsOf(partitionStats, name));
    const delivered = sources.map(({ topic, partitionStats, sampledAtMs }) => {
      const value = sum(subscriptionsOf(partitionStats, name).map(({ msgOutCounter }) => msgOutCounter));
      return (
        partitionStats[0]?.subscriptions[name]?.deliveredPerSecond ??
        this.#recordCounterAndGetRate(`${partitionStats.length} ${topic} ${name}`, { value, sampledAtMs })
      );
    });
    return {
      atMs: this.#clock.now(),
      backlog: own.length === 0 ? undefined : sum(own.map(({ msgBacklog }) => msgBacklog)),
      delayed: sum(own.map(({ msgDelayed }) => msgDelayed)),
      retryBacklog: retries === undefined && former.length === 0 ? undefined : backlogOf(retryParts.flat(), name),
      publishedPerSecond: sumIfAllDefined(sources.map(({ topic }) => this.publishRateByTopic.get(topic))),
      deliveredPerSecond: sumIfAllDefined(delivered),
      retriedPerSecond: retries && sumIfAllDefined(retries.map(({ topic }) => this.publishRateByTopic.get(topic))),
      ackMarker: sumIfAllDefined(own.map(({ lastAckedTimestamp }) => lastAckedTimestamp)),
      // A pattern without topics has no consumers, even if a worker runs.
      consumers: sources.length === 0 ? undefined : mergeConsumerStats(own),
      isMissing:
        spec.pattern === undefined &&
        sources.some(({ partitionStats }) => subscriptionsOf(partitionStats, name).length === 0),
      isBlocked: own.some((each) => each.blockedSubscriptionOnUnackedMsgs),
      ...(own.some((each) => each.isUnregistered === true) && { isUnregistered: true }),
    };
  }

  /** The last resort: Pulsar 4.0 drops the connection if this request coincides with a topic unload. */
  async #figuresFromOwnConsumers({ plan, subscriptions }: SubscriptionRunner): Promise<SubscriptionFigures> {
    // The broker rejects the request for a non-persistent topic.
    const isPersistent = classifyNonPersistentTopics(plan.spec) === 'none';
    const backlogs = subscriptions.map(async (subscription: Partial<BrowsingSubscription>) => {
      const extents = isPersistent ? await subscription.backlogExtents?.() : undefined;
      if (extents === undefined) return subscription.backlog?.();
      this.partitionCount += extents.size;
      return sumIfAllDefined([...extents.values()].map(({ entries }) => entries));
    });
    const [backlog, ...retries] = await Promise.all(backlogs);
    const retryBacklog = retries.length === 0 ? undefined : sumIfAllDefined(retries);
    return { atMs: this.#clock.now(), backlog, retryBacklog };
  }

  async #readStatsOfAllTopics(spec: SubscriptionSpec, read: TopicStatsReader): Promise<TopicStatsSample[]> {
    return mapAndAwaitAll(await listSubscribedTopics(spec, this.#topicDirectory), (topic) =>
      this.#statsRequestByTopic.getOrInsertComputed(topic, () => this.#readTopicStats(topic, read)),
    );
  }

  async #readTopicStats(topic: string, read: TopicStatsReader): Promise<TopicStatsSample> {
    const parts = await read(topic);
    const elapsedMs = this.#clock.elapsedMs();
    const value = sum(parts.map(({ msgInCounter }) => msgInCounter));
    this.partitionCount += Math.max(1, parts.length);
    this.publishRateByTopic.set(
      topic,
      parts[0]?.publishedPerSecond ??
        this.#recordCounterAndGetRate(`${parts.length} ${topic}`, { value, sampledAtMs: elapsedMs }),
    );
    return { topic, partitionStats: parts, sampledAtMs: elapsedMs };
  }

  /** Undefined at the first reading and after the counter restarted. Keys change when a partition is missing. */
  #recordCounterAndGetRate(key: string, now: CounterSample): number | undefined {
    this.#counters.set(key, now);
    const before = this.#previousCounters?.get(key);
    if (before === undefined || now.value < before.value) return undefined;
    const passedMs = now.sampledAtMs - before.sampledAtMs;
    return passedMs > MAX_RATE_WINDOW_MS ? undefined : ((now.value - before.value) * 1_000) / passedMs;
  }
}

/** Counts the letters on each existing dead letter topic. @param source statistics, or counts from elsewhere. */
export async function countDeadLetters(
  start: StartPlan,
  source: TopicStatsReader | readonly Omit<DeadLetterCount, 'handlers'>[],
  countByOwner?: CountByOwner,
): Promise<DeadLetterCount[]> {
  const countOf = async (topic: string, subscription: string): Promise<number | undefined> => {
    if (typeof source !== 'function') {
      return source.find((each) => each.topic === topic && each.subscription === subscription)?.count;
    }
    const parts = await source(topic);
    return subscriptionsOf(parts, subscription).length === 0 ? undefined : backlogOf(parts, subscription);
  };
  const directory = new TopicDirectory(start.options.transport as BrowsingTransport);
  const counts = await mapAndAwaitAll(await findQueues(start, {}, directory), async (queue) =>
    attributeBacklog(queue, await countOf(queue.topic, queue.subscription), countByOwner),
  );
  return counts.flat();
}

export async function listSubscribedTopics(
  spec: SubscriptionSpec,
  directory: TopicDirectory,
): Promise<readonly string[]> {
  const pattern = spec.pattern && topicPattern(spec.pattern, spec.subscription, undefined);
  if (typeof pattern !== 'object') return spec.topics;
  return [...(await directory.list(pattern.namespace))].filter((topic) => subscribesTo(spec, topic));
}

/** Waits for every request even if one fails, so that those of successive rounds cannot pile up. */
async function mapAndAwaitAll<T, R>(items: readonly T[], request: (item: T) => Promise<R>): Promise<R[]> {
  const requests = items.map(request);
  await Promise.allSettled(requests);
  return Promise.all(requests);
}

export function subscriptionsOf(parts: readonly PartitionStats[], name: string): SubscriptionStats[] {
  return parts.flatMap(({ subscriptions }) => subscriptions[name] ?? []);
}

/** The temporary subscriptions of a broadcast handler, as one for each partition. They are found by the consumer's name. */
export function broadcastSubscriptionsOf(
  parts: readonly PartitionStats[],
  handler: string,
  configuredName: string | undefined,
): Pick<SubscriptionStats, 'consumers'>[] {
  return parts.map(({ subscriptions }) => ({
    consumers: Object.entries(subscriptions)
      .flatMap(([name, { consumers }]) => (name.startsWith(READER_SUBSCRIPTION_PREFIX) ? consumers : []))
      .filter(({ consumerName }) => consumerName === configuredName || consumerName.startsWith(`${handler}@`)),
  }));
}

function backlogOf(parts: readonly PartitionStats[], name: string): number {
  return sum(subscriptionsOf(parts, name).map(({ msgBacklog }) => msgBacklog));
}

/** A worker has a consumer on each partition. Equal names on one partition are different workers. */
export function mergeConsumerStats(subscriptions: readonly Pick<SubscriptionStats, 'consumers'>[]): ConsumerFigures[] {
  const merged = new Map<string, ConsumerFigures>();
  for (const { consumers } of subscriptions) {
    const occurrences = new Map<string, number>();
    for (const { consumerName: name, unackedMessages, blockedConsumerOnUnackedMsgs } of consumers) {
      occurrences.set(name, (occurrences.get(name) ?? 0) + 1);
      const key = `${occurrences.get(name)} ${name}`;
      const known = merged.get(key) ?? { unacked: 0, partitions: 0, isBlocked: false };
      merged.set(key, {
        name,
        unacked: known.unacked + unackedMessages,
        partitions: known.partitions + 1,
        isBlocked: known.isBlocked || blockedConsumerOnUnackedMsgs,
      });
    }
  }
  return [...merged.values()].sort((a, b) => a.name.localeCompare(b.name));
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}

export function sumIfAllDefined(values: readonly (number | undefined)[]): number | undefined {
  return values.every((value) => value !== undefined) ? sum(values) : undefined;
}
