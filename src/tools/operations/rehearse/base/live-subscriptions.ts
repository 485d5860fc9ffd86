// Finds out which subscriptions exist and which workers consume them, from the broker's statistics and the workers' status.
import type { TriggerSignal } from '../../../../core/handler/trigger-traits.js';
import { COMPACTION_SUBSCRIPTION, READER_SUBSCRIPTION_PREFIX } from '../../../../core/message/subscription-spec.js';
import { isNonPersistentTopic, withoutPartition } from '../../../../core/message/topic-name.js';
import { subscribesTo, topicPattern } from '../../../../core/message/topic-pattern.js';
import type { HandlerPlan } from '../../../../handlers/plan/handler-plan.js';
import { readMarks, subscriptionMarksOf } from '../../../../handlers/plan/subscription-marks.js';
import { classicName } from '../../../../handlers/status/handler-identity.js';
import type { HandlerIdentity, ReportedRouting, WorkerReport } from '../../../../handlers/status/report-types.js';
import { CONTROL_TOPIC, STATUS_TOPIC } from '../../../../handlers/status/status-messages.js';
import { namespaceOf } from '../../doctor/topic-uses.js';
import type { Inspection } from '../../messages/inspection.js';
import { retryTopicsOf } from '../../messages/retry-topics.js';
import { listSubscribedTopics } from '../../monitor/broker-stats-poll.js';
import { createStatsReader, type PartitionStats } from '../../monitor/topic-stats.js';
import { waitUntilCaughtUp } from '../../workers/worker-commands.js';
import { WorkerStatusWatcher, type KnownWorker } from '../../workers/worker-status-watcher.js';

/** Besides the topics that the release or a worker's status names. */
const MAX_OTHER_TOPICS = 2_000;
/** The handler and the worker, as `planStart` names a consumer. */
const CONSUMER_NAME_PATTERN = /^(.+)@([^@]*:\d+-\w+)/;

/** Stands for the temporary subscriptions of all broadcasts on a topic. */
export const BROADCASTS: string = READER_SUBSCRIPTION_PREFIX;

export interface LiveConsumer {
  /** Undefined if only the broker names the consumer, and the name is not a default one. */
  readonly handler: string | undefined;
  /** Identifies the process. A consumer of another client is its own worker. */
  readonly worker: string;
  /** Empty without `idempotent` and `effects`. Undefined unless the worker's status says. */
  readonly idempotencyScope?: string | undefined;
  /** Undefined unless the worker's status says. */
  readonly subscriptionType?: string | undefined;
  readonly routing?: ReportedRouting | undefined;
  /** For the handler of a workflow's triggers. Undefined unless the worker's status says. */
  readonly signals?: readonly TriggerSignal[] | undefined;
}

export interface LiveSubscription {
  /** Without the partition. */
  readonly topic: string;
  readonly subscription: string;
  /** In entries. Undefined without statistics. */
  backlog: number | undefined;
  /** As in the `type` option. Undefined without statistics or consumers. */
  type?: string | undefined;
  readonly consumers: LiveConsumer[];
}

export interface LiveSubscriptions {
  readonly all: readonly LiveSubscription[];
  /** The workers that the new release would replace. */
  readonly ownWorkers: ReadonlySet<string>;
  /** The status of those that report it. */
  readonly ownReports: readonly WorkerReport[];
  /** The topics whose subscriptions were read. */
  readonly topics: readonly string[];
  /** Those of them that have the subscription of a table. */
  readonly compactedTopics: ReadonlySet<string>;
  /** Without statistics, only the subscriptions of the workers that report their status are known. */
  readonly hasStatistics: boolean;
  readonly unreadTopicCount: number;
  /** The existing source topics of each handler. */
  readonly sourcesByPlan: ReadonlyMap<HandlerPlan, readonly string[]>;
  /** The topics from which each handler takes retries, including those that an earlier release used. */
  readonly retryTopicsByPlan: ReadonlyMap<HandlerPlan, readonly string[]>;
}

