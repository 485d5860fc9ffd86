// Builds the delivery pipeline of one handler: first the state that the stages share, then the stages. A feature that
// the handler does not use is not constructed.
import { PrefetchLimiter } from './prefetch-limiter.js';
import { isClosedError } from '../core/base/errors.js';
import type { MessageId } from '../core/message/message-id.js';
import type { Clock } from '../ports/clock.js';
import type { Subscription } from '../ports/transport.js';
import type { StallRegistry } from '../reporting/stall-registry.js';
import type { TimedCalls } from './base/timed-calls.js';
import { ProducerBatchDrain } from './producer-batch-drain.js';
import { ConsumerLoop } from './consumer-loop.js';
import { HandlerLog } from './hooks/handler-log.js';
import type { PluginHost } from './hooks/plugin-host.js';
import type { OutcomeCounter } from './hooks/outcome-counter.js';
import type { TelemetryHost } from './hooks/telemetry-host.js';
import { AckTimeouts } from './invoke/ack-timeouts.js';
import { AttemptRecorder } from './invoke/attempt-recorder.js';
import { StuckSlotDetector } from './invoke/stuck-slot-detector.js';
import { HandlerInvoker } from './invoke/handler-invoker.js';
import { OutcomeRules } from './invoke/outcome-rules.js';
import { RunTimeouts } from './invoke/run-timeouts.js';
import type { HandlerPlan } from './plan/handler-plan.js';
import type { ResolvedRuntimeOptions } from './plan/runtime-options.js';
import type { Publishers } from './publish/publishers.js';
import { CompactedCursor } from './state/compacted-cursor.js';
import { JoinedSubscription } from './receive/joined-subscription.js';
import { TakeoverGate, type TakeoverGateOptions } from './receive/takeover-gate.js';
import { isScalableTopic } from '../core/message/topic-name.js';
import { Receiver } from './receive/receiver.js';
import { probeCommit } from './settle/commit-probe.js';
import { DeliveryPause } from './schedule/delivery-pause.js';
import type { DependencyOutages } from './schedule/dependency-outages.js';
import { FreezeGuard } from './schedule/freeze-guard.js';
import { OutageController } from './schedule/outage-controller.js';
import { SubscriptionPauses } from './schedule/subscription-pauses.js';
import { Scheduler } from './schedule/scheduler.js';
import { StalledDeliveries } from './schedule/stalled-deliveries.js';
import { DeliveryStartGate } from './schedule/delivery-start-gate.js';
import { DeadLetterPublisher } from './settle/dead-letter-publisher.js';
import { OutgoingMessagePublisher } from './settle/outgoing-message-publisher.js';
import { RetryLetterPublisher } from './settle/retry-letter-publisher.js';
import { SettlementReporter } from './settle/settlement-reporter.js';
import { Settler } from './settle/settler.js';
import { TransactionRunner } from './publish/transaction-runner.js';
import { TransactionalSettlement } from './settle/transactional-settlement.js';
import { DeliveryRegistry } from './state/delivery-registry.js';
import { OrderedNegativeAcks } from './state/ordered-negative-acks.js';
import { ConcurrencySlots } from './state/concurrency-slots.js';
import { TopicConnections } from './state/topic-connections.js';
import type { TransactionMonitor } from './effects/transaction-monitor.js';
import type { Tables } from './tables/tables.js';
import { SubscriptionStalls } from './subscription-stalls.js';
import { sourceTransportOf } from './base/reader-transport.js';
import { createSchemaRegistry } from './base/schema-registry.js';
import { withWriterSchemas } from './receive/schema-source.js';

