// Combines the figures of the workers, the broker and the stores. Only a request causes remote reads.
import { seconds } from '../../../core/base/options.js';
import type { Clock } from '../../../ports/clock.js';
import { explainHandler } from '../../../handlers/explain/explanation.js';
import { topologyOf } from '../../../handlers/explain/topology.js';
import type { HandlerPlan } from '../../../handlers/plan/handler-plan.js';
import type { StartPlan } from '../../../handlers/plan/start-checks.js';
import { HISTORY_RETENTION_MS, SAMPLE_INTERVAL_MS } from '../../../handlers/status/handler-activity.js';
import { redactAndTruncate } from '../../../handlers/status/display-text.js';
import type { SubscriptionRunner } from '../../../handlers/subscription-runner.js';
import { handlerLabelOf, workflowOf } from '../handler-labels.js';
import { reportedBacklogHistory } from './backlog-trend.js';
import { buildAttentionItems, buildFullBufferItems } from './attention.js';
import { BrokerStatsPoll, countDeadLetters, sumIfAllDefined } from './broker-stats-poll.js';
import { CachedRead, type ReadResult } from './cached-read.js';
import { FormerRetryTopicCache } from './former-retry-topic-cache.js';
import { mergeReportFigures, mergeReportLists } from './combined-figures.js';
import { compareByUrgency } from './handler-status.js';
import { mainPermanentFailureOf } from './main-failures.js';
import { judgeOutbox, type StoredBacklog } from './outbox-figures.js';
import { createStatsReader, type TopicStatsReader } from './topic-stats.js';
import type {
  StatsAvailability,
  DeadLetterCount,
  HandlerDetail,
  HandlerSummary,
  Overview,
  SubscriptionSample,
  WaitRow,
  WorkerList,
  WorkflowProblem,
  WorkflowSummary,
} from './types.js';
import { buildHandlerWaits, computeStatusWithWaits } from './waiting.js';
import { buildWorkerRows } from './worker-rows.js';
import {
  snapshotLocalWorker,
  type WorkerReportCollector,
  type LocalWorker,
  type WorkerSnapshot,
} from './worker-snapshots.js';
import type { CountByOwner } from './dead-letter-counts.js';

const MIN_REFRESH_MS = seconds(3);
/** Larger applications are refreshed less often, which limits the load on the worker and the broker. */
const REFRESH_MS_PER_TOPIC = 200;
const MAX_REFRESH_MS = seconds(30);
/** Counting scans all unfinished workflows. */
const WORKFLOW_COUNT_REFRESH_MS = seconds(15);

export interface WorkflowFigures extends WorkflowSummary {
  readonly waits?: readonly WaitRow[] | undefined;
}

export interface MonitorOptions {
  /** The current handlers, whether or not they run in this process. */
  readonly getStartPlan: () => StartPlan;
  readonly runners: () => readonly SubscriptionRunner[];
  /** Undefined if this process is not a worker. */
  readonly worker: LocalWorker | undefined;
  /** Set if the workers report their status. */
  readonly allWorkers?: WorkerReportCollector | undefined;
  /** Has an error while the broker is unreachable. */
  readonly brokerProbe?: CachedRead<true> | undefined;
  /** Used if the broker's statistics are not available. */
  readonly countDeadLetters: () => Promise<readonly Omit<DeadLetterCount, 'handlers'>[]>;
  readonly countLettersByOwner?: CountByOwner | undefined;
  readonly workflowProblems: () => Promise<readonly WorkflowProblem[]>;
  readonly workflowSummaries: () => Promise<readonly WorkflowFigures[]>;
  /** Undefined if the application has no outbox. */
  readonly readOutbox: (() => Promise<StoredBacklog>) | undefined;
}

interface CollectedStats {
  readonly brokerStatsPoll: ReadResult<BrokerStatsPoll>;
  readonly deadLetters: ReadResult<readonly DeadLetterCount[] | undefined>;
  readonly workerSnapshot: WorkerSnapshot;
  readonly connectionError: string | undefined;
}

export class Monitor {
  readonly #options: MonitorOptions;
  readonly #clock: Clock;
  readonly #availableData: StatsAvailability;
  readonly #brokerStats: CachedRead<BrokerStatsPoll>;
  readonly #deadLetterCounts: CachedRead<readonly DeadLetterCount[] | undefined>;
  readonly #workflowProblems: CachedRead<readonly WorkflowProblem[]>;
  readonly #workflowSummaries: CachedRead<readonly WorkflowFigures[]>;
  readonly #outboxBacklog: CachedRead<StoredBacklog> | undefined;
  readonly #subscriptionHistoryByHandler: Map<string, readonly SubscriptionSample[]> = new Map();
  readonly #closeController: AbortController = new AbortController();
  readonly #formerRetryTopics: FormerRetryTopicCache;
  #lastBrokerStats: BrokerStatsPoll | undefined;

