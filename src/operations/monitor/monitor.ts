// Combines the figures of this worker, the broker and the workflow store. Only a request causes remote reads.
import { seconds } from '../../core/base/options.js';
import type { Clock, Timer } from '../../ports/clock.js';
import type { RuntimeView } from '../../ports/runtime-view.js';
import { explainHandler } from '../../runtime/explain/explanation.js';
import { topologyOf } from '../../runtime/explain/topology.js';
import type { HandlerPlan } from '../../runtime/plan/handler-plan.js';
import type { StartPlan } from '../../runtime/plan/start-checks.js';
import type { SubscriptionRunner } from '../../runtime/subscription-runner.js';
import { EVENT_SUBSCRIPTION, eventTopicName } from '../../workflow/events/event-message.js';
import { attentionItems } from './attention.js';
import { BrokerSurvey, countDeadLetters, sumIfKnown } from './broker-survey.js';
import { CachedRead } from './cached-read.js';
import { HISTORY_MS, HandlerActivity, SAMPLE_MS } from './handler-activity.js';
import { blockedKeys, waitingRetries } from './handler-controls.js';
import { handlerStatus } from './handler-status.js';
import { redactedText } from './shown-text.js';
import { statsReader, type ReadStats } from './topic-stats.js';
import type {
  Coverage,
  DeadLetterCount,
  HandlerDetail,
  HandlerSummary,
  Overview,
  SubscriptionPoint,
  WorkflowProblem,
} from './types.js';

const REFRESH_MS = seconds(3);
/** Larger applications are refreshed less often, which limits the load on the worker and the broker. */
const REFRESH_MS_PER_TOPIC = 200;
const MAX_REFRESH_MS = seconds(30);
const NO_ROWS = { total: 0, rows: [] } as const;

export interface MonitorOptions {
  /** The current handlers, whether or not they run in this process. */
  readonly application: () => StartPlan;
  readonly runners: () => readonly SubscriptionRunner[];
  /** Undefined if this process is not a worker. */
  readonly worker: Pick<RuntimeView, 'stalls' | 'outboxHealth'> | undefined;
  /** Used if the broker's statistics are not available. */
  readonly countDeadLetters: () => Promise<readonly Omit<DeadLetterCount, 'handlers'>[]>;
  readonly workflowProblems: () => Promise<readonly WorkflowProblem[]>;
}

export class Monitor {
  readonly #options: MonitorOptions;
  readonly #clock: Clock;
  readonly #coverage: Coverage;
  readonly #survey: CachedRead<BrokerSurvey>;
  readonly #deadLetters: CachedRead<readonly DeadLetterCount[] | undefined>;
  readonly #workflows: CachedRead<readonly WorkflowProblem[]>;
  readonly #activities: Map<string, HandlerActivity> = new Map();
  readonly #histories: Map<string, readonly SubscriptionPoint[]> = new Map();
  readonly #closing: AbortController = new AbortController();
  #lastSurvey: BrokerSurvey | undefined;
  #sampledMs: number;
  #timer: Timer | undefined;