/** @throws if the broker or its admin API fails */
export async function readLiveSubscriptions(inspection: Inspection): Promise<LiveSubscriptions> {
  const { start, transport, directory, signal } = inspection;
  // A role that may not list these would see nothing of what only the running release uses.
  const sourceNamespaces = start.plans
    .flatMap(({ spec }) => spec.topics)
    .filter((topic) => !isNonPersistentTopic(topic))
    .map(namespaceOf);
  for (const namespace of new Set([start.options.namespace, ...sourceNamespaces])) await directory.list(namespace);
  const sourcesByPlan = new Map<HandlerPlan, readonly string[]>();
  for (const plan of start.plans) {
    sourcesByPlan.set(plan, await existingTopics(await listSubscribedTopics(plan.spec, directory), inspection));
  }
  const retryTopicsByPlan = new Map<HandlerPlan, readonly string[]>();
  for (const plan of start.plans) {
    retryTopicsByPlan.set(plan, await retryTopicsOf(plan, start.options.namespace, inspection));
  }
  const byKey = new Map<string, LiveSubscription>();
  const entryOf = (topic: string, subscription: string): LiveSubscription => {
    const key = JSON.stringify([topic, subscription]);
    return byKey.getOrInsertComputed(key, () => ({ topic, subscription, backlog: undefined, consumers: [] }));
  };
  const reportedNames = new Map<LiveConsumer, string>();
  const workerByReport = new Map<WorkerReport, string>();
  for (const { report } of (await readWorkers(inspection)).filter(({ isMissing }) => !isMissing)) {
    const names = report.handlers.map(({ consumerName }) => CONSUMER_NAME_PATTERN.exec(consumerName)?.[2]);
    const worker = names.find((name) => name !== undefined) ?? report.id;
    workerByReport.set(report, worker);
    for (const reported of report.handlers) {
      const { handler, subscription, consumerName, idempotencyScope, signals, routing, subscriptionType } = reported;
      const consumer = { handler, worker, idempotencyScope, signals, routing, subscriptionType };
      reportedNames.set(consumer, consumerName);
      for (const topic of await reportedTopics(reported, inspection)) {
        entryOf(topic, reported.isBroadcast === true ? BROADCASTS : subscription).consumers.push(consumer);
      }
    }
  }

  const readStats = createStatsReader(transport, signal);
  const named = new Set([...[...sourcesByPlan.values()].flat(), ...[...byKey.values()].map(({ topic }) => topic)]);
  const others: string[] = [];
  const compactedTopics = new Set<string>();
  if (typeof readStats === 'function') {
    for (const namespace of new Set([start.options.namespace, ...[...named].map(namespaceOf)])) {
      for (const topic of await directory.list(namespace)) {
        if (!named.has(topic) && !/\/__[^/]*$/.test(topic)) others.push(topic);
      }
    }
    const add = (topic: string, partitions: readonly PartitionStats[]): void => {
      for (const { subscriptions } of partitions) {
        for (const [name, { type, msgBacklog, consumers }] of Object.entries(subscriptions)) {
          const isReader = name.startsWith(READER_SUBSCRIPTION_PREFIX);
          const isBroadcast =
            isReader && consumers.some(({ consumerName }) => CONSUMER_NAME_PATTERN.test(consumerName));
          if (name === COMPACTION_SUBSCRIPTION || (isReader && !isBroadcast)) continue;
          const entry = entryOf(topic, isBroadcast ? BROADCASTS : name);
          entry.backlog = (entry.backlog ?? 0) + msgBacklog;
          for (const { consumerName } of consumers) {
            entry.type = toTypeOption(type);
            const [, handler, worker = consumerName] = CONSUMER_NAME_PATTERN.exec(consumerName) ?? [];
            if (handler === undefined && entry.consumers.some((each) => reportedNames.get(each) === consumerName)) {
              continue;
            }
            if (!entry.consumers.some((each) => each.worker === worker && (!isBroadcast || each.handler === handler))) {
              entry.consumers.push({ handler, worker });
            }
          }
        }
      }
    };
    const read = async (topic: string): Promise<void> => {
      const partitions = await readStats(topic);
      if (partitions.some(({ subscriptions }) => COMPACTION_SUBSCRIPTION in subscriptions)) compactedTopics.add(topic);
      add(topic, partitions);
    };
    await Promise.all([...named, ...others.slice(0, MAX_OTHER_TOPICS)].map(read));
  }
  const all = [...byKey.values()];
  const ownWorkers = findOwnWorkers(all, inspection);
  return {
    all,
    ownWorkers,
    ownReports: [...workerByReport].flatMap(([report, worker]) => (ownWorkers.has(worker) ? report : [])),
    topics: [...named, ...others.slice(0, MAX_OTHER_TOPICS)],
    compactedTopics,
    hasStatistics: typeof readStats === 'function',
    unreadTopicCount: Math.max(0, others.length - MAX_OTHER_TOPICS),
    sourcesByPlan,
    retryTopicsByPlan,
  };
}