  /** Create it before the first delivery. */
  constructor(options: MonitorOptions) {
    const { clock, transport } = options.getStartPlan().options;
    const reader = createStatsReader(transport, this.#closeController.signal);
    const read = typeof reader === 'function' ? reader : undefined;
    const brokerStats = typeof reader === 'function' ? 'available' : reader;
    this.#options = options;
    this.#clock = clock;
    this.#formerRetryTopics = new FormerRetryTopicCache(this.#closeController.signal);
    this.#availableData = {
      hasWorker: (options.worker ?? options.allWorkers) !== undefined,
      workerScope: options.allWorkers === undefined ? 'worker' : 'workers',
      brokerStats,
    };
    this.#brokerStats = new CachedRead(
      clock,
      () => this.#pollBrokerStats(read),
      (survey) => refreshIntervalMs(survey?.partitionCount),
    );
    this.#deadLetterCounts = new CachedRead(
      clock,
      () => this.#countDeadLetters(read),
      (queues) => refreshIntervalMs(queues?.length),
    );
    this.#workflowProblems = new CachedRead(clock, options.workflowProblems, () => SAMPLE_INTERVAL_MS);
    this.#workflowSummaries = new CachedRead(clock, options.workflowSummaries, () => WORKFLOW_COUNT_REFRESH_MS);
    this.#outboxBacklog = options.readOutbox && new CachedRead(clock, options.readOutbox, () => SAMPLE_INTERVAL_MS);
    options.worker?.activity();
  }

  async overview(): Promise<Overview> {
    const [readings, workflows, summaries, stored] = await Promise.all([
      this.#collectStats(),
      this.#workflowProblems.get(),
      this.#workflowSummaries.get(),
      this.#outboxBacklog?.get(),
    ]);
    const { brokerStatsPoll, deadLetters, workerSnapshot, connectionError } = readings;
    const { plans } = this.#options.getStartPlan();
    const handlers = plans.map((plan) => this.#summarizeHandler(plan, readings)).sort(compareByUrgency);
    const deadLetterCauseOf = (handler: string): string | undefined =>
      mainPermanentFailureOf(plans.flatMap((plan) => (plan.name === handler ? workerSnapshot.reportsOf(plan) : [])));
    const redactText = (text: string): string => redactAndTruncate(text, plans);
    const outbox = judgeOutbox(stored, workerSnapshot.outboxes, redactText);
    const handlerWaits = handlers.flatMap((handler) => {
      const reports = plans.flatMap((plan) => (plan.name === handler.name ? workerSnapshot.reportsOf(plan) : []));
      const { backlog } = reportedBacklogHistory(reports, handler.subscription?.backlog).at(-1) ?? {};
      return buildHandlerWaits({ ...handler, backlog });
    });
    const workflowWaits = summaries.value?.flatMap(({ waits = [] }) => waits) ?? [];
    const attention = buildAttentionItems({
      ...workerSnapshot,
      handlers,
      deadLetters,
      workflows,
      workflowWaits,
      outbox,
      connectionError,
      redactText,
      deadLetterCauseOf,
      workerScope: this.#availableData.workerScope,
      statusReadError: workerSnapshot.error,
      brokerError: brokerStatsPoll.error ?? brokerStatsPoll.value?.errorByHandler.values().next().value,
    });
    const isAwaited = (result: ReadResult<unknown> | undefined): boolean =>
      result !== undefined && !('value' in result || 'error' in result);
    return {
      ...this.#availableData,
      attention,
      isLoading:
        workerSnapshot.state === 'loading' || [brokerStatsPoll, deadLetters, workflows, stored].some(isAwaited),
      handlers,
      workflows: summaries.value?.map(({ waits: _waits, ...summary }) => summary) ?? [],
      waiting: [...handlerWaits, ...workflowWaits],
      outbox,
      ...(workerSnapshot.tables.length > 0 && { tables: workerSnapshot.tables }),
      publishedPerSecond: Object.fromEntries(brokerStatsPoll.value?.publishRateByTopic ?? []),
    };
  }

  /** Undefined if there is no such handler. */
  async handlerDetail(name: string): Promise<HandlerDetail | undefined> {
    const { plans, options } = this.#options.getStartPlan();
    const plan = plans.find((each) => each.name === name);
    if (plan === undefined) return undefined;
    const readings = await this.#collectStats();
    const { brokerStatsPoll, workerSnapshot, connectionError } = readings;
    const brokerError =
      connectionError ??
      brokerStatsPoll.error ??
      brokerStatsPoll.value?.errorByHandler.get(name) ??
      workerSnapshot.error;
    const summary = this.#summarizeHandler(plan, readings);
    return {
      ...this.#availableData,
      ...summary,
      fullBufferCause: buildFullBufferItems(summary, this.#availableData.workerScope)[0]?.cause,
      ...mergeReportLists(workerSnapshot.reportsOf(plan)),
      atMs: this.#clock.now(),
      policy: explainHandler(plan, { recordsAttempts: options.attemptStore !== undefined }),
      brokerError: brokerError && redactAndTruncate(brokerError, [plan]),
      activity: workerSnapshot.activityHistoryOf(plan),
      subscriptionHistory: this.#subscriptionHistoryByHandler.get(name) ?? [],
    };
  }

  async workers(): Promise<WorkerList> {
    const [{ state, error, workers }, probe] = await Promise.all([
      this.#getWorkerSnapshot(),
      this.#options.brokerProbe?.get(),
    ]);
    const { workerScope } = this.#availableData;
    return {
      workerScope,
      isLoading: state === 'loading',
      error: probe?.error ?? error,
      workers: buildWorkerRows(workers),
    };
  }

  /** For after an operator's change, whose result they expect to see. */
  expireCounts(): void {
    for (const read of [this.#deadLetterCounts, this.#workflowProblems, this.#workflowSummaries]) read.expire();
  }

  close(): void {
    this.#closeController.abort();
  }

  async #collectStats(): Promise<CollectedStats> {
    const [survey, deadLetters, probe, allWorkers] = await Promise.all([
      this.#brokerStats.get(),
      this.#deadLetterCounts.get(),
      this.#options.brokerProbe?.get(),
      this.#options.allWorkers?.snapshot(),
    ]);
    const snapshot = allWorkers ?? snapshotLocalWorker(this.#options.worker);
    return { brokerStatsPoll: survey, deadLetters, workerSnapshot: snapshot, connectionError: probe?.error };
  }

  async #getWorkerSnapshot(): Promise<WorkerSnapshot> {
    return this.#options.allWorkers?.snapshot() ?? snapshotLocalWorker(this.#options.worker);
  }

  #summarizeHandler(
    plan: HandlerPlan,
    { brokerStatsPoll, deadLetters, workerSnapshot, connectionError }: CollectedStats,
  ): HandlerSummary {
    const { name } = plan;
    const { workerScope } = this.#availableData;
    const sources = workerSnapshot.reportsOf(plan);
    const subscription = brokerStatsPoll.value?.subscriptionStatsByHandler.get(name);
    const figures = { worker: mergeReportFigures(sources), pause: workerSnapshot.pauseOf(plan), subscription };
    const queues = deadLetters.value?.filter(({ handlers }) => handlers.includes(name));
    const knowsAllWorkers =
      workerScope === 'workers' && workerSnapshot.state === 'complete' && connectionError === undefined;
    const history = this.#subscriptionHistoryByHandler.get(name) ?? [];
    const reportedHistory = reportedBacklogHistory(sources, subscription?.backlog);
    return {
      ...describeHandlerTopology(
        plan,
        sources.flatMap(({ outputs }) => outputs),
      ),
      ...figures,
      deadLetters: queues && sumIfAllDefined(queues.map(({ count }) => count)),
      status: computeStatusWithWaits({ ...figures, sources, workerScope, knowsAllWorkers, history, reportedHistory }),
    };
  }

  async #pollBrokerStats(read: TopicStatsReader | undefined): Promise<BrokerStatsPoll> {
    const start = this.#options.getStartPlan();
    const formerRetryTopics = read && (await this.#formerRetryTopics.read(start));
    const survey = new BrokerStatsPoll(start, this.#lastBrokerStats, formerRetryTopics);
    await survey.run(read, this.#options.runners());
    for (const [name, figures] of survey.subscriptionStatsByHandler) {
      const { atMs, backlog, publishedPerSecond, deliveredPerSecond, retriedPerSecond, ackMarker } = figures;
      const latest = { atMs, backlog, publishedPerSecond, deliveredPerSecond, retriedPerSecond, ackMarker };
      const recent = (this.#subscriptionHistoryByHandler.get(name) ?? []).filter(
        (point) => atMs - point.atMs < HISTORY_RETENTION_MS,
      );
      this.#subscriptionHistoryByHandler.set(name, [...recent, latest]);
    }
    this.#lastBrokerStats = survey;
    return survey;
  }

  async #countDeadLetters(read: TopicStatsReader | undefined): Promise<readonly DeadLetterCount[] | undefined> {
    const application = this.#options.getStartPlan();
    if (application.plans.length === 0) return [];
    if (!('listTopics' in application.options.transport)) return undefined;
    return countDeadLetters(
      application,
      read ?? (await this.#options.countDeadLetters()),
      this.#options.countLettersByOwner,
    );
  }
}

function refreshIntervalMs(topics = 0): number {
  return Math.min(MAX_REFRESH_MS, Math.max(MIN_REFRESH_MS, topics * REFRESH_MS_PER_TOPIC));
}

function describeHandlerTopology(
  plan: HandlerPlan,
  observedOutputs: readonly string[],
): Omit<HandlerSummary, 'worker' | 'pause' | 'subscription' | 'status' | 'deadLetters'> {
  const topology = topologyOf([plan]);
  return {
    name: plan.name,
    label: handlerLabelOf(plan),
    subscriptionName: plan.spec.subscription,
    type: plan.spec.type,
    ...(plan.isBroadcast && { isBroadcast: true }),
    workflow: workflowOf(plan),
    sources: topology.flatMap(({ from }) => from),
    outputs: [...(plan.publishes ?? new Set(observedOutputs))],
    hasRetries: plan.policy.maxDeliveries > 1,
    retryTopics: topology.flatMap(({ retryLetters }) => retryLetters),
    deadLetterTopics: plan.deadLetter === 'publish' ? topology.flatMap(({ deadLetters }) => deadLetters) : [],
  };
}
