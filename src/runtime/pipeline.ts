// Builds the delivery pipeline of one handler: first the state that the stages share, then the stages. A feature that
// the handler does not use is not constructed.
// The stages read their options for every message, so spreads come last in them. V8 gives `{ ...a, b }` a new hidden
// class each time, and a worker with several handlers would then lose its optimised property reads.
import { isClosed } from '../core/base/errors.js';
import type { MessageId } from '../core/message/message-id.js';
import type { Clock } from '../ports/clock.js';
import type { Subscription } from '../ports/transport.js';
import type { StallRegistry } from '../system/stall-registry.js';
import type { PortCalls } from './base/port-calls.js';
import { BatchDrain } from './batch-drain.js';
import { ConsumerLoop } from './consumer-loop.js';
import { HandlerLog } from './hooks/handler-log.js';
import type { PluginHost } from './hooks/plugin-host.js';
import { RunMeter } from './hooks/run-meter.js';
import type { TelemetryHost } from './hooks/telemetry-host.js';
import { AckTimeouts } from './invoke/ack-timeouts.js';
import { AttemptRecorder } from './invoke/attempt-recorder.js';
import { BusySlots } from './invoke/busy-slots.js';
import { HandlerInvoker } from './invoke/handler-invoker.js';
import { RunTimeouts } from './invoke/run-timeouts.js';
import type { HandlerPlan } from './plan/handler-plan.js';
import type { ResolvedRuntimeOptions } from './plan/runtime-options.js';
import type { Publishers } from './publish/publishers.js';
import { Receiver } from './receive/receiver.js';
import { DeliveryPause } from './schedule/delivery-pause.js';
import type { Dependencies } from './schedule/dependencies.js';
import type { HoldingLimits } from './schedule/holding-limits.js';
import { Outage } from './schedule/outage.js';
import { Pauses } from './schedule/pauses.js';
import { Scheduler } from './schedule/scheduler.js';
import { StalledDeliveries } from './schedule/stalled-deliveries.js';
import { StartGate } from './schedule/start-gate.js';
import { DeadLetterPublisher } from './settle/dead-letter-publisher.js';
import { FollowUps } from './settle/follow-ups.js';
import { RetryLetterPublisher } from './settle/retry-letter-publisher.js';
import { SettlementReporter } from './settle/settlement-reporter.js';
import { Settler } from './settle/settler.js';
import { TransactionalSettlement } from './settle/transactional-settlement.js';
import { DeliveryRegistry } from './state/delivery-registry.js';
import { OrderedNegativeAcks } from './state/ordered-negative-acks.js';
import { Slots } from './state/slots.js';
import { TopicConnections } from './state/topic-connections.js';
import { SubscriptionStalls } from './subscription-stalls.js';
import { withWriterSchemas } from './receive/schema-source.js';

/** The services that all subscriptions of a runtime share. */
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
  /** Whether the handler belongs to an extension, so that users cannot set its options. */
  readonly isInternal: boolean;
}

interface Services extends Omit<RunnerContext, 'stalls'> {
  readonly plan: HandlerPlan;
  readonly subscription: Subscription;
  readonly clock: Clock;
  readonly random: () => number;
  readonly logger: HandlerLog;
  readonly stalls: SubscriptionStalls;
  readonly meter: RunMeter;
  readonly wake: () => void;
}

interface Shared extends Services {
  readonly connections: TopicConnections;
  readonly registry: DeliveryRegistry;
  readonly orderedNegativeAcks: OrderedNegativeAcks | undefined;
  readonly slots: Slots;
  readonly pauses: Pauses;
  readonly outage: Outage;
  readonly stalled: StalledDeliveries;
  readonly gate: StartGate;
  readonly deliveryPause: DeliveryPause | undefined;
  readonly followUps: FollowUps;
  readonly deadLetters: DeadLetterPublisher;
}

export interface Pipeline extends Shared {
  readonly receiver: Receiver;
  readonly scheduler: Scheduler;
  readonly invoker: HandlerInvoker;
  readonly settler: Settler;
  readonly loop: ConsumerLoop;
}

export function createPipeline(plan: HandlerPlan, subscription: Subscription, context: RunnerContext): Pipeline {
  const { clock, logger, maxLogRepeats: maxRepeats, attemptStore: store, environment } = context.options;
  const { stalls, ...runtime } = context;
  const shared = createShared({
    plan,
    subscription,
    clock,
    random: environment.random,
    logger: new HandlerLog({ logger, handler: plan.name, redact: plan.redact, maxRepeats, clock }),
    stalls: new SubscriptionStalls(plan, stalls, clock),
    meter: new RunMeter(),
    wake: () => loop.wake(),
    ...runtime,
  });
  const source = withWriterSchemas(subscription, plan, context.publishers.registry);
  const receiver = new Receiver({ source, ...shared });
  const scheduler = new Scheduler(shared);
  const invoker = createInvoker(shared);
  const settler = createSettler(shared, scheduler.limits);
  const loop: ConsumerLoop = new ConsumerLoop({
    receiver,
    scheduler,
    invoke: invoker.invoke,
    settler,
    meter: shared.meter,
    attempts: store && new AttemptRecorder({ ...shared, store, stalls: shared.stalls.attemptStore }),
    drainBatches: (deadlineMs) => new BatchDrain({ ...shared, receiver, scheduler }, deadlineMs),
    onFatal: context.onFatal,
  });
  return { ...shared, receiver, scheduler, invoker, settler, loop };
}