/** The services that all subscriptions of a runtime share. */
export interface RunnerContext {
  readonly options: ResolvedRuntimeOptions;
  readonly plugins: PluginHost;
  readonly telemetry: TelemetryHost;
  readonly publishers: Publishers;
  readonly calls: TimedCalls;
  readonly stalls: StallRegistry;
  readonly dependencies: DependencyOutages;
  readonly tables: Tables;
  readonly transactionMonitor: TransactionMonitor;
  readonly fullName: (name: string) => string;
  readonly onFatal: (error: Error) => void;
  /** Whether the handler belongs to an extension, so that users cannot set its options. */
  readonly isExtensionHandler: boolean;
}

/** The stages, and the shared state that the runner reports on or closes. */
export interface Pipeline extends PipelineSharedState {
  readonly receiver: Receiver;
  readonly scheduler: Scheduler;
  readonly invoker: HandlerInvoker;
  readonly settler: Settler;
  readonly limiter: PrefetchLimiter | undefined;
  readonly loop: ConsumerLoop;
}

interface PipelineSharedState {
  readonly plan: HandlerPlan;
  readonly subscription: Subscription;
  readonly calls: TimedCalls;
  readonly clock: Clock;
  readonly logger: HandlerLog;
  readonly stalls: SubscriptionStalls;
  readonly outcomeCounter: OutcomeCounter;
  readonly wake: () => void;
  readonly connections: TopicConnections;
  readonly registry: DeliveryRegistry;
  readonly orderedNegativeAcks: OrderedNegativeAcks | undefined;
  /** Undefined without `readCompacted`. */
  readonly compactedCursor: CompactedCursor | undefined;
  /** Undefined unless a transactional handler has `ordering: partition`. */
  readonly takeoverGate: TakeoverGate | undefined;
  /** Undefined without `ordering`, or if the transport cannot confirm its connections. */
  readonly freezeGuard: FreezeGuard | undefined;
  readonly slots: ConcurrencySlots;
  readonly pauses: SubscriptionPauses;
  readonly outage: OutageController;
  readonly stalledDeliveries: StalledDeliveries;
  readonly gate: DeliveryStartGate;
  readonly deliveryPause: DeliveryPause | undefined;
  readonly outcomeRules: OutcomeRules;
  readonly outgoingPublisher: OutgoingMessagePublisher;
  readonly deadLetters: DeadLetterPublisher;
}

export function createPipeline(
  plan: HandlerPlan,
  subscription: Subscription,
  context: RunnerContext,
  outcomeCounter: OutcomeCounter,
): Pipeline {
  // Receiving and settling continue the loop's own promises, so they do not pay for a change of context.
  const continueLoop = (): void => loop.wake();
  const wake = (): void => loop.inOwnContext(continueLoop);
  const state = {
    ...createSharedState(plan, subscription, context, wake),
    slots: new ConcurrencySlots(plan, continueLoop),
    outcomeCounter,
  };
  const { calls, clock, logger, stalls, connections, registry, orderedNegativeAcks } = state;
  const { slots, pauses, outage, stalledDeliveries, gate, deliveryPause } = state;
  const { telemetry, onFatal } = context;
  const { transport } = context.options;
  if (subscription instanceof JoinedSubscription) subscription.onReceiveFailed = (error) => stalls.receiveFailed(error);
  const sourceSchemas = createSchemaRegistry(sourceTransportOf(plan, transport), context.calls);
  const withSchemas = withWriterSchemas(state.takeoverGate ?? subscription, plan, sourceSchemas);
  const source = context.tables.gate(withSchemas, plan);
  const receiver = new Receiver({
    plan,
    source,
    connections,
    registry,
    orderedNegativeAcks,
    compactedCursor: state.compactedCursor,
    stalls,
    clock,
    randomForIds: context.options.environment.randomForIds,
    logger,
    wake: continueLoop,
  });
  const scheduler = new Scheduler({
    plan,
    registry,
    connections,
    orderedNegativeAcks,
    slots,
    pauses,
    outage,
    gate,
    deliveryPause,
    stalled: stalledDeliveries,
    stalls,
    telemetry,
    clock,
    logger,
    wake,
    isCommitted: ({ message }) =>
      probeCommit({ ...state, runner: new TransactionRunner(transport, calls) }, message.id),
  });
  const invoker = createInvoker(state, context);
  const settler = createSettler(state, context, scheduler);
  const control = subscription.prefetchControl;
  const limiter =
    control &&
    new PrefetchLimiter({
      plan,
      control,
      receiver,
      scheduler,
      roomInBatches: () => loop.batches?.freeCapacity ?? Infinity,
      registry,
      connections,
      pauses,
      gate,
      clock,
      wake,
    });
  const attemptRecorder = createAttemptRecorder(state, context);
  const loop: ConsumerLoop = new ConsumerLoop({
    limiter,
    receiver,
    scheduler,
    invoke: invoker.invoke,
    batchServices: plan.batch && {
      ...state,
      limits: plan.batch,
      scheduler,
      invoker,
      settler,
      attemptRecorder,
      telemetry,
    },
    settler,
    outcomeCounter,
    attemptRecorder,
    startProducerBatchDrain: (deadlineMs) =>
      new ProducerBatchDrain({ plan, registry, receiver, scheduler, slots, pauses, clock, logger, wake }, deadlineMs),
    onFatal,
  });
  return { ...state, receiver, scheduler, invoker, settler, limiter, loop };
}

