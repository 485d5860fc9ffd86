// Combines the figures of the workers, the broker and the workflow store. Only a request causes remote reads.
import { seconds } from '../../core/base/options.js';
import type { Clock } from '../../ports/clock.js';
import { explainHandler } from '../../runtime/explain/explanation.js';
import { topologyOf } from '../../runtime/explain/topology.js';
import type { HandlerPlan } from '../../runtime/plan/handler-plan.js';
import type { StartPlan } from '../../runtime/plan/start-checks.js';
import { HISTORY_MS, SAMPLE_INTERVAL_MS } from '../../runtime/status/handler-activity.js';
import { redactedText } from '../../runtime/status/shown-text.js';
import type { SubscriptionRunner } from '../../runtime/subscription-runner.js';
import { EVENT_SUBSCRIPTION, eventTopicName } from '../../workflow/events/event-message.js';
import { attentionItems } from './attention.js';
import { BrokerStatsPoll, countDeadLetters, sumIfKnown } from './broker-survey.js';
import { CachedRead, type ReadResult } from './cached-read.js';
import { combinedFigures, combinedLists } from './combined-figures.js';
import { byUrgency, handlerStatus } from './handler-status.js';
import { statsReader, type ReadStats } from './topic-stats.js';
import type {
  Coverage,
  DeadLetterCount,
  HandlerDetail,
  HandlerSummary,
  Overview,
  SubscriptionPoint,
  WorkerList,
  WorkflowProblem,
} from './types.js';
import { workerRows } from './worker-rows.js';
import { localSnapshot, type AllWorkers, type LocalWorker, type WorkerSnapshot } from './worker-sources.js';

const REFRESH_MS = seconds(3);
/** Larger applications are refreshed less often, which limits the load on the worker and the broker. */
const REFRESH_MS_PER_TOPIC = 200;
const MAX_REFRESH_MS = seconds(30);

export interface MonitorOptions {
  /** The current handlers, whether or not they run in this process. */
  readonly application: () => StartPlan;
  readonly runners: () => readonly SubscriptionRunner[];
  /** Undefined if this process is not a worker. */
  readonly worker: LocalWorker | undefined;
  /** Set if the workers report their status. */
  readonly allWorkers?: AllWorkers | undefined;
  /** Has an error while the broker is unreachable. */
  readonly probe?: CachedRead<true> | undefined;
  /** Used if the broker's statistics are not available. */
  readonly countDeadLetters: () => Promise<readonly Omit<DeadLetterCount, 'handlers'>[]>;
  readonly workflowProblems: () => Promise<readonly WorkflowProblem[]>;
}

interface Readings {
  readonly survey: ReadResult<BrokerStatsPoll>;
  readonly deadLetters: ReadResult<readonly DeadLetterCount[] | undefined>;
  readonly snapshot: WorkerSnapshot;
  readonly connectionError: string | undefined;
}

export class Monitor {
  readonly #options: MonitorOptions;
  readonly #clock: Clock;
  readonly #availableData: Coverage;
  readonly #brokerStats: CachedRead<BrokerStatsPoll>;
  readonly #deadLetters: CachedRead<readonly DeadLetterCount[] | undefined>;
  readonly #workflows: CachedRead<readonly WorkflowProblem[]>;
  readonly #histories: Map<string, readonly SubscriptionPoint[]> = new Map();
  readonly #closeController: AbortController = new AbortController();
  #lastBrokerStats: BrokerStatsPoll | undefined;