function createShared(services: Services): Shared {
  const { plan, subscription, stalls, dependencies, clock, logger, wake } = services;
  const { environment, transport, duplicateWindowMs } = services.options;
  const connections = new TopicConnections();
  const pauses = new Pauses(plan.name, logger, {
    pause: () => subscription.pause(),
    resume: () => subscription.resume(),
    changed: (reason, on) => stalls.pauseChanged(reason, on, outage.down),
  });
  const names = plan.outage.map(({ dependency }) => dependency);
  const detected = plan.outage.filter(({ errors }) => errors.length > 0).map(({ dependency }) => dependency);
  const outage: Outage = new Outage({ pauses, dependencies, names, detected, maxInFlight: plan.maxInFlight, wake });
  const orderedNegativeAcks =
    plan.ordering === 'key' ? new OrderedNegativeAcks({ subscription, connections, clock }) : undefined;
  const registry = new DeliveryRegistry({
    clock,
    duplicateWindowMs,
    confirmsAcks: transport.capabilities.has('ack-receipts'),
    isTransactional: plan.transactional !== undefined,
    brokerCounts: plan.transactional === undefined,
    isConnected: (message) => connections.has(message),
    hasReconnected: (message) => connections.hasReconnected(message),
    holdsAgain: (message) => plan.ordering === 'none' || orderedNegativeAcks?.failedBefore(message) === true,
    redeliver: (ids) => requestRedelivery(services, ids),
    onReleased: wake,
    onRequestFailed: (error, { length: deliveries }) =>
      logger.warn('redelivery request failed; retrying', { handler: plan.name, deliveries, error }),
  });
  return {
    connections,
    registry,
    orderedNegativeAcks,
    pauses,
    outage,
    stalled: new StalledDeliveries({ plan, reporter: services.calls.stalls, clock, wake }),
    slots: new Slots(plan, wake),
    gate: new StartGate(pauses, outage, connections),
    deliveryPause: plan.deliveryPause && new DeliveryPause({ policy: plan.deliveryPause, pauses, clock, wake }),
    followUps: new FollowUps(plan, services),
    deadLetters: new DeadLetterPublisher({ ...services, environment, maxMessageBytes: transport.maxMessageBytes }),
    ...services,
  };
}

function createInvoker(shared: Shared): HandlerInvoker {
  const { plan, followUps, clock, calls, logger, random, stalls } = shared;
  const { currentDelivery, environment } = shared.options;
  const processName = `${environment.host}:${environment.processId}`;
  const services = { clock, calls, storeStalls: stalls.handlerStore, logger, processName, random };
  return new HandlerInvoker({
    ...shared,
    currentDelivery,
    timeouts: plan.timeoutMs === undefined ? undefined : createTimeouts(shared, plan.timeoutMs),
    ackTimeouts:
      plan.ackTimeoutMs === undefined ? undefined : new AckTimeouts({ ...shared, timeoutMs: plan.ackTimeoutMs }),
    busySlots: createBusySlots(shared),
    idempotency: (record) => ({
      ...services,
      prepare: (message, index) => followUps.prepare(record, message, index),
      provenanceOf: (message, index) => followUps.provenanceOf(record, message, index),
    }),
  });
}

/** Both kinds of timeout report hanging runs themselves. */
function createBusySlots({ plan, outage, isInternal, clock, logger }: Shared): BusySlots | undefined {
  if (isInternal || plan.timeoutMs !== undefined || plan.ackTimeoutMs !== undefined) return undefined;
  const messagesPerSlot = plan.batch?.maxMessages ?? 1;
  return new BusySlots({ handler: plan.name, limit: () => outage.maxInFlight / messagesPerSlot, clock, logger });
}

/** The subscription pauses while abandoned runs exceed `concurrency`, so that they do not pile up. */
function createTimeouts(shared: Shared, timeoutMs: number): RunTimeouts {
  const { plan, pauses, outage, wake } = shared;
  const onAbandoned = (count: number): void => {
    if (!pauses.set('abandoned-runs', count > plan.concurrency)) return;
    if (pauses.has('abandoned-runs')) outage.handOver();
    wake();
  };
  return new RunTimeouts({ ...shared, timeoutMs, onAbandoned });
}

function createSettler(shared: Shared, limits: HoldingLimits): Settler {
  const { plan, publishers, clock, options } = shared;
  return new Settler({
    limits,
    reporter: new SettlementReporter(shared),
    transactions: plan.transactional && new TransactionalSettlement({ ...shared, transport: options.transport }),
    retryLetters: plan.retry && new RetryLetterPublisher(plan.retry, publishers, clock),
    ...shared,
  });
}

async function requestRedelivery({ calls, subscription }: Services, ids: readonly MessageId[]): Promise<void> {
  try {
    await calls.run('asking for redelivery', () => subscription.redeliver(ids));
  } catch (error) {
    // Closing the subscription already causes redelivery.
    if (!isClosed(error)) throw error;
  }
}