function createSharedState(
  plan: HandlerPlan,
  subscription: Subscription,
  context: RunnerContext,
  wake: () => void,
): Omit<PipelineSharedState, 'outcomeCounter' | 'slots'> {
  const { options, calls, publishers, telemetry, dependencies, fullName } = context;
  const { clock, environment, transport, duplicateWindowMs, maxLogRepeats: maxRepeats } = options;
  const logger = new HandlerLog({
    logger: options.unredactedLogger,
    handler: plan.name,
    redact: plan.redact,
    maxRepeatedLines: maxRepeats,
    clock,
  });
  const stalls = new SubscriptionStalls(plan, context.stalls, clock);
  const connections = new TopicConnections();
  const pauses = new SubscriptionPauses(plan.name, logger, {
    pause: () => subscription.pause(),
    resume: () => subscription.resume(),
    onReasonChanged: (reason, on) => stalls.onPauseChanged(reason, on, outage.downDependencies),
  });
  const names = plan.outage.map(({ dependency }) => dependency);
  const detected = plan.outage.filter(({ errors }) => errors.length > 0).map(({ dependency }) => dependency);
  const outage: OutageController = new OutageController({
    plan,
    pauses,
    dependencies,
    dependencyNames: names,
    dependenciesWithKnownErrors: detected,
    maxInFlight: plan.maxInFlight,
    clock,
    logger,
    wake,
  });
  const orderedNegativeAcks =
    plan.ordering === 'key' ? new OrderedNegativeAcks({ subscription, connections, clock }) : undefined;
  const registry = new DeliveryRegistry({
    clock,
    duplicateWindowMs,
    hasAckReceipts: sourceTransportOf(plan, transport).capabilities.has('ack-receipts'),
    isTransactional: plan.transactional !== undefined,
    trustsBrokerRedeliveryCount: plan.transactional === undefined,
    isConnected: (message) => connections.isConnected(message),
    hasReconnected: (message) => connections.hasReconnected(message),
    canResumeNackAfterReconnect: (message) =>
      plan.ordering === 'none' || orderedNegativeAcks?.repeatNackAfterReconnect(message) === true,
    redeliver: (ids) => requestRedelivery(calls, subscription, ids),
    onDelayedNackRemoved: wake,
    onRedeliveryRequestFailed: (error, { length: deliveries }) =>
      logger.warn('redelivery request failed; retrying', { handler: plan.name, deliveries, error }),
  });
  const { maxMessageBytes } = transport;
  const confirmConnections = plan.ordering === 'none' ? undefined : subscription.confirmConnections?.bind(subscription);
  const freezeGuard = confirmConnections && new FreezeGuard({ confirmConnections, clock, wake });
  const isCompacted =
    plan.spec.readCompacted === true && !plan.isBroadcast && transport.capabilities.has('cumulative-ack');
  return {
    plan,
    subscription,
    calls,
    clock,
    logger,
    stalls,
    wake,
    connections,
    registry,
    orderedNegativeAcks,
    compactedCursor: isCompacted ? new CompactedCursor(subscription) : undefined,
    takeoverGate: createTakeoverGate(plan, { subscription, registry, connections, calls, clock, logger }),
    freezeGuard,
    pauses,
    outage,
    stalledDeliveries: new StalledDeliveries({ plan, reporter: calls.stalls, clock, logger, wake }),
    gate: new DeliveryStartGate(pauses, outage, connections, freezeGuard),
    deliveryPause: plan.deliveryPause && new DeliveryPause({ policy: plan.deliveryPause, pauses, clock, wake }),
    outcomeRules: new OutcomeRules(plan, logger, clock),
    outgoingPublisher: new OutgoingMessagePublisher(plan, { publishers, fullName, clock, calls, logger }),
    deadLetters: new DeadLetterPublisher({
      plan,
      publishers,
      calls,
      fullName,
      telemetry,
      clock,
      logger,
      environment,
      maxMessageBytes,
    }),
  };
}

