// One delivery in a batch, and the services that the parts of a batch share.
import type { BatchLimits } from '../../core/handler/batch-handler.js';
import type { Skip, Success } from '../../core/outcome/outcome.js';
import type { Clock } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';
import type { OutcomeCounter } from '../hooks/outcome-counter.js';
import type { TelemetryHost } from '../hooks/telemetry-host.js';
import type { AttemptRecorder, AttemptStartDecision } from '../invoke/attempt-recorder.js';
import type { HandlerInvoker } from '../invoke/handler-invoker.js';
import type { CallRequest } from '../invoke/handler-run.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import type { DeliveryStartGate } from '../schedule/delivery-start-gate.js';
import type { Scheduler } from '../schedule/scheduler.js';
import type { OutgoingMessagePublisher } from '../settle/outgoing-message-publisher.js';
import type { Settler } from '../settle/settler.js';
import type { ConcurrencySlots } from '../state/concurrency-slots.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import type { Disposition, RunResult } from '../state/disposition.js';
import type { TopicConnections } from '../state/topic-connections.js';

export interface BatchMember {
  readonly record: DeliveryRecord;
  /** Its position in the batch. */
  readonly index: number;
  /** Members with the same queue must stay in order. Undefined if its order does not matter. */
  readonly queue: string | undefined;
  /** The connection that had delivered it when the batch was taken. */
  readonly connection: number;
  /**
   * - `idle`: no run has begun, or its batch was split.
   * - `preparing`: in the stores, the decoder or the plugins, on its way to the handler.
   * - `ready`: waiting for the call.
   * - `called`: in the call, or on its way back through the plugins.
   * - `ended`: `result` is final.
   * - `settling`: it takes no further part in calls.
   */
  state: 'idle' | 'preparing' | 'ready' | 'called' | 'ended' | 'settling';
  attempt: AttemptStartDecision | undefined;
  request: CallRequest | undefined;
  /** Resolves when its latest run has a result. */
  running: Promise<void>;
  /** Resolves when its deferred idempotency record is stored or given up. */
  recording: Promise<void> | undefined;
  result: RunResult;
  /** Whether the handler returned outgoing messages for it. A plugin or a timeout can still replace that outcome. */
  hasReturnedOutput: boolean;
}

export interface BatchServices {
  readonly plan: HandlerPlan;
  readonly limits: BatchLimits;
  readonly scheduler: Scheduler;
  readonly invoker: HandlerInvoker;
  readonly settler: Settler;
  readonly attemptRecorder: AttemptRecorder | undefined;
  readonly outgoingPublisher: OutgoingMessagePublisher;
  readonly outcomeCounter: OutcomeCounter;
  readonly gate: DeliveryStartGate;
  readonly connections: TopicConnections;
  readonly slots: ConcurrencySlots;
  readonly telemetry: TelemetryHost;
  readonly clock: Clock;
  readonly logger: Logger;
  /** See `ConsumerLoop`. */
  readonly loop: {
    wake(): void;
    inOwnContext(run: () => void): void;
    inFreshContext<T>(run: () => T): T;
    inOneStep(change: () => void): void;
    onHandlerFinished(record: DeliveryRecord, result: RunResult): RunResult;
    complete(record: DeliveryRecord, disposition: Disposition): void;
  };
}

/** Whether the delivery is acknowledged once the output of its call is stored. */
export function isHandled(result: RunResult): result is Success | Skip {
  return typeof result !== 'string' && (result.kind === 'success' || result.kind === 'skip');
}

export function hasOutput(result: RunResult): boolean {
  return (
    typeof result !== 'string' &&
    result.kind === 'success' &&
    Array.isArray(result.messages) &&
    result.messages.length > 0
  );
}

/** The broker sends the rest of the topic again after a disconnect, so a copy that has arrived since does not count. */
export function hasLostConnection({ record, connection }: BatchMember, connections: TopicConnections): boolean {
  return record.message.connection !== connection || !connections.isConnected(record.message);
}

/** Ends the run of a member without an outcome. Its plugins see `next` reject. */
export function putOff(member: BatchMember): void {
  const { request, state } = member;
  if (request === undefined || (state !== 'ready' && state !== 'called')) return;
  member.state = 'called';
  request.reject(request.run.interruption ?? request.run.postpone());
}
