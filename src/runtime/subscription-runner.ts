// Creates, connects and closes the components that run one handler on its subscription.
import { isClosed, toError } from '../core/base/errors.js';
import type { MessageKey } from '../core/message/message.js';
import type { Clock } from '../ports/clock.js';
import type { BlockedKey, PauseReason, SubscriptionHealth } from '../ports/runtime-view.js';
import type { Subscription } from '../ports/transport.js';
import { AckTimeoutTracker } from '../redelivery/ack-timeout-tracker.js';
import type { StallRegistry } from '../system/stall-registry.js';
import { ConsumerLoop } from './consumer-loop.js';
import { DeadLetterPublisher } from './settle/dead-letter-publisher.js';
import type { Dependencies } from './schedule/dependencies.js';
import type { DeliveryRecord } from './state/delivery-record.js';
import { DeliveryPause } from './schedule/delivery-pause.js';
import { DeliveryRegistry } from './state/delivery-registry.js';
import { DeliveryRunner } from './delivery-runner.js';
import { Dispatcher } from './invoke/handler-invoker.js';
import { FollowUps } from './settle/follow-ups.js';
import { HandlerLog } from './hooks/handler-log.js';
import type { HandlerPlan } from './plan/handler-plan.js';
import { OrderedNegativeAcks } from './state/ordered-negative-acks.js';
import { Outage } from './schedule/outage.js';
import { Pauses } from './schedule/pauses.js';
import type { PluginHost } from './hooks/plugin-host.js';
import type { PortCalls } from './base/port-calls.js';
import type { Publishers } from './publish/publishers.js';
import { RecordedRuns } from './invoke/recorded-runs.js';
import { RetryLetterPublisher } from './settle/retry-letter-publisher.js';
import type { ResolvedRuntimeOptions } from './plan/runtime-options.js';
import type { SettlementReporterOptions } from './settle/settlement-reporter.js';
import { SettlementReporter } from './settle/settlement-reporter.js';
import { Settler } from './settle/settler.js';
import { SubscriptionStalls } from './subscription-stalls.js';
import type { TelemetryHost } from './hooks/telemetry-host.js';
import { TransactionalSettlement } from './settle/transactional-settlement.js';

/** What all subscriptions of a runtime share. */
export interface RunnerContext {
  readonly options: ResolvedRuntimeOptions;
  readonly plugins: PluginHost;
  readonly telemetry: TelemetryHost;
  readonly publishers: Publishers;
  readonly calls: PortCalls;
  readonly stalls: StallRegistry;
  readonly dependencies: Dependencies;
  readonly fullName: (name: string) => string;
  readonly onFatal: (error: Error) => void;
}

export class SubscriptionRunner {
  readonly plan: HandlerPlan;
  readonly pauses: Pauses;
  readonly #subscription: Subscription;
  readonly #registry: DeliveryRegistry;
  readonly #orderedNegativeAcks: OrderedNegativeAcks;
  readonly #dispatcher: Dispatcher;
  readonly #deadLetters: DeadLetterPublisher;
  readonly #settler: Settler;
  readonly #outage: Outage;
  readonly #deliveryPause: DeliveryPause;
  readonly #runner: DeliveryRunner;
  readonly #clock: Clock;
  readonly #log: HandlerLog;
  readonly #loop: ConsumerLoop;
  readonly #calls: PortCalls;
  readonly #stalls: SubscriptionStalls;
  readonly #ackTimeouts: AckTimeoutTracker | undefined;
  #drained: Promise<void> | undefined;

