// The runtime: opens every subscription or none, runs handlers until it is told to drain, and closes everything.
import { releaseOnArrival, endsWithin } from '../core/base/async/waits.js';
import { ConfigurationError, PulseworkError, toError } from '../core/base/errors.js';
import { assertValidOptions, option } from '../core/base/option-table.js';
import { describeTopics } from '../core/message/subscription-spec.js';
import type { Topic } from '../core/message/topic.js';
import { isScalableTopic } from '../core/message/topic-name.js';
import { subscribesTo } from '../core/message/topic-pattern.js';
import { truncateErrorText } from '../core/outcome/failure-report.js';
import { redactedError } from '../core/outcome/redacted-error.js';
import type {
  OutboxHealth,
  StallHealth,
  SubscriptionHealth,
  TableHealth,
  BuiltInPluginControl,
} from '../ports/runtime-view.js';
import type { Subscription } from '../ports/transport.js';
import { systemGlobalGuard } from '../system/determinism/global-guard.js';
import { StallRegistry } from '../reporting/stall-registry.js';
import { LIFECYCLE_LOGS } from './base/lifecycle-logs.js';
import {
  RefCountedResolvers,
  type ExtensionContext,
  type RefCountedResolver,
  type RuntimeExtension,
} from './extension.js';
import { resolveClassHandlers } from './invoke/class-instances.js';
import { MemoryWarning } from './memory-warning.js';
import { startupLogFields } from './explain/explanation-text.js';
import type { HandlerResolver } from './plan/handler-resolver.js';
import type { HandlerPlan } from './plan/handler-plan.js';
import { openSubscription } from './receive/joined-subscription.js';
import { ParallelOpening } from './receive/parallel-opening.js';
import { STANDBY_SUBSCRIPTION, isSubscriptionBusy } from './receive/standby.js';
import { warnAboutOtherCopies } from './warnings/copy-warnings.js';
import { warnAboutLostProtections } from './warnings/protection-warnings.js';
import { warnAboutSharedScopes } from './warnings/scope-warnings.js';
import { DependencyOutages } from './schedule/dependency-outages.js';
import { warnAboutDestinations } from './warnings/destination-warnings.js';
import { Lifecycle, startFailedError, type RuntimeState } from './base/lifecycle.js';
import { PluginHost } from './hooks/plugin-host.js';
import { startPurgingExpiredKeys } from './effects/expired-key-purger.js';
import { TransactionMonitor } from './effects/transaction-monitor.js';
import { OutboxRelay } from './publish/outbox-relay.js';
import { TimedCalls } from './base/timed-calls.js';
import { Publishers } from './publish/publishers.js';
import type { RuntimeOptions } from './plan/runtime-options.js';
import {
  RuntimeTransactions,
  type RuntimeTransactionOptions,
  type TransactionWork,
} from './publish/runtime-transactions.js';
import { readerTransportOf } from './base/reader-transport.js';
import { createSchemaRegistry } from './base/schema-registry.js';
import { Shutdown } from './base/shutdown.js';
import { logSecondClient } from './warnings/second-client-notice.js';
import { allPlansOf, planAdditionalHandlers, planStart, type StartPlan } from './plan/start-checks.js';
import { withConnectedStores, type ConnectStore } from './plan/store-connections.js';
import { redactAndTruncate } from './status/display-text.js';
import { StatusReporter } from './status/status-reporter.js';
import { WorkerActivity } from './status/worker-activity.js';
import type { SubscriptionHandle } from './subscription-handle.js';
import { SubscriptionRunner } from './subscription-runner.js';
import { Tables } from './tables/tables.js';
import { TelemetryHost } from './hooks/telemetry-host.js';
import { FirstSubscriptions } from './publish/first-subscriptions.js';
import { createTopicPublisher, type TopicPublisher } from './publish/topic-publisher.js';
import { topologyOf, type TopologyEntry } from './explain/topology.js';
import { explainHandler } from './explain/explanation.js';
import type { ExplanationSettings } from './explain/explanation-types.js';
import { createEncodingContext } from './plan/encoding-context.js';

/** A handler that succeeds within this time after its signal aborts is still settled. */
const ABORT_GRACE_MS = 1_000;
/** How long the publishers stay open after `drainHandlers`, in case the host never finishes its shutdown. */
const MAX_PUBLISH_ONLY_MS = 30_000;
const START_EXTENSION_OPERATION_NAME = 'starting an extension such as workflows';

export interface DrainReport {
  /** False if the deadline passed. Interrupted messages are redelivered without using an attempt. */
  readonly complete: boolean;
  /** Names of handlers that ignored the interruption and were still running at close. */
  readonly stillRunning: readonly string[];
}