  /** Create it before the first delivery. */
  constructor(options: MonitorOptions) {
    const { clock, transport } = options.application().options;
    const reader = statsReader(transport, this.#closeController.signal);
    const read = typeof reader === 'function' ? reader : undefined;
    const brokerStats = typeof reader === 'function' ? 'available' : reader;
    this.#options = options;
    this.#clock = clock;
    this.#availableData = {
      hasWorker: (options.worker ?? options.allWorkers) !== undefined,
      workerScope: options.allWorkers === undefined ? 'worker' : 'workers',
      brokerStats,
    };
    this.#brokerStats = new CachedRead(
      clock,
      () => this.#pollBrokerStats(read),
      (survey) => refreshMs(survey?.partitionCount),
    );
    this.#deadLetters = new CachedRead(
      clock,
      () => this.#countDeadLetters(read),
      (queues) => refreshMs(queues?.length),
    );
    this.#workflows = new CachedRead(clock, options.workflowProblems, () => SAMPLE_INTERVAL_MS);
    options.worker?.activity();
  }

  async overview(): Promise<Overview> {
    const [readings, workflows] = await Promise.all([this.#read(), this.#workflows.get()]);
    const { survey, deadLetters, snapshot, connectionError } = readings;
    const { plans } = this.#options.application();
    const handlers = plans.map((plan) => this.#summary(plan, readings)).sort(byUrgency);
    const finalFailureOf = (handler: string): string | undefined =>
      plans
        .flatMap((plan) => (plan.name === handler ? snapshot.sourcesOf(plan) : []))
        .find(({ finalFailure }) => finalFailure !== undefined)?.finalFailure;
    const attention = attentionItems({
      ...snapshot,
      ...{ handlers, deadLetters, workflows, connectionError, finalFailureOf },
      workerScope: this.#availableData.workerScope,
      statusError: snapshot.error,
      brokerError: survey.error ?? survey.value?.errors.values().next().value,
      redactText: (text) => redactedText(text, plans),
    });
    const isAwaited = (result: ReadResult<unknown>): boolean => !('value' in result || 'error' in result);
    return {
      ...this.#availableData,
      attention,
      isLoading: snapshot.state === 'loading' || [survey, deadLetters, workflows].some(isAwaited),
      handlers,
      publishedPerSecond: Object.fromEntries(survey.value?.publishedPerSecond ?? []),
    };
  }

  /** Undefined if there is no such handler. */
  async handler(name: string): Promise<HandlerDetail | undefined> {
    const { plans, options } = this.#options.application();
    const plan = plans.find((each) => each.name === name);
    if (plan === undefined) return undefined;
    const readings = await this.#read();
    const { survey, snapshot, connectionError } = readings;
    const brokerError = connectionError ?? survey.error ?? survey.value?.errors.get(name) ?? snapshot.error;
    return {
      ...this.#availableData,
      ...this.#summary(plan, readings),
      ...combinedLists(snapshot.sourcesOf(plan)),
      atMs: this.#clock.now(),
      policy: explainHandler(plan, { recordsAttempts: options.attemptStore !== undefined }),
      brokerError: brokerError && redactedText(brokerError, [plan]),
      activity: snapshot.pointsOf(plan),
      subscriptionHistory: this.#histories.get(name) ?? [],
    };
  }

  async workers(): Promise<WorkerList> {
    const [{ state, error, workers }, probe] = await Promise.all([this.#snapshot(), this.#options.probe?.get()]);
    const { workerScope } = this.#availableData;
    return { workerScope, isLoading: state === 'loading', error: probe?.error ?? error, workers: workerRows(workers) };
  }

  close(): void {
    this.#closeController.abort();
  }

  async #read(): Promise<Readings> {
    const [survey, deadLetters, probe, allWorkers] = await Promise.all([
      this.#brokerStats.get(),
      this.#deadLetters.get(),
      this.#options.probe?.get(),
      this.#options.allWorkers?.snapshot(),
    ]);
    const snapshot = allWorkers ?? localSnapshot(this.#options.worker);
    return { survey, deadLetters, snapshot, connectionError: probe?.error };
  }

  async #snapshot(): Promise<WorkerSnapshot> {
    return this.#options.allWorkers?.snapshot() ?? localSnapshot(this.#options.worker);
  }

  #summary(plan: HandlerPlan, { survey, deadLetters, snapshot, connectionError }: Readings): HandlerSummary {
    const { name } = plan;
    const { workerScope } = this.#availableData;
    const sources = snapshot.sourcesOf(plan);
    const subscription = survey.value?.subscriptions.get(name);
    const figures = { worker: combinedFigures(sources), pause: snapshot.pauseOf(plan), subscription };
    const queues = deadLetters.value?.filter(({ handlers }) => handlers.includes(name));
    const knowsAllWorkers = workerScope === 'workers' && snapshot.state === 'complete' && connectionError === undefined;
    const history = this.#histories.get(name) ?? [];
    return {
      ...describe(
        plan,
        sources.flatMap(({ outputs }) => outputs),
      ),
      ...figures,
      deadLetters: queues && sumIfKnown(queues.map(({ count }) => count)),
      status: handlerStatus({ ...figures, sources, workerScope, knowsAllWorkers, history }),
    };
  }

  async #pollBrokerStats(read: ReadStats | undefined): Promise<BrokerStatsPoll> {
    const survey = new BrokerStatsPoll(this.#options.application(), this.#lastBrokerStats);
    await survey.run(read, this.#options.runners());
    for (const [name, figures] of survey.subscriptions) {
      const { atMs, backlog, publishedPerSecond, deliveredPerSecond, retriedPerSecond, ackMarker } = figures;
      const latest = { atMs, backlog, publishedPerSecond, deliveredPerSecond, retriedPerSecond, ackMarker };
      const recent = (this.#histories.get(name) ?? []).filter((point) => atMs - point.atMs < HISTORY_MS);
      this.#histories.set(name, [...recent, latest]);
    }
    this.#lastBrokerStats = survey;
    return survey;
  }

  async #countDeadLetters(read: ReadStats | undefined): Promise<readonly DeadLetterCount[] | undefined> {
    const application = this.#options.application();
    if (application.plans.length === 0) return [];
    if (!('listTopics' in application.options.transport)) return undefined;
    return countDeadLetters(application, read ?? (await this.#options.countDeadLetters()));
  }
}

function refreshMs(topics = 0): number {
  return Math.min(MAX_REFRESH_MS, Math.max(REFRESH_MS, topics * REFRESH_MS_PER_TOPIC));
}

function describe(
  plan: HandlerPlan,
  observedOutputs: readonly string[],
): Omit<HandlerSummary, 'worker' | 'pause' | 'subscription' | 'status' | 'deadLetters'> {
  const topology = topologyOf([plan]);
  return {
    name: plan.name,
    subscriptionName: plan.spec.subscription,
    type: plan.spec.type,
    workflow: workflowOf(plan),
    sources: topology.flatMap(({ from }) => from),
    outputs: [...(plan.publishes ?? new Set(observedOutputs))],
    hasRetries: plan.policy.maxDeliveries > 1,
    retryTopics: topology.flatMap(({ retryLetters }) => retryLetters),
    deadLetterTopics: plan.deadLetter === 'publish' ? topology.flatMap(({ deadLetters }) => deadLetters) : [],
  };
}

function workflowOf({ name, spec: { subscription } }: HandlerPlan): HandlerSummary['workflow'] {
  const prefix = eventTopicName('');
  if (subscription === EVENT_SUBSCRIPTION) return { name: name.slice(prefix.length), role: 'events' };
  return subscription.startsWith(prefix) ? { name: subscription.slice(prefix.length), role: 'trigger' } : undefined;
}
