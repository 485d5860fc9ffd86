// The runtime extension behind `Workflows`. Connects the store, activations, relay and event handlers.
import { RedactingLogger } from '../runtime/hooks/handler-log.js';
import { PulseworkError, toError } from '../core/base/errors.js';
import type { WorkflowKey, WorkflowVersion, WorkflowRecord, WorkflowStore } from '../ports/workflow-store.js';
import type { ExtensionContext, RuntimeExtension } from '../runtime/extension.js';
import { OperationStalls } from '../runtime/base/operation-stalls.js';
import { TimedCalls } from '../runtime/base/port-calls.js';
import type { ActivationDependencies } from './worker/activation-parts.js';
import { Activations } from './worker/activations.js';
import type { Command } from './replay/command.js';
import { eventHandler } from './worker/event-handler.js';
import { createDeterminismWatch, type DeterminismWatch } from './define/determinism.js';
import type { RunningStep } from './define/definition.js';
import { ExecutionCache } from './worker/execution-cache.js';
import type { OutgoingRowsOptions } from './worker/outgoing-rows.js';
import type { InstantiatedWorkflows } from './define/workflow-plans.js';
import type { PlannedWorkflow } from './define/planned-workflow.js';
import { controllerFor, controllerVersions } from './controllers/controllers.js';
import { triggerHandlers } from './worker/trigger-handlers.js';
import { TriggerLag } from './worker/trigger-lag.js';
import { ProgressFeed } from './worker/progress-feed.js';
import { encodedStore } from './encoded-store.js';
import { EndWatchers } from './end-watchers.js';
import { WAKE_ONLY_MARKER_TIME } from './events/marker-event.js';
import { randomSeed } from './events/workflow-ids.js';
import { DirectEvents } from './worker/direct-events.js';
import type { IntakeDependencies } from './worker/event-intake.js';
import { MarkerPublisher } from './worker/marker-publisher.js';
import { PlainDataWarning } from './worker/plain-data-warning.js';
import { StrandedWorkflows } from './worker/stranded-workflows.js';
import { Relay } from './worker/relay.js';
import { WorkflowCounts } from './worker/workflow-counts.js';
import { WorkflowTelemetry } from './worker/workflow-telemetry.js';
import { isQueryWakeUp, queryActivity, queryVersion, requestKeyOf } from './remote-query.js';
import type { ResolvedWorkflowsOptions } from './workflows-options.js';

/** Lets a lease survive two failed renewals. */
const RENEWALS_PER_LEASE = 3;
/** A failed store call is retried by the next scan at the latest. Its stall waits this much longer for that. */
const RETRY_MARGIN_MS = 10_000;
/** Caps warnings about unregistered children, in case their names are generated dynamically. */
const MAX_CHILD_WARNINGS = 100;

export class WorkflowMachine implements ActivationDependencies, IntakeDependencies, RuntimeExtension {
  readonly clock: ActivationDependencies['clock'];
  readonly logger: ActivationDependencies['logger'];
  readonly promiseScope: ActivationDependencies['promiseScope'];
  readonly redact: ActivationDependencies['redact'];
  readonly aroundStep: ActivationDependencies['aroundStep'];
  readonly random: () => number;
  readonly idRandom: () => number;
  readonly owner: string;
  readonly leaseMs: number;
  readonly heartbeatMs: number;
  readonly executions: ExecutionCache;
  readonly feed: ProgressFeed;
  readonly telemetry: WorkflowTelemetry;
  readonly outgoing: OutgoingRowsOptions;
  readonly handlers: RuntimeExtension['handlers'];
  readonly names: readonly string[];
  readonly registered: readonly WorkflowVersion[];
  readonly changes: ActivationDependencies['changes'];
  readonly ends: EndWatchers;
  readonly directEvents: DirectEvents;
  readonly plainDataWarning: PlainDataWarning | undefined;
  readonly #markerPublisher: MarkerPublisher;
  readonly #options: ResolvedWorkflowsOptions;
  readonly #store: WorkflowStore;
  readonly #instantiatedWorkflows: InstantiatedWorkflows;
  readonly #calls: TimedCalls;
  readonly #storeStalls: OperationStalls;
  readonly #activations: Activations;
  readonly #relay: Relay;
  readonly #counts: WorkflowCounts;
  /** Unregistered child workflow names that were already logged. */
  readonly #unregisteredChildren = new Set<string>();
  /** For the workflow types that topics signal. */
  readonly #triggerLags = new Map<string, TriggerLag>();
  #releaseGlobals: (() => void) | undefined;