/** Everything that the workflow engine, the dashboard and the operations may use besides the public API. */
export interface RuntimeInternals {
  readonly runtime: Runtime;
  readonly explanationSettings: ExplanationSettings;
  /** Includes the handlers of the extensions that have started. */
  readonly startPlan: () => StartPlan;
  readonly runners: () => readonly SubscriptionRunner[];
  /** The first call starts the recording. */
  readonly activity: () => WorkerActivity;
  /** Undefined without the `status` option. */
  readonly statusReporter: () => StatusReporter | undefined;
  /** Publishes encoded messages through the plugins. */
  readonly publishers: () => Publishers;
  readonly resolvers: RefCountedResolvers;
  /** Objects that higher layers register, so that they can find them by runtime. */
  readonly registeredServices: Set<object>;
  /**
   * Once the extension is created, the runtime closes it, even if it fails to start.
   * @throws ConfigurationError, PulseworkError START_FAILED, ILLEGAL_STATE
   */
  readonly addExtension: (create: (context: ExtensionContext) => RuntimeExtension) => Promise<void>;
  /** Reports the runtime as starting until `work` ends. */
  readonly reportAsStartingDuring: <T>(work: () => Promise<T>) => Promise<T>;
}

/** The steps that an application adds to the life of its runtime. */
export interface ApplicationLifecycleHooks {
  /** Runs after validation, before anything is opened. */
  readonly beforeOpen?: () => Promise<void>;
  /** Runs once the runtime can publish. The handlers receive no message until it resolves. */
  readonly beforeHandlersStart?: (runtime: Runtime) => Promise<void>;
  /**
   * Runs after `beforeHandlersStart`. It delays the handlers, but not the end of the start. Must not reject. If it takes
   * long, it calls `standBy`, which reports a stall and leaves the messages to other workers.
   */
  readonly holdHandlers?:
    | ((options: Pick<StartPlan['options'], 'clock' | 'logger'>, standBy: (reason: Error) => void) => Promise<void>)
    | undefined;
  /** Whether a handler waits for a subscription that other consumers hold, instead of failing the start. */
  readonly standsBy?: boolean | undefined;
  /** Runs after everything is closed, also if startup fails. After `drainHandlers`, the publishers are still open. */
  readonly afterClose?: () => Promise<void>;
  readonly connectStore?: ConnectStore | undefined;
  /** Replaces `HOST:PID` in default consumer names. It needs the same form, because the tools parse those names. */
  readonly processLabel?: string | undefined;
  /** The handlers that other processes run. */
  readonly otherHandlers?: readonly HandlerPlan[] | undefined;
}

const INTERNALS: unique symbol = Symbol('pulsework.runtime-internals');

/** Accepts a runtime or the object that its plugins receive. Undefined unless it is from this copy of the package. */
export function internalsOf(runtime: Runtime): RuntimeInternals;
export function internalsOf(value: unknown): RuntimeInternals | undefined;
export function internalsOf(value: unknown): RuntimeInternals | undefined {
  return (value as Partial<Runtime> | null | undefined)?.[INTERNALS];
}

/** The running handlers and publishers of a process. `startApplication` creates it from a config. */
export class Runtime {
  /**
   * Validates the options, opens all subscriptions and starts the handlers. If opening fails, everything is closed
   * again.
   * @throws ConfigurationError listing every invalid option, or PulseworkError START_FAILED.
   * @example
   * const runtime = await Runtime.start({ transport: embedded(), handlers: [chargeOrder] });
   * await runtime.publisher(orders).publish({ id: 'order-1' });
   * await runtime.drain();
   */
  static start(options: RuntimeOptions): Promise<Runtime> {
    return Runtime.startWithHooks(options, {});
  }

  /** For `startApplication`. @internal */
  static async startWithHooks(options: RuntimeOptions, steps: ApplicationLifecycleHooks): Promise<Runtime> {
    const plan = planStart(options, steps.otherHandlers, steps.processLabel);
    const runtime = new Runtime(withConnectedStores(plan, steps.connectStore), options.resolve, steps);
    await runtime.#reportAsStartingDuring(() => runtime.#start());
    return runtime;
  }