function toTypeOption(brokerType: string | undefined): string | undefined {
  return brokerType?.toLowerCase().replace('_', '-');
}

/** A report has the text of a pattern in place of its topics. */
async function reportedTopics(
  { subscription, sources = [] }: HandlerIdentity,
  { directory }: Inspection,
): Promise<readonly string[]> {
  const [, source, flags] = /^\/(.*)\/(\w*)$/s.exec(sources[0] ?? '') ?? [];
  if (source === undefined) return sources;
  const pattern = topicPattern(new RegExp(source, flags), subscription, undefined);
  if (typeof pattern === 'string') return [];
  return [...(await directory.list(pattern.namespace))].filter((topic) => pattern.matches(topic));
}

/** Without their partitions. A reader would create a missing topic. */
export async function existingTopics(topics: readonly string[], { directory }: Inspection): Promise<string[]> {
  const existing: string[] = [];
  for (const topic of new Set(topics.map(withoutPartition))) {
    if (!isNonPersistentTopic(topic) && (await directory.has(topic))) existing.push(topic);
  }
  return existing;
}

export function readsSource({ spec }: HandlerPlan, topic: string): boolean {
  return (
    subscribesTo(spec, topic) ||
    spec.topics.some((source) => classicName(withoutPartition(source)) === classicName(topic))
  );
}

/**
 * Applications can share topics, so a worker belongs to this one if they share a subscription, even one that its `only`
 * leaves to other processes. If none does, every subscription may have been renamed, and a handler's name decides.
 */
function findOwnWorkers(all: readonly LiveSubscription[], { start: { plans } }: Inspection): ReadonlySet<string> {
  const workersWhere = (
    matches: (plan: HandlerPlan, live: LiveSubscription, handler: string | undefined) => boolean,
  ): string[] =>
    all.flatMap((live) =>
      live.consumers.flatMap(({ worker, handler }) =>
        plans.some((plan) => matches(plan, live, handler)) ? worker : [],
      ),
    );
  const sharing = workersWhere(
    (plan, live) => plan.spec.subscription === live.subscription && readsSource(plan, live.topic),
  );
  const marks = new Set(plans.flatMap(subscriptionMarksOf));
  const marked = all
    .flatMap(({ consumers }) => consumers.map(({ worker }) => worker))
    .filter((worker) => readMarks(worker).some((mark) => marks.has(mark)));
  if (sharing.length > 0) return new Set([...sharing, ...marked]);
  const named = workersWhere(
    (plan, { topic, subscription }, handler) =>
      plan.name === handler && (readsSource(plan, topic) || plan.spec.subscription === subscription),
  );
  return new Set([...named, ...marked]);
}

/** The running release may report its status even if the new one does not. */
async function readWorkers(inspection: Inspection): Promise<readonly KnownWorker[]> {
  const { transport, clock, start } = inspection;
  const topics = [STATUS_TOPIC, CONTROL_TOPIC].map(start.fullName);
  if ((await existingTopics(topics, inspection)).length < topics.length) return [];
  const watch = new WorkerStatusWatcher({ transport, clock, fullName: start.fullName });
  try {
    await waitUntilCaughtUp(watch);
    return watch.workers();
  } finally {
    await watch.close();
  }
}