  constructor(
    options: ResolvedWorkflowsOptions,
    instantiatedWorkflows: InstantiatedWorkflows,
    context: ExtensionContext,
  ) {
    const { clock, environment, callTimeoutMs, transport, workflowCodec } = context.options;
    const { leaseMs, scanIntervalMs, redact } = options;
    const logger = redact === undefined ? context.options.logger : new RedactingLogger(context.options.logger, redact);
    if (transport.isVolatile === true && options.store.name !== 'memory')
      logger.warn(
        'the workflow store is durable, but the broker is in memory: a restart loses published messages and remote step requests; use embedded({ store: sqliteStore({ dir }) })',
        { store: options.store.name },
      );
    this.clock = clock;
    this.logger = logger;
    this.leaseMs = leaseMs;
    this.executions = new ExecutionCache(options.minCachedEntries);
    this.telemetry = new WorkflowTelemetry(context.telemetry);
    this.feed = new ProgressFeed(this.telemetry);
    const { audience } = context.publishers;
    this.outgoing = { clock, audience, fullName: context.fullName, maxMessageBytes: () => transport.maxMessageBytes };
    this.random = options.random ?? environment.random;
    this.idRandom = options.random ?? environment.idRandom;
    // The heartbeat also detects events that other workers append to an active workflow's inbox.
    this.heartbeatMs = Math.min(leaseMs / RENEWALS_PER_LEASE, scanIntervalMs);
    this.owner = `${environment.host}:${environment.processId}-${this.newSeed()}`;
    this.names = [...new Set(instantiatedWorkflows.workflows.map(({ name }) => name))];
    const versions = instantiatedWorkflows.workflows.map(({ name, options: { version } }) => ({ name, version }));
    this.registered = [...versions, ...controllerVersions(this.names), ...versions.map(queryVersion)];
    this.changes = options.store.changes;
    this.ends = new EndWatchers(this.changes);
    this.directEvents = new DirectEvents(this, context.publishers);
    this.#markerPublisher = new MarkerPublisher(context, this.owner);
    this.#options = options;
    this.plainDataWarning = workflowCodec && new PlainDataWarning(clock, logger);
    this.#store = encodedStore(options.store, workflowCodec, this.plainDataWarning);
    this.aroundStep = context.plugins.wrapSteps();
    const guard = options.globalGuard ?? context.globalGuard;
    this.promiseScope = guard.promiseScope;
    this.redact = options.redact;
    const watch = createDeterminismWatch(options.determinismGuard, guard, logger);
    this.#instantiatedWorkflows =
      watch === undefined ? instantiatedWorkflows : withDeterminismWatch(instantiatedWorkflows, watch);
    if (watch !== undefined) this.#releaseGlobals = guard.install();
    this.#calls = new TimedCalls(clock, callTimeoutMs, context.stalls);
    const expiryMs = scanIntervalMs + RETRY_MARGIN_MS;
    this.#storeStalls = new OperationStalls({ clock, stalls: context.stalls, scope: { kind: 'storage' }, expiryMs });
    this.#relay = new Relay({
      parts: this,
      stalls: context.stalls,
      publish: (pending) => this.directEvents.relay(pending),
    });
    const { names } = this;
    this.#counts = new WorkflowCounts({
      store: (what, call) => this.storeOnce(what, call),
      clock,
      logger,
      telemetry: this.telemetry,
      names,
    });
    this.#activations = this.#createActivations();
    this.handlers = names.flatMap((name) => this.#handlersOf(name));
  }

  #createActivations(): Activations {
    const { scanIntervalMs, concurrency, retentionMs } = this.#options;
    const stranded = new StrandedWorkflows(this, (key, terminates) => this.wake(key, terminates));
    const onScan = (): void => {
      void stranded.check();
      this.#relay.wake();
      this.#counts.refreshIfDue();
    };
    return new Activations({
      parts: this,
      concurrency,
      scanIntervalMs,
      retentionMs,
      onScan,
      controllerFor: (key) => controllerFor(key, this) ?? queryActivity(key, this),
    });
  }

  #handlersOf(name: string): RuntimeExtension['handlers'] {
    const triggers = this.newest(name)?.options.triggers ?? [];
    if (triggers.some(({ kind }) => kind === 'signal')) this.#triggerLags.set(name, new TriggerLag(this.clock));
    return [
      eventHandler(name, () => this, this.redact, this.outgoing.audience?.workflowCodec),
      ...triggerHandlers(name, triggers, () => this, this.redact, this.#triggerLags.get(name)),
    ];
  }

  get storeName(): string {
    return this.#options.store.name;
  }

  get capabilities(): NonNullable<WorkflowStore['capabilities']> {
    return this.#options.store.capabilities ?? {};
  }

  get retentionMs(): number {
    return this.#options.retentionMs;
  }

  get scanIntervalMs(): number {
    return this.#options.scanIntervalMs;
  }

  start(): void {
    this.logger.info('workflows started; workflows held by a stopped worker resume when their leases expire', {
      workflows: this.names,
      store: this.#options.store.name,
      leaseMs: this.leaseMs,
    });
    for (const lag of this.#triggerLags.values()) lag.start();
    this.#activations.start();
  }

  async drain(): Promise<void> {
    await this.#activations.drain();
    await this.#relay.drain();
  }

  interrupt(reason: Error): void {
    this.#activations.interrupt(reason);
  }

  async close(): Promise<void> {
    this.#abandon();
    try {
      await this.storeOnce('closing the workflow store', (store) => store.close());
    } finally {
      this.#calls.close();
      await this.#instantiatedWorkflows.close();
    }
  }

  destroy(): void {
    this.#calls.close();
  }

  /** Stops all work but leaves the store open. */
  #abandon(): void {
    this.#activations.abandon();
    this.#storeStalls.close();
    this.#relay.close();
    this.feed.close();
    this.#counts.close();
    this.#releaseGlobals?.();
    for (const lag of this.#triggerLags.values()) lag.close();
    this.#markerPublisher.close();
    this.ends.close();
  }

  store<T>(what: string, call: (store: WorkflowStore) => Promise<T>): Promise<T> {
    const answer = this.storeOnce(what, call);
    answer.then(
      () => this.#storeStalls.clear(what),
      (error: unknown) => {
        if (error instanceof PulseworkError && error.code === 'WORKFLOW_LEASE_LOST') this.#storeStalls.clear(what);
        else this.#storeStalls.failed(what, toError(error));
      },
    );
    return answer;
  }

  storeOnce<T>(what: string, call: (store: WorkflowStore) => Promise<T>): Promise<T> {
    return this.#calls.run(what, () => call(this.#store), `the workflow store ${this.#options.store.name}`);
  }

  turn(): Promise<void> {
    return new Promise((resolve) => this.clock.nextTurn(resolve));
  }

  /** The newest first. */
  versions(name: string): readonly PlannedWorkflow[] {
    const own = this.#instantiatedWorkflows.workflows.filter((workflow) => workflow.name === name);
    return own.toSorted((a, b) => b.options.version - a.options.version);
  }

  workflowFor({ name, version }: Pick<WorkflowRecord, 'name' | 'version'>): PlannedWorkflow | undefined {
    return this.#instantiatedWorkflows.workflows.find(
      (workflow) => workflow.name === name && workflow.options.version === version,
    );
  }

  newest(name: string): PlannedWorkflow | undefined {
    return this.versions(name)[0];
  }

  newSeed(): string {
    return randomSeed(this.idRandom);
  }

  stubFor(workflow: WorkflowKey, command: Command): ((context: RunningStep) => unknown) | undefined {
    return this.#options.stubs(workflow, command);
  }

  onChild(name: string): void {
    if (
      this.names.includes(name) ||
      this.#unregisteredChildren.has(name) ||
      this.#unregisteredChildren.size >= MAX_CHILD_WARNINGS
    )
      return;
    this.#unregisteredChildren.add(name);
    const about = { workflow: name, here: this.names };
    this.logger.warn(
      'child workflow is not registered on this worker; its parent waits until another worker runs it',
      about,
    );
  }

  onOutgoing(): void {
    this.#relay.wake();
  }

  onEnded(key: WorkflowKey): void {
    this.ends.ended(key);
  }

  wake(key: WorkflowKey, terminates: boolean): void {
    this.#activations.wake(key, terminates);
    if (isQueryWakeUp(key)) this.#activations.wake(requestKeyOf(key));
  }

  dispatch(key: WorkflowKey, terminates: boolean): void {
    if (!this.names.includes(key.name) || !this.#activations.wakeUnlessBusy(key, terminates))
      this.sendMarker(key, WAKE_ONLY_MARKER_TIME);
  }

  sendMarker(key: WorkflowKey, sentMs: number): void {
    const lag = this.#triggerLags.get(key.name);
    if (lag === undefined) void this.#markerPublisher.send(key, sentMs);
    else lag.reportWatermark(sentMs, (readUpToMs) => void this.#markerPublisher.send(key, readUpToMs));
  }
}

function withDeterminismWatch(
  bound: InstantiatedWorkflows,
  watch: (workflow: string) => DeterminismWatch,
): InstantiatedWorkflows {
  return { ...bound, workflows: bound.workflows.map((workflow) => ({ ...workflow, watch: watch(workflow.name) })) };
}