function createTakeoverGate(
  { name: handler, transactional, ordering, spec }: HandlerPlan,
  parts: Omit<TakeoverGateOptions, 'handler' | 'transactionTimeoutMs'>,
): TakeoverGate | undefined {
  if (transactional === undefined || ordering !== 'partition' || spec.topics.some(isScalableTopic)) return undefined;
  return new TakeoverGate({ ...parts, handler, transactionTimeoutMs: transactional.timeoutMs });
}

function createAttemptRecorder(
  { plan, calls, stalls, clock, logger, gate }: PipelineSharedState,
  { options, telemetry }: RunnerContext,
): AttemptRecorder | undefined {
  // Workers may share a store, but each counts its own attempts at a broadcast.
  const store = plan.isBroadcast ? undefined : options.attemptStore;
  return (
    store &&
    new AttemptRecorder({
      store,
      plan,
      calls,
      stalls: stalls.attemptStoreStalls,
      isolationStalls: stalls.crashIsolationStalls,
      clock,
      logger,
      telemetry,
      gate: plan.batch === undefined ? gate : { mayStart: (record) => gate.mayJoinBatch(record) },
    })
  );
}

function createInvoker(
  state: PipelineSharedState,
  { options, plugins, telemetry, publishers, transactionMonitor, isExtensionHandler }: RunnerContext,
): HandlerInvoker {
  const { plan, outgoingPublisher, registry, pauses, outage, clock, calls, logger, stalls, wake } = state;
  const { currentDelivery, environment } = options;
  const { random, host, processId } = environment;
  const { timeoutMs, ackTimeoutMs } = plan;
  const services = {
    clock,
    calls,
    storeStalls: stalls.idempotencyOrEffectStoreStalls,
    transactionMonitor,
    logger,
    processName: `${host}:${processId}`,
    random,
  };
  // The subscription pauses while abandoned runs exceed `concurrency`, so that they do not pile up.
  let abandonedCount = 0;
  const countAbandonedRuns = (change: 1 | -1): void => {
    abandonedCount += change;
    if (!pauses.set('abandoned-runs', abandonedCount > plan.concurrency)) return;
    if (pauses.has('abandoned-runs')) outage.releaseProbes();
    wake();
  };
  const trackAbandonedRun = (ended: Promise<unknown>): number => {
    countAbandonedRuns(1);
    void ended.then(() => countAbandonedRuns(-1));
    return abandonedCount;
  };
  // Both kinds of timeout report hanging runs themselves.
  const warnsOfBusySlots = !isExtensionHandler && timeoutMs === undefined && ackTimeoutMs === undefined;
  const limit = (): number => outage.concurrencyLimit / (plan.batch?.maxMessages ?? 1);
  return new HandlerInvoker({
    plan,
    outcomeRules: state.outcomeRules,
    publishers,
    plugins,
    telemetry,
    clock,
    logger,
    isCurrentDeliveryEnabled: currentDelivery,
    mayStart: (record) => state.gate.mayJoinBatch(record),
    compactedCursor: state.compactedCursor,
    timeouts:
      timeoutMs === undefined
        ? undefined
        : new RunTimeouts({ plan, publishers, timeoutMs, telemetry, clock, logger, trackAbandonedRun }),
    ackTimeouts:
      ackTimeoutMs === undefined
        ? undefined
        : new AckTimeouts({
            plan,
            timeoutMs: ackTimeoutMs,
            registry,
            clock,
            random,
            telemetry,
            logger,
            trackAbandonedRun,
          }),
    stuckSlotDetector: warnsOfBusySlots
      ? new StuckSlotDetector({ handler: plan.name, concurrencyLimit: limit, clock, logger })
      : undefined,
    idempotencyContextOf: (record) => ({
      ...services,
      redact: plan.redact,
      audience: publishers.audience,
      rejectedMessages: publishers.rejectedMessages,
      prepare: (message, index) => outgoingPublisher.encodeAsPreparedMessage(record, message, index),
      provenanceOf: (message, index) => outgoingPublisher.provenanceOf(record, message, index),
    }),
  });
}