  /** Create it before the first delivery. */
  constructor(options: MonitorOptions) {
    const { clock, transport } = options.application().options;
    const reader = statsReader(transport, this.#closing.signal);
    const read = typeof reader === 'function' ? reader : undefined;
    const brokerStats = typeof reader === 'function' ? 'available' : reader;
    this.#options = options;
    this.#clock = clock;
    this.#coverage = { hasWorker: options.worker !== undefined, brokerStats };
    this.#survey = new CachedRead(
      clock,
      () => this.#surveyBroker(read),
      (survey) => refreshMs(survey?.size),
    );
    this.#deadLetters = new CachedRead(
      clock,
      () => this.#countDeadLetters(read),
      (queues) => refreshMs(queues?.length),
    );
    this.#workflows = new CachedRead(clock, options.workflowProblems, () => SAMPLE_MS);
    this.#sampledMs = clock.elapsedMs();
    this.#watchRunners();
    if (options.worker !== undefined) this.#timer = clock.setTimer(SAMPLE_MS, () => this.#sample());
  }

  async overview(): Promise<Overview> {
    const results = await Promise.all([this.#survey.get(), this.#deadLetters.get(), this.#workflows.get()]);
    const [survey, deadLetters, workflows] = results;
    const { worker, application } = this.#options;
    const { plans } = application();
    this.#watchRunners();
    const handlers = plans.map((plan) => this.#summary(plan, survey.value, deadLetters.value));
    const attention = attentionItems({
      handlers,
      stalls: worker?.stalls?.() ?? [],
      outbox: worker?.outboxHealth?.(),
      brokerError: survey.error ?? survey.value?.errors.values().next().value,
      deadLetters,
      workflows,
      finalFailureOf: (handler) => this.#activities.get(handler)?.lastReason('final'),
      shown: (text) => redactedText(text, plans),
    });
    return {
      ...this.#coverage,
      attention,
      isLoading: results.some((result) => !('value' in result || 'error' in result)),
      handlers,
      publishedPerSecond: Object.fromEntries(survey.value?.publishedPerSecond ?? []),
    };
  }

  /** Undefined if there is no such handler. */
  async handler(name: string): Promise<HandlerDetail | undefined> {
    const { plans, options } = this.#options.application();
    const plan = plans.find((each) => each.name === name);
    if (plan === undefined) return undefined;
    const [survey, deadLetters] = await Promise.all([this.#survey.get(), this.#deadLetters.get()]);
    this.#watchRunners();
    const [runner, activity, atMs] = [this.runner(name), this.#activities.get(name), this.#clock.now()];
    const brokerError = survey.error ?? survey.value?.errors.get(name);
    return {
      ...this.#coverage,
      ...this.#summary(plan, survey.value, deadLetters.value),
      atMs,
      policy: explainHandler(plan, { recordsAttempts: options.attemptStore !== undefined }),
      brokerError: brokerError && redactedText(brokerError, [plan]),
      activity: activity?.points ?? [],
      subscriptionHistory: this.#histories.get(name) ?? [],
      recentFailures: activity?.recentFailures() ?? [],
      waitingRetries: runner === undefined ? NO_ROWS : waitingRetries(runner, atMs),
      blockedKeys: runner === undefined ? NO_ROWS : blockedKeys(runner),
    };
  }

  /** Undefined if the handler does not run in this process. */
  runner(name: string): SubscriptionRunner | undefined {
    return this.#options.runners().find(({ plan }) => plan.name === name);
  }

  close(): void {
    this.#timer?.cancel();
    this.#closing.abort();
  }

  #summary(plan: HandlerPlan, survey?: BrokerSurvey, queues?: readonly DeadLetterCount[]): HandlerSummary {
    const { name } = plan;
    const [runner, activity] = [this.runner(name), this.#activities.get(name)];
    const figures = { worker: activity?.figures(), subscription: survey?.subscriptions.get(name) };
    const own = queues?.filter(({ handlers }) => handlers.includes(name));
    return {
      ...describe(plan, activity?.outputs(this.#options.application().fullName) ?? []),
      ...figures,
      deadLetters: own && sumIfKnown(own.map(({ count }) => count)),
      status: handlerStatus({
        ...figures,
        history: this.#histories.get(name) ?? [],
        lastFailure: activity?.lastReason('any'),
        blockedBy: runner && blockedKeys(runner, 1).rows[0]?.reason,
      }),
    };
  }

  /** Workflows add handlers to a running worker. */
  #watchRunners(): void {
    for (const runner of this.#options.runners()) {
      if (this.#activities.has(runner.plan.name)) continue;
      const activity = new HandlerActivity(runner, this.#clock, this.#sampledMs);
      this.#activities.set(runner.plan.name, activity);
      runner.meter.listener = activity;
    }
  }

  #sample(): void {
    this.#watchRunners();
    for (const activity of this.#activities.values()) activity.sample();
    this.#sampledMs = this.#clock.elapsedMs();
    this.#timer = this.#clock.setTimer(SAMPLE_MS, () => this.#sample());
  }

  async #surveyBroker(read: ReadStats | undefined): Promise<BrokerSurvey> {
    const survey = new BrokerSurvey(this.#options.application(), this.#lastSurvey);
    await survey.run(read, this.#options.runners());
    for (const [name, { atMs, backlog, publishedPerSecond, deliveredPerSecond }] of survey.subscriptions) {
      const recent = (this.#histories.get(name) ?? []).filter((point) => atMs - point.atMs < HISTORY_MS);
      this.#histories.set(name, [...recent, { atMs, backlog, publishedPerSecond, deliveredPerSecond }]);
    }
    this.#lastSurvey = survey;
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
): Omit<HandlerSummary, 'worker' | 'subscription' | 'status' | 'deadLetters'> {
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