  /** Resolves once the runtime has closed; rejects when a handler asked it to stop with `fatal`. */
  readonly closed: Promise<void>;
  /** @internal */
  readonly [INTERNALS]: RuntimeInternals;
  #startPlan: StartPlan;
  readonly #lifecycleHooks: ApplicationLifecycleHooks;
  readonly #handlerResolver: RefCountedResolver;
  readonly #lifecycle = new Lifecycle();
  readonly #stalls: StallRegistry;
  readonly #calls: TimedCalls;
  readonly #plugins: PluginHost;
  readonly #telemetry: TelemetryHost;
  readonly #publishers: Publishers;
  readonly #transactions: RuntimeTransactions;
  readonly #transactionMonitor: TransactionMonitor;
  readonly #tables: Tables;
  readonly #dependencyOutages = new DependencyOutages();
  readonly #runners: SubscriptionRunner[] = [];
  readonly #extensions: RuntimeExtension[] = [];
  readonly #startPromiseByExtension = new Map<RuntimeExtension, Promise<void>>();
  readonly #outboxRelay: OutboxRelay | undefined;
  readonly #closedDeferred: PromiseWithResolvers<void> = Promise.withResolvers<void>();
  #activity: WorkerActivity | undefined;
  #statusReporter: StatusReporter | undefined;
  #memoryWarning: MemoryWarning | undefined;
  #stopPurgingKeys: (() => void) | undefined;
  #drainResult: Promise<DrainReport> | undefined;
  #shutdown: Shutdown | undefined;
  /** Belongs to the extension that is starting. They start one at a time. */
  #extensionOpening: ParallelOpening | undefined;
  #fatalError: Error | undefined;
  /** Set by `drainHandlers`. */
  #publishOnlyPhase:
    | { readonly begun: PromiseWithResolvers<void>; readonly ended: PromiseWithResolvers<void> }
    | undefined;
  #pendingStartCount = 0;