  constructor(plan: HandlerPlan, subscription: Subscription, shared: RunnerContext) {
    const { publishers, calls, fullName, onFatal } = shared;
    const { clock, maxLogRepeats: maxRepeats } = shared.options;
    const { name: handler, redact } = plan;
    const logger = new HandlerLog({ logger: shared.options.logger, handler, redact, maxRepeats, clock });
    const context = { ...shared, options: { ...shared.options, logger } };
    this.#log = logger;
    this.plan = plan;
    this.#subscription = subscription;
    this.#calls = calls;
    this.#stalls = new SubscriptionStalls(plan, shared.stalls, clock);
    this.#clock = clock;
    const target = {
      pause: () => subscription.pause(),
      resume: () => subscription.resume(),
      changed: (reason: PauseReason, on: boolean) => this.#stalls.pauseChanged(reason, on, this.#outage.down),
    };
    this.pauses = new Pauses(plan.name, logger, target);
    this.#outage = this.#newOutage(context);
    this.#deliveryPause = this.#newDeliveryPause();
    this.#orderedNegativeAcks = new OrderedNegativeAcks({
      subscription,
      clock,
      brokerKeepsOrder: (message) => this.#loop.connections.keepsOrder(message),
      takeBehind: (record) => this.#loop.takeBehind(record),
    });
    this.#registry = this.#newRegistry(context);
    const followUps = new FollowUps(plan, { publishers, fullName, clock, calls });
    this.#dispatcher = this.#newDispatcher(context, followUps);
    this.#deadLetters = this.#newDeadLetters(context);
    this.#settler = this.#newSettler(context, followUps);
    this.#ackTimeouts = this.#newAckTimeouts(context);
    this.#runner = this.#newRunner(context, this.#settler);
    this.#loop = new ConsumerLoop({
      plan,
      subscription,
      registry: this.#registry,
      orderedNegativeAcks: this.#orderedNegativeAcks,
      runner: this.#runner,
      settler: this.#settler,
      pauses: this.pauses,
      outage: this.#outage,
      deliveryPause: this.#deliveryPause,
      clock,
      logger,
      onFatal,
      onState: (state) => this.#stalls.stateChanged(state),
      onReceiveFailed: (error) => this.#stalls.receiveFailed(error),
    });
  }

  start(): void {
    this.#loop.start();
  }

  pause(): void {
    if (this.pauses.set('operator', true)) this.#outage.handOver();
  }

  resume(): void {
    if (this.pauses.set('operator', false)) this.#loop.pump();
  }

  blockedKeys(): readonly BlockedKey[] {
    return this.#loop.blockedKeys.list();
  }

  release(key: MessageKey): boolean {
    return this.#loop.release(key);
  }

  skip(key: MessageKey): boolean {
    return this.#loop.skip(key);
  }

  /** Number of handler runs in progress. */
  get running(): number {
    return this.#loop.running;
  }

  health(): SubscriptionHealth {
    const degradedBy = this.#degradedBy();
    const pausedBy = this.pauses.reasons;
    const working = degradedBy !== undefined ? 'degraded' : pausedBy.length > 0 ? 'paused' : 'running';
    return {
      handler: this.plan.name,
      subscription: this.plan.spec.subscription,
      topics: this.plan.spec.pattern === undefined ? this.plan.spec.topics : this.#loop.connections.attached,
      state: this.#drained === undefined ? working : 'draining',
      reason: degradedBy ?? this.#ended(),
      pausedBy,
      dependenciesDown: this.#outage.down,
      running: this.running,
      oldestRunMs: this.#since(this.#registry.oldestRunMs),
      lastDeliveryMs: this.#runner.lastRunMs,
      held: this.#registry.heldCount,
      oldestFailureMs: this.#since(this.#registry.oldestFailureMs),
      kept: this.#loop.kept,
      blocked: this.#loop.blocked,
      waitingKeys: this.#loop.waitingKeys,
      fullKey: this.#loop.limits.fullKey,
      throttled: this.#loop.limits.throttled,
      deliveryPause: this.#deliveryPause.health,
      backlog: this.#asked('backlog', () => this.#subscription.backlog?.()),
    };
  }

  /** Terminated topics are healthy, but no more messages will arrive. */
  #ended(): string | undefined {
    const hasEnded = this.#asked('end', () => this.#subscription.hasReachedEnd?.());
    if (hasEnded !== true) return undefined;
    return 'all of its topics were terminated, and everything on them is acknowledged';
  }

  /** A transport error must not fail the whole health report. */
  #asked<T>(what: string, ask: () => T): T | undefined {
    try {
      return ask();
    } catch (error) {
      this.#log.warn(`could not read the subscription's ${what} status`, {
        handler: this.plan.name,
        error: toError(error),
      });
      return undefined;
    }
  }

  /** Stops receiving. Resolves when all runs and settlements have finished. */
  drain(): Promise<void> {
    this.#drained ??= this.#loop.drain();
    this.#dispatcher.flush();
    return this.#drained;
  }

  /** Aborts the signal of every running handler with `reason`. */
  interrupt(reason: Error): void {
    this.#dispatcher.interruptAll(reason);
  }

  /** Closes the subscription and leaves unsettled messages for redelivery. Never unsubscribes. */
  async close(): Promise<void> {
    this.#loop.end();
    this.#stalls.close();
    this.#dispatcher.close();
    this.#settler.close();
    this.#deliveryPause.close();
    this.#registry.close();
    this.#orderedNegativeAcks.close();
    this.#ackTimeouts?.close();
    const closing = `closing subscription ${this.plan.spec.subscription}`;
    await this.#calls.run(closing, () => this.#subscription.close()).finally(() => this.#log.close());
  }

  #newOutage({ dependencies }: RunnerContext): Outage {
    return new Outage({
      pauses: this.pauses,
      dependencies,
      names: this.plan.outage.map(({ dependency }) => dependency),
      maxInFlight: this.plan.maxInFlight,
      onBack: () => this.#loop.pump(),
    });
  }

  #newDeliveryPause(): DeliveryPause {
    const { plan, pauses } = this;
    return new DeliveryPause({ plan, pauses, clock: this.#clock, onTaking: () => this.#loop.pump() });
  }

  #newRegistry({ options: { clock, logger, duplicateWindowMs } }: RunnerContext): DeliveryRegistry {
    const { name: handler, ackTimeoutMs, transactional } = this.plan;
    return new DeliveryRegistry({
      clock,
      duplicateWindowMs,
      brokerCounts: ackTimeoutMs === undefined && transactional === undefined,
      isConnected: (message) => this.#loop.connections.has(message),
      holdsAgain: (message) => this.plan.ordering === 'none' || this.#orderedNegativeAcks.failedBefore(message),
      redeliver: (ids) => this.#redeliver(ids),
      onReleased: () => this.#loop.pump(),
      onRequestFailed: (error, { length: deliveries }) =>
        logger.warn('redelivery request failed; retrying', { handler, deliveries, error }),
    });
  }

  #newDispatcher({ options, plugins, telemetry, calls }: RunnerContext, followUps: FollowUps): Dispatcher {
    const { clock, logger, currentDelivery, environment } = options;
    const processName = `${environment.host}:${environment.processId}`;
    const shared = {
      clock,
      calls,
      storeStalls: this.#stalls.handlerStore,
      logger,
      processName,
      random: environment.random,
    };
    return new Dispatcher({
      plan: this.plan,
      plugins,
      telemetry,
      currentDelivery,
      clock,
      logger,
      idempotency: (record) => ({
        ...shared,
        prepare: (message, index) => followUps.prepare(record, message, index),
        provenanceOf: (message, index) => followUps.provenanceOf(record, message, index),
      }),
      mayStart: (record) => this.#loop.mayJoinBatch(record),
      onAbandoned: (count) => this.#abandoned(count),
    });
  }

  #newRunner({ options, telemetry, calls }: RunnerContext, settler: Settler): DeliveryRunner {
    const { plan } = this;
    const { clock, logger, attemptStore: store } = options;
    const mayStart = (record: DeliveryRecord): boolean => this.#loop.mayStart(record);
    return new DeliveryRunner({
      plan,
      registry: this.#registry,
      dispatcher: this.#dispatcher,
      settler,
      ackTimeouts: this.#ackTimeouts,
      recordedRuns:
        store && new RecordedRuns({ store, plan, calls, stalls: this.#stalls.attemptStore, clock, logger, mayStart }),
      telemetry,
      clock,
      logger,
      onOutcome: (record, outcome) => this.#outage.probed(record, outcome),
    });
  }

  #newDeadLetters({ options, publishers, telemetry, calls, fullName }: RunnerContext): DeadLetterPublisher {
    const { clock, logger, environment, transport } = options;
    const shared = { plan: this.plan, publishers, calls, fullName, telemetry, clock, logger, environment };
    return new DeadLetterPublisher({ ...shared, maxMessageBytes: transport.maxMessageBytes });
  }

  #newSettler(context: RunnerContext, followUps: FollowUps): Settler {
    const { options, plugins, telemetry, publishers, calls } = context;
    const { clock, logger, environment } = options;
    const { plan } = this;
    const onSettled: SettlementReporterOptions['onSettled'] = (made) => this.#deliveryPause.settled(made);
    return new Settler({
      plan,
      subscription: this.#subscription,
      registry: this.#registry,
      orderedNegativeAcks: this.#orderedNegativeAcks,
      followUps,
      transactions: this.#newTransactions(context, followUps),
      deadLetters: this.#deadLetters,
      retryLetters: new RetryLetterPublisher(plan, publishers, clock),
      calls,
      reporter: new SettlementReporter({ plan, plugins, telemetry, logger, clock, onSettled }),
      telemetry,
      clock,
      random: environment.random,
      heldFull: () => this.#loop.limits.full,
    });
  }

  #newTransactions(context: RunnerContext, followUps: FollowUps): TransactionalSettlement | undefined {
    const { plan } = this;
    if (plan.transactional === undefined) return undefined;
    const { transport } = context.options;
    const [subscription, registry, orderedNegativeAcks] = [
      this.#subscription,
      this.#registry,
      this.#orderedNegativeAcks,
    ];
    const { calls, telemetry } = context;
    const shared = { plan, transport, followUps, calls, telemetry };
    return new TransactionalSettlement({ ...shared, subscription, registry, orderedNegativeAcks });
  }

  #newAckTimeouts({ options }: RunnerContext): AckTimeoutTracker | undefined {
    const { ackTimeoutMs: timeoutMs, ackTimeoutBackoff: backoff, name: handler } = this.plan;
    if (timeoutMs === undefined) return undefined;
    const { clock, logger, environment } = options;
    return new AckTimeoutTracker({
      clock,
      timeoutMs,
      backoff,
      random: environment.random,
      redeliver: async (ids) => {
        logger.warn('ack timeout exceeded; requesting redelivery while the handler is still running', {
          handler,
          deliveries: ids.length,
          ackTimeoutMs: timeoutMs,
        });
        await this.#redeliver(ids);
        for (const id of ids) this.#registry.askedBack(id);
      },
      onRequestFailed: (error) =>
        logger.warn('redelivery request failed; retrying', {
          handler,
          error,
        }),
      onBackoffFailed: (error) =>
        logger.error('"ackTimeoutBackoff" failed; using "ackTimeoutMs" without backoff', {
          handler,
          error,
        }),
    });
  }

  async #redeliver(ids: Parameters<Subscription['redeliver']>[0]): Promise<void> {
    try {
      await this.#calls.run('asking for redelivery', () => this.#subscription.redeliver(ids));
    } catch (error) {
      // Closing the subscription already causes redelivery.
      if (!isClosed(error)) throw error;
    }
  }

  #since(momentMs: number | undefined): number | undefined {
    return momentMs === undefined ? undefined : this.#clock.now() - momentMs;
  }

  #degradedBy(): string | undefined {
    if (this.#loop.ended)
      return 'the transport closed the subscription unexpectedly; restart the worker to resume consuming';
    if (this.pauses.has('abandoned-runs'))
      return 'more handler runs than "concurrency" have timed out and are still running';
    const { blocked, connections } = this.#loop;
    if (connections.suspended.length > 0)
      return `the broker of ${connections.suspended.join(', ')} does not support ordered nacks ("orderedNegativeAck: required"), so consumption is suspended; use "best-effort"`;
    if (blocked > 0) return `failed messages that need manual intervention: ${blocked}`;
    return this.#deadLetters.degraded ?? this.#stalls.reason;
  }

  /** Pauses while abandoned runs exceed `concurrency`, so that they do not pile up. */
  #abandoned(count: number): void {
    if (!this.pauses.set('abandoned-runs', count > this.plan.concurrency)) return;
    if (this.pauses.has('abandoned-runs')) this.#outage.handOver();
    this.#loop.pump();
  }
}