function createSettler(state: PipelineSharedState, context: RunnerContext, { limits }: Scheduler): Settler {
  const {
    plan,
    subscription,
    registry,
    orderedNegativeAcks,
    slots,
    outgoingPublisher,
    deadLetters,
    stalledDeliveries,
  } = state;
  const { calls, clock, logger, outcomeCounter, deliveryPause } = state;
  const { plugins, telemetry, publishers } = context;
  const { transport, environment } = context.options;
  return new Settler({
    plan,
    subscription: acknowledgerOf(state),
    compactedCursor: state.compactedCursor,
    registry,
    orderedNegativeAcks,
    slots,
    outgoingPublisher: outgoingPublisher,
    deadLetters,
    calls,
    telemetry,
    clock,
    stalledOutput: stalledDeliveries,
    outcomeRules: state.outcomeRules,
    stalls: state.stalls,
    limits,
    random: environment.random,
    reporter: new SettlementReporter({ plan, plugins, telemetry, outcomeCounter, logger, clock, deliveryPause }),
    transactions:
      plan.transactional &&
      new TransactionalSettlement({
        plan,
        transactional: plan.transactional,
        connections: state.connections,
        logger,
        runner: new TransactionRunner(transport, calls),
        subscription,
        registry,
        orderedNegativeAcks,
        outgoingPublisher: outgoingPublisher,
        calls,
        telemetry,
        clock,
      }),
    retryLetters: plan.retry && new RetryLetterPublisher(plan.retry, publishers, clock, registry.retryTopicFailures),
  });
}

/** A commit acknowledges individually. The other messages must do so too, or a replay would repeat only them. */
function acknowledgerOf({
  plan,
  subscription,
  compactedCursor,
}: PipelineSharedState): Pick<Subscription, 'acknowledge'> {
  if (compactedCursor === undefined || plan.transactional === undefined) return compactedCursor ?? subscription;
  return {
    async acknowledge(ids) {
      await subscription.acknowledge(ids);
      await compactedCursor.acknowledge(ids);
    },
  };
}

async function requestRedelivery(
  calls: TimedCalls,
  subscription: Subscription,
  ids: readonly MessageId[],
): Promise<void> {
  try {
    await calls.run('asking for redelivery', () => subscription.redeliver(ids));
  } catch (error) {
    // Closing the subscription already causes redelivery.
    if (!isClosedError(error)) throw error;
  }
}