  private constructor(plan: StartPlan, resolver: HandlerResolver | undefined, steps: ApplicationLifecycleHooks) {
    const { clock, callTimeoutMs, logger, transport } = plan.options;
    this.#startPlan = plan;
    this.#lifecycleHooks = steps;
    this[INTERNALS] = {
      runtime: this,
      explanationSettings: { recordsAttempts: plan.options.attemptStore !== undefined },
      startPlan: () => this.#startPlan,
      runners: () => this.#runners,
      activity: () => (this.#activity ??= new WorkerActivity(() => this.#runners, clock, plan.fullName)),
      statusReporter: () => this.#statusReporter,
      publishers: () => this.#publishers,
      resolvers: new RefCountedResolvers(),
      registeredServices: new Set(),
      addExtension: (create) => this.#addExtension(create),
      reportAsStartingDuring: (work) => this.#reportAsStartingDuring(work),
    };
    this.#handlerResolver = this[INTERNALS].resolvers.acquire(resolver);
    this.#stalls = new StallRegistry(clock, logger, plan.options.redactRules);
    this.#calls = new TimedCalls(clock, callTimeoutMs, this.#stalls);
    this.#transactionMonitor = new TransactionMonitor(logger);
    this.#plugins = new PluginHost(plan.plugins, {
      logger,
      clock,
      closeLimitMs: callTimeoutMs,
      hasWorkflowCodec: plan.options.workflowCodec !== undefined,
    });
    this.#telemetry = new TelemetryHost(plan.options.telemetry, logger);
    // A handler of this process has subscribed at its start, except to the new topics of a pattern.
    const firstSubscriptions = new FirstSubscriptions(transport, () => [
      ...this.#startPlan.plans.filter(({ spec }) => spec.pattern !== undefined),
      ...(steps.otherHandlers ?? []),
    ]);
    const parts = { calls: this.#calls, plugins: this.#plugins, telemetry: this.#telemetry, firstSubscriptions };
    const extensionConsumes = (topic: string): boolean =>
      [
        ...this.#startPlan.plans.slice(plan.plans.length),
        ...this.#startPlan.otherPlans.slice(plan.otherPlans.length),
      ].some(({ spec }) => subscribesTo(spec, topic));
    const audience = Object.assign(createEncodingContext(plan), { extensionConsumes });
    this.#publishers = new Publishers(transport, { ...parts, clock, audience });
    const readerTransport = readerTransportOf(transport);
    this.#tables = new Tables(plan.tables, {
      options: { ...plan.options, transport: readerTransport },
      calls: this.#calls,
      stalls: this.#stalls,
      registry: createSchemaRegistry(readerTransport, this.#calls),
      restorePayload: this.#plugins.payloadRestorerFor('table'),
      redact: (text) => redactAndTruncate(text, plan.plans),
    });
    const { outbox, environment } = plan.options;
    const { random } = environment;
    const shared = { transport, publishers: this.#publishers, calls: this.#calls, clock, random };
    this.#transactions = new RuntimeTransactions({ ...shared, fullName: plan.fullName });
    if (outbox !== undefined) {
      const { fullName } = plan;
      this.#outboxRelay = new OutboxRelay({
        ...parts,
        publishers: this.#publishers,
        store: outbox.store,
        connectStore: steps.connectStore,
        transport,
        clock,
        logger,
        random,
        fullName,
      });
    }
    this.closed = this.#closedDeferred.promise;
    // Awaiting `closed` is optional. The failure is also logged.
    this.closed.catch(() => undefined);
  }

  get state(): RuntimeState {
    return this.#lifecycle.state;
  }

  /** The topics that each handler consumes from and publishes to. */
  get topology(): readonly TopologyEntry[] {
    return topologyOf(this.#startPlan.plans);
  }

  health(): readonly SubscriptionHealth[] {
    return this.#runners.map((runner) => runner.health());
  }

  /** The conditions that currently stop progress, oldest first. Also covers a runtime without handlers. */
  stalls(): readonly StallHealth[] {
    return this.#stalls.list();
  }

  /** The state of the outbox relay. Undefined without the `outbox` option. */
  outboxHealth(): OutboxHealth | undefined {
    const health = this.#outboxRelay?.health();
    return health && { ...health, reason: this.#startPlan.options.redactRules.redact(health.reason) };
  }

  /** The size and state of each table in this process. */
  tableHealth(): readonly TableHealth[] {
    return this.#tables.health();
  }

  /**
   * Returns a handle to pause, resume and inspect a subscription.
   * @throws PulseworkError SUBSCRIPTION_NOT_FOUND if no handler has this subscription on this topic.
   */
  subscription(subscription: string, topic: string): SubscriptionHandle {
    const find = (name: string): SubscriptionHandle | undefined =>
      this.#runners.find(({ plan }) => plan.spec.subscription === subscription && subscribesTo(plan.spec, name));
    // The full names in `health()` have already passed through the `topics` function.
    const name = find(topic) === undefined ? this.#startPlan.fullName(topic) : topic;
    const runner = find(name);
    if (runner !== undefined) return runner;
    throw new PulseworkError(
      'SUBSCRIPTION_NOT_FOUND',
      `no handler has subscription ${JSON.stringify(subscription)} on topic ${name}`,
    );
  }

  /** Publishes outside handlers. The runtime keeps one producer per topic. */
  publisher<In>(topic: Topic<In>): TopicPublisher<In> {
    return createTopicPublisher(topic, {
      publishers: this.#publishers,
      clock: this.#startPlan.options.clock,
      fullName: this.#startPlan.fullName,
      requireOpen: () => this.#lifecycle.requireState('publish()', 'running', 'draining'),
    });
  }

  /**
   * Publishes messages atomically. Commits when `work` resolves. If `work` throws, aborts and rethrows. `drain()` waits
   * for open transactions.
   * @param options.timeoutMs the transaction timeout, 10 s by default. Consumers of its topics wait while it is open.
   * @throws TransportError TRANSACTION_ABORTED or TRANSACTION_ENDED if nothing was committed;
   * TRANSACTION_OUTCOME_UNKNOWN if the commit is unconfirmed; NOT_SUPPORTED, TRANSACTIONS_UNAVAILABLE or similar before
   * `work` is called.
   * @throws PulseworkError ILLEGAL_STATE once the runtime has closed.
   * @example
   * await runtime.transaction(async (tx) => {
   *   await tx.publisher(orders).publish(order);
   *   await tx.publisher(invoices).publish(invoice);
   * });
   */
  async transaction<T>(work: TransactionWork<T>, options?: RuntimeTransactionOptions): Promise<T> {
    this.#lifecycle.requireState('transaction()', 'running', 'draining');
    return this.#transactions.run(work, options);
  }

  /**
   * Shuts down gracefully: stops receiving, lets handlers finish until the deadline, then closes. Unfinished messages
   * are redelivered without using an attempt. Never unsubscribes. Returns within the deadline plus 2 s, even if a
   * broker, store or plugin does not answer. Repeated calls return the same promise.
   * @param options.deadlineMs milliseconds, or `Infinity` for no limit. Defaults to `drainDeadlineMs`.
   */
  drain(options: { readonly deadlineMs?: number | undefined } = {}): Promise<DrainReport> {
    this.#publishOnlyPhase?.ended.resolve();
    if (this.#drainResult !== undefined) return this.#drainResult;
    this.#lifecycle.requireState('drain()', 'running');
    assertValidOptions('drain', { deadlineMs: option.durationMs({ infinite: true }) }, options);
    this.#lifecycle.transitionTo('draining');
    this.#stopPurgingKeys?.();
    // Set the promise first, in case a plugin calls `drain()` from `onDrain`.
    const report = Promise.withResolvers<DrainReport>();
    this.#drainResult = report.promise;
    this.#drain(options.deadlineMs ?? this.#startPlan.options.drainDeadlineMs).then(report.resolve, report.reject);
    return this.#drainResult;
  }

  /** Shuts down and interrupts running handlers at once, even if a drain is in progress. */
  close(): Promise<DrainReport> {
    if (this.#drainResult === undefined) return this.drain({ deadlineMs: 0 });
    this.#shutdown?.hurry();
    return this.drain();
  }

  /** Like `drain`, but publishing continues to work until `drain` or `close` is called. For NestJS. @internal */
  async drainHandlers(): Promise<void> {
    if (this.#drainResult === undefined) {
      void this.drain();
      if (this.#plugins.canPublishAfterClose) {
        this.#publishOnlyPhase = { begun: Promise.withResolvers<void>(), ended: Promise.withResolvers<void>() };
      }
    }
    await (this.#publishOnlyPhase?.begun.promise ?? this.#drainResult);
  }

  async #start(): Promise<void> {
    this.#lifecycle.transitionTo('starting');
    try {
      const { transport, clock, logger, redactRules } = this.#startPlan.options;
      this.#memoryWarning = new MemoryWarning({ clock, logger, parts: () => [...this.#runners, ...this.#extensions] });
      await this.#lifecycleHooks.beforeOpen?.();
      transport.observe?.({
        logger,
        stalled: (stall) => this.#statusReporter?.interceptStatusTopicStall(stall) ?? this.#stalls.stalled(stall),
        redactedMessageOf: (error) => redactRules.messageOf(error),
      });
      logSecondClient(this.#startPlan);
      this.#createStatusReporter();
      warnAboutLostProtections(this.#startPlan, logger);
      warnAboutSharedScopes(this.#startPlan.plans, logger);
      warnAboutOtherCopies(this.#startPlan.plans, logger);
      await this.#resolveHandlerClasses();
      await this.#openAttemptStore();
      await this.#openOutboxAndEffectStores();
      await this.#checkTransactionSupport();
      // A consumer that waited for a table would hold messages that other workers can run.
      await this.#tables.loadIfDue('before-plugins');
      const { opened, failure } = await new ParallelOpening().run(this.#startPlan.plans, (plan, cancelled) =>
        this.#openSubscriptionRunner(plan, { isInternal: false, cancelled }),
      );
      this.#runners.push(...opened);
      if (failure !== undefined) throw failure;
      if (this.#statusReporter !== undefined) await this.#statusReporter.commandListener.pausesLoadedPromise;
      this.#addNewRunnersToStatus();
      const control = this.#createRuntimeControl();
      this.#telemetry.start(control);
      await this.#plugins.start(control);
      await this.#tables.loadIfDue('after-plugins');
    } catch (error) {
      const { clock, logger, drainDeadlineMs } = this.#startPlan.options;
      await this.#closeAll(new Shutdown(clock, logger, drainDeadlineMs));
      this.#lifecycle.transitionTo('failed');
      this.#closedDeferred.reject(toError(error));
      throw error;
    }
    this.#lifecycle.transitionTo('running');
    const runners = [...this.#runners];
    const { beforeHandlersStart, holdHandlers } = this.#lifecycleHooks;
    if (beforeHandlersStart === undefined) for (const runner of runners) runner.start();
    this.#outboxRelay?.start();
    const keyStores = this.#startPlan.plans.flatMap(({ idempotent, effects }) => [idempotent?.store, effects?.store]);
    this.#stopPurgingKeys = startPurgingExpiredKeys(keyStores, this.#startPlan.options);
    this.#statusReporter?.setWorkerState('running');
    this.#logStart();
    if (beforeHandlersStart === undefined) return;
    try {
      await beforeHandlersStart(this);
    } catch (error) {
      await this.drain();
      throw error;
    }
    const startHandlers = (): void => {
      if (this.state === 'running') for (const runner of runners) runner.start();
    };
    const standBy = (reason: Error): void => {
      if (this.state === 'running') for (const runner of runners) runner.standBy(reason);
    };
    if (holdHandlers === undefined) startHandlers();
    else void this.#reportAsStartingDuring(() => holdHandlers(this.#startPlan.options, standBy).then(startHandlers));
  }

  #logStart(): void {
    const { options, plans } = this.#startPlan;
    const { logger, transport } = options;
    logger.info(LIFECYCLE_LOGS.runtimeStarted, { transport: transport.name, handlers: plans.map(({ name }) => name) });
    for (const plan of plans) {
      logger.info(
        LIFECYCLE_LOGS.handlerStarted,
        startupLogFields(explainHandler(plan, this[INTERNALS].explanationSettings)),
      );
    }
  }

  #createStatusReporter(): void {
    if (this.#startPlan.options.status === false) return;
    const { runners, activity } = this[INTERNALS];
    const health = {
      stalls: () => this.stalls(),
      outboxHealth: () => this.outboxHealth(),
      tableHealth: () => this.tableHealth(),
    };
    this.#statusReporter = new StatusReporter(this.#startPlan, { runners, activity: activity(), ...health });
  }

  #addNewRunnersToStatus(): void {
    this.#activity?.watchNewRunners();
    this.#statusReporter?.commandListener.applyPauses();
    this.#statusReporter?.publishReport();
  }

  async #reportAsStartingDuring<T>(work: () => Promise<T>): Promise<T> {
    this.#pendingStartCount += 1;
    try {
      return await work();
    } finally {
      this.#pendingStartCount -= 1;
    }
  }

  /** Starts extensions one at a time, so that each is validated against the handlers of the earlier ones. */
  #addExtension(create: (context: ExtensionContext) => RuntimeExtension): Promise<void> {
    this.#lifecycle.requireState(START_EXTENSION_OPERATION_NAME, 'running');
    const { options, fullName } = this.#startPlan;
    const context = { options, publishers: this.#publishers, telemetry: this.#telemetry, fullName };
    const extension = create({
      ...context,
      plugins: this.#plugins,
      stalls: this.#stalls,
      transactionMonitor: this.#transactionMonitor,
      globalGuard: systemGlobalGuard,
    });
    const starting = Promise.allSettled(this.#startPromiseByExtension.values())
      .then(() => this.#startExtension(extension))
      .finally(() => this.#startPromiseByExtension.delete(extension));
    this.#startPromiseByExtension.set(extension, starting);
    return starting;
  }

  /** Starts all of an extension's handlers, or closes the extension. A drain cancels the start. */
  async #startExtension(extension: RuntimeExtension): Promise<void> {
    const runners: SubscriptionRunner[] = [];
    try {
      this.#lifecycle.requireState(START_EXTENSION_OPERATION_NAME, 'running');
      const { plan, added } = planAdditionalHandlers(this.#startPlan, extension.handlers);
      plan.options.redactRules.addHandlers(added);
      warnAboutOtherCopies(added, plan.options.logger, this.#startPlan.plans);
      this.#extensionOpening = new ParallelOpening();
      await extension.prepare?.();
      const { opened, failure } = await this.#extensionOpening.run(added, (each, cancelled) =>
        this.#openSubscriptionRunner(each, { isInternal: true, cancelled }).catch((error: unknown) => {
          if (extension.canStartWithout?.(each.name, toError(error)) !== true) throw error;
          return undefined;
        }),
      );
      runners.push(...opened);
      if (failure !== undefined) throw failure;
      this.#lifecycle.requireState(START_EXTENSION_OPERATION_NAME, 'running');
      const skipped = added.filter((each) => !runners.some((runner) => runner.plan === each));
      const plans = plan.plans.filter((each) => !skipped.includes(each));
      this.#startPlan = { ...plan, plans, otherPlans: [...plan.otherPlans, ...skipped] };
    } catch (error) {
      const { clock, logger } = this.#startPlan.options;
      await closeHandlers(new Shutdown(clock, logger, Infinity), runners, [extension]);
      this.#lifecycle.requireState(START_EXTENSION_OPERATION_NAME, 'running');
      throw error;
    }
    // No await from the last state check on: a drain sees either all of the extension or none of it.
    this.#runners.push(...runners);
    this.#extensions.push(extension);
    for (const runner of runners) {
      extension.onSubscribed?.(runner.plan.name, runner);
      runner.watchPauses((isPaused) => extension.onPauseChanged?.(runner.plan.name, isPaused));
      runner.watchConnections((topic, isConnected) =>
        extension.onConnectionChanged?.(runner.plan.name, topic, isConnected),
      );
    }
    this.#addNewRunnersToStatus();
    for (const runner of runners) runner.start();
    extension.start();
  }

  async #resolveHandlerClasses(): Promise<void> {
    const problems: string[] = [];
    for (const handlers of this.#startPlan.classes) {
      try {
        await resolveClassHandlers(handlers, this.#handlerResolver, this.#startPlan.options.logger);
      } catch (error) {
        if (error instanceof ConfigurationError) problems.push(...error.problems);
        else throw startFailedError(`class ${handlers.handlerClass.name} could not be resolved`, error);
      }
    }
    if (problems.length > 0) throw new ConfigurationError(problems);
  }

  /** Classic and scalable topics have separate transaction coordinators. */
  async #checkTransactionSupport(): Promise<void> {
    for (const scalable of [false, true]) {
      const first = this.#startPlan.plans.find(
        ({ transactional, spec }) => transactional !== undefined && spec.topics.some(isScalableTopic) === scalable,
      );
      if (first !== undefined) await this.#transactions.checkBrokerSupport(first.name, scalable);
    }
  }

  /** Must precede subscribing, so that earlier attempts are known when messages arrive. */
  async #openAttemptStore(): Promise<void> {
    const { attemptStore: store, logger } = this.#startPlan.options;
    if (store === undefined) return;
    try {
      const { records, suspects } = await this.#calls.run(
        'opening the attempt store',
        () => store.open(),
        'the attempt store',
      );
      logger.info('attempt store opened', { store: store.name, records, suspects });
    } catch (error) {
      throw startFailedError(`attempt store ${store.name}`, error);
    }
  }

  /** The relay and the handlers need their tables as soon as they start. */
  async #openOutboxAndEffectStores(): Promise<void> {
    const { outbox } = this.#startPlan.options;
    const stores = this.#startPlan.plans.flatMap(({ effects }) => effects?.store ?? []);
    const places = [
      ...(outbox === undefined ? [] : [['outbox', outbox.store] as const]),
      ...[...new Set(stores)].map((store) => ['effect store', store] as const),
    ];
    for (const [kind, store] of places) {
      try {
        await this.#calls.run(
          `opening the ${kind}`,
          async () => {
            await store.open();
            if (kind === 'outbox') await store.checkRelay?.();
          },
          `the ${kind} ${store.name}`,
        );
      } catch (error) {
        throw startFailedError(`${kind} ${store.name}`, error);
      }
    }
  }

  async #openSubscriptionRunner(
    plan: StartPlan['plans'][number],
    { isInternal, cancelled }: { isInternal: boolean; cancelled: Promise<never> },
  ): Promise<SubscriptionRunner> {
    const { options, fullName } = this.#startPlan;
    const what = `subscription ${JSON.stringify(plan.spec.subscription)} on ${describeTopics(plan.spec)}`;
    let opening: Promise<Subscription> | undefined;
    try {
      // Fails if the client or the broker does not support an output.
      for (const topic of [...(plan.publishes ?? [])].filter(isScalableTopic)) {
        await options.transport.hasScalableTopic?.(topic);
      }
      const opened = this.#calls.run(`opening ${what}`, () => (opening = openSubscription(plan, options)));
      const subscription = await Promise.race([opened, cancelled]).catch((error: unknown) => {
        if (this.#lifecycleHooks.standsBy === true && isSubscriptionBusy(error)) return STANDBY_SUBSCRIPTION;
        throw error;
      });
      const parts = {
        plugins: this.#plugins,
        telemetry: this.#telemetry,
        publishers: this.#publishers,
        calls: this.#calls,
        stalls: this.#stalls,
      };
      const shared = {
        options,
        ...parts,
        dependencies: this.#dependencyOutages,
        tables: this.#tables,
        transactionMonitor: this.#transactionMonitor,
        fullName,
        isExtensionHandler: isInternal,
      };
      warnAboutDestinations(plan, options);
      return new SubscriptionRunner(plan, subscription, {
        ...shared,
        onFatal: (error) => this.#stopOnFatalError(plan.name, redactedError(error, plan.redact)),
      });
    } catch (error) {
      // Close a subscription that opens after a timeout or cancellation.
      releaseOnArrival(opening, (late) => late.close());
      throw startFailedError(`handler ${JSON.stringify(plan.name)} cannot start: ${what}`, error);
    }
  }

  /** The view of the runtime for plugins and telemetry. */
  #createRuntimeControl(): BuiltInPluginControl & Pick<Runtime, typeof INTERNALS> {
    const { clock, logger, transport } = this.#startPlan.options;
    return {
      [INTERNALS]: this[INTERNALS],
      clock,
      logger,
      transport: transport.name,
      handlers: () =>
        allPlansOf(this.#startPlan).flatMap(({ name, definition, batch }) =>
          (definition.routes ?? [definition]).map(({ declaredBy }) => ({
            name,
            declaredBy,
            isBatch: batch !== undefined,
          })),
        ),
      redact: (text, handler) => truncateErrorText(this.#startPlan.options.redactRules.redact(text, { handler })),
      subscriptionsUnder: (plugin) =>
        allPlansOf(this.#startPlan).filter(({ plugins = [] }) =>
          [...this.#startPlan.plugins, ...plugins].some((one) => one === plugin),
        ),
      health: () => this.health(),
      outboxHealth: () => this.outboxHealth(),
      tableHealth: () => this.tableHealth(),
      stalls: () => this.stalls(),
      isStarting: () => this.#pendingStartCount > 0,
      drain: async () => this.drain(),
      close: async () => this.close(),
    };
  }

  #stopOnFatalError(handler: string, error: Error): void {
    const message = `handler ${JSON.stringify(handler)} asked to stop: ${error.message}`;
    this.#fatalError ??= new PulseworkError('HANDLER_REQUESTED_STOP', message, { cause: error });
    this.#startPlan.options.logger.error('runtime stopping because a handler returned fatal()', { handler, error });
    if (this.#lifecycle.state === 'running') void this.drain();
  }

  async #drain(deadlineMs: number): Promise<DrainReport> {
    const { clock, logger } = this.#startPlan.options;
    logger.info(LIFECYCLE_LOGS.runtimeDraining, { deadlineMs });
    const shutdown = new Shutdown(clock, logger, deadlineMs);
    this.#shutdown = shutdown;
    this.#extensionOpening?.cancel(new Error('the runtime is shutting down'));
    this.#telemetry.drain();
    this.#statusReporter?.setWorkerState('draining');
    const handled = Promise.all([
      this.#plugins.drain(),
      ...this.#runners.map((runner) => runner.drain(deadlineMs)),
      ...this.#extensions.map((extension) => extension.drain()),
    ]);
    // The relay still publishes the messages of the final handlers. A transaction may begin at any time before the end.
    const quiet = handled
      .then(() => this.#transactionMonitor.whenIdle())
      .then(() => this.#outboxRelay?.drain())
      .then(() => this.#transactions.whenIdle());
    const complete = await endsWithin(clock, quiet, Infinity, shutdown.deadline);
    if (!complete) {
      const reason = new PulseworkError(
        'DRAIN_DEADLINE_PASSED',
        'the shutdown deadline has passed; the message will be redelivered',
      );
      for (const part of [...this.#runners, ...this.#extensions, this.#transactions]) part.interrupt(reason);
      await endsWithin(clock, quiet, ABORT_GRACE_MS);
      this.#plugins.warnOfDraining();
      this.#transactionMonitor.warnOfRunningStatements();
    }
    const stillRunning = this.#runners.filter((runner) => runner.runningCount > 0).map(({ plan }) => plan.name);
    if (stillRunning.length > 0) {
      logger.warn('handlers were still running when the runtime closed', { handlers: stillRunning });
    }
    await this.#closeAll(shutdown);
    this.#markClosedOrFailed();
    return { complete, stillRunning };
  }

  #markClosedOrFailed(): void {
    this.#lifecycle.transitionTo(this.#fatalError === undefined ? 'closed' : 'failed');
    this.#startPlan.options.logger.info(LIFECYCLE_LOGS.runtimeClosed, { state: this.#lifecycle.state });
    if (this.#fatalError === undefined) this.#closedDeferred.resolve();
    else this.#closedDeferred.reject(this.#fatalError);
  }

  /** Closes the handlers and their stores, and then everything that publishing needs. Failures are logged and skipped. */
  async #closeAll(firstPhase: Shutdown): Promise<void> {
    let shutdown = firstPhase;
    const { transport, attemptStore, clock, logger, drainDeadlineMs } = this.#startPlan.options;
    const closePort = (port: string, close: () => Promise<void>): Promise<boolean> =>
      shutdown.close(port, () => this.#calls.run(`closing the ${port}`, close, `the ${port}`));
    const runCloseHooks = async (): Promise<void> => {
      await this.#plugins.close(shutdown);
      if (this.#publishOnlyPhase === undefined) this.#plugins.rejectPendingPublishes();
      const { afterClose } = this.#lifecycleHooks;
      if (afterClose !== undefined) await closePort('application', afterClose);
    };
    this.#memoryWarning?.close();
    this.#stalls.close();
    this.#activity?.close();
    const lastReport = this.#statusReporter?.close();
    await closeHandlers(shutdown, this.#runners, this.#extensions);
    await shutdown.close('extension', () => Promise.allSettled(this.#startPromiseByExtension.values()));
    // Do not wait for publishes past the deadline. The next leader repeats them.
    if (this.#outboxRelay !== undefined) {
      await endsWithin(clock, this.#outboxRelay.drain(), ABORT_GRACE_MS, shutdown.forced);
    }
    if (attemptStore !== undefined) await closePort('attempt store', () => attemptStore.close());
    // An instance may publish a last message when it is destroyed.
    await closePort('resolver', () => this.#handlerResolver.close());
    if (this.#publishOnlyPhase !== undefined) {
      // The hooks may use services that the host closes next.
      await runCloseHooks();
      await shutdown.end();
      this.#publishOnlyPhase.begun.resolve();
      await endsWithin(clock, this.#publishOnlyPhase.ended.promise, MAX_PUBLISH_ONLY_MS);
      shutdown = this.#shutdown = new Shutdown(clock, logger, drainDeadlineMs);
      await shutdown.close('transactions', () => this.#transactions.whenIdle());
    }
    if (this.#startPlan.tables.length > 0) await shutdown.close('tables', () => this.#tables.close());
    await shutdown.close('publishers', () => this.#publishers.close());
    if (lastReport !== undefined) await shutdown.close('status channel', () => lastReport);
    if (!(await closePort('transport', () => transport.close()))) {
      await shutdown.close('transport', () => this.#destroyTransport());
    }
    if (this.#publishOnlyPhase === undefined) await runCloseHooks();
    else this.#plugins.rejectPendingPublishes();
    await shutdown.end();
    for (const extension of [...this.#extensions, ...this.#startPromiseByExtension.keys()]) extension.destroy();
    this.#telemetry.close();
    this.#calls.close();
  }

  #destroyTransport(): undefined {
    const { transport, logger } = this.#startPlan.options;
    if (transport.destroy === undefined) return;
    logger.warn('closing the transport by force; unacknowledged messages will be redelivered');
    transport.destroy();
  }
}

async function closeHandlers(
  shutdown: Shutdown,
  runners: readonly SubscriptionRunner[],
  extensions: readonly RuntimeExtension[],
): Promise<void> {
  await Promise.all(
    runners.map((runner) => shutdown.close(`subscription ${runner.plan.spec.subscription}`, () => runner.close())),
  );
  await Promise.all(extensions.map((extension) => shutdown.close('extension', () => extension.close())));
}
