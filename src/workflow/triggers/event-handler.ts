// Consumes a workflow's event topic. Stores each event in the inbox and wakes the workflow; never runs steps.
import { hours, seconds } from '../../core/base/options.js';
import type { Delivery } from '../../core/handler/delivery.js';
import { defineHandler, type HandlerDefinition } from '../../core/handler/handler-definition.js';
import { defer, poison, success, type Outcome } from '../../core/outcome/outcome.js';
import { redactText, type Redact } from '../../core/outcome/redaction.js';
import { REDRIVE_COUNT_PROPERTY } from '../../core/outcome/redrive-count.js';
import type { WorkflowCodec } from '../../core/formats/workflow-codec.js';
import { hasHiddenIntegers } from '../../core/message/rounded-integers.js';
import { MAX_SHARED_STARTS } from '../../ports/workflow/shared-starts.js';
import type { StoreTraits } from '../../ports/store-traits.js';
import type { WorkflowKey } from '../../ports/workflow/workflow-store.js';
import {
  EVENT_SUBSCRIPTION,
  eventTopicWithCodec,
  eventTopic,
  eventTopicName,
  isNewerFormat,
  type EventMessage,
} from '../events/event-message.js';
import { WAKE_UP_TIME, barrierSentMs } from '../storage/events/barrier-event.js';
import { storePublishedEvent } from '../intake/call-receipts.js';
import { deadLetterReason, outcomeOfStoreError, wakesWorkflow } from '../intake/event-intake.js';
import { hasEncodedPayload, isExpiredEvent, rejectExpiredEvent, withDecodedPayload } from './expired-events.js';
import type { IntakeDependencies } from '../intake/intake-dependencies.js';
import type { IntakeResult } from '../intake/intake-result.js';
import { isLateSignal } from '../intake/late-signals.js';
import { triggerCopyOf } from './message-copies.js';
import { handleReturnedEvent } from './returned-triggers.js';
import { causeOf, messageIdentityOf } from './trigger-events.js';
import { acceptRoundedEvent } from './rounded-values.js';
import { withPayload } from './trigger-versions.js';

const NEWER_FORMAT_RETRY_MS = seconds(30);
/** Longer than a deploy. Later events of the same workflow wait behind the deferred one. */
const NEWER_FORMAT_MAX_WAIT_MS = hours(24);
/**
 * After an outage, every run waits until the topic's backlog is stored. On a store that does not group its calls, this
 * many would be no faster than the default, and would delay the other workflow types.
 */
export const CONCURRENCY_WITH_GROUPS: number = 2 * MAX_SHARED_STARTS;

export function createEventHandler(
  name: string,
  deps: () => IntakeDependencies,
  redact: Redact | undefined,
  codec: WorkflowCodec | undefined,
  storeTraits?: StoreTraits,
): HandlerDefinition {
  const decodedEvents = new WeakSet<object>();
  let barrierCount = 0;
  const definition = defineHandler({
    name: eventTopicName(name),
    source: eventTopicWithCodec(name, codec, (event) => decodedEvents.add(event)),
    subscription: EVENT_SUBSCRIPTION,
    // Preserve the order of events for each workflow id.
    type: 'key-shared',
    ordering: 'key',
    ...(storeTraits?.sharesStarts === true && { concurrency: CONCURRENCY_WITH_GROUPS }),
    redact,
    handle: (delivery) => {
      const { payload, publishTimeMs } = delivery;
      if (isNewerFormat(payload)) return deferUntilWorkerUpgrade(name, delivery, deps());
      if (!decodedEvents.has(payload)) deps().plainDataWarning?.checkTopicEvent(name, payload, publishTimeMs);
      const copy = payload.pulseworkExpiryId === undefined ? undefined : triggerCopyOf(payload);
      if (copy !== undefined) return handleReturnedEvent(name, delivery, copy, deps());
      if (isExpiredEvent(delivery)) {
        return rejectExpiredEvent(name, delivery, deps()).catch((error: unknown) => outcomeOfStoreError(error, deps()));
      }
      if (isUrgent(name, payload, deps())) barrierCount += 1;
      const options = { redact, hasCodec: codec !== undefined };
      if (hasEncodedPayload(payload)) {
        return handleConverted(name, delivery, withDecodedPayload(payload, codec), deps(), options);
      }
      const handleEvent = hasHiddenIntegers(payload) ? handleWithRoundedIntegers : handle;
      return handleEvent(name, delivery, deps(), options);
    },
  });
  // A run keeps its slot until its barrier arrives, so a worker that fell behind on barriers would run almost nothing.
  return { ...definition, readsWorkflowEvents: true, countUrgentMessages: () => barrierCount };
}

/** After an outage, a backlog of wake-ups delays the barriers. At other times, they must not slow the other handlers. */
function isUrgent(name: string, event: EventMessage, { topicCatchUp }: IntakeDependencies): boolean {
  return (
    barrierSentMs(event) !== undefined &&
    (event.pulseworkCallId !== undefined || topicCatchUp?.isRecovering(name) === true)
  );
}

function eventToStore(delivery: Delivery<EventMessage>): EventMessage {
  const { payload, properties, publishTimeMs } = delivery;
  // A start needs an id, so that its redelivery cannot begin another run.
  const event = { ...payload, eventId: payload.eventId ?? messageIdentityOf(delivery), publishedMs: publishTimeMs };
  if (event.kind === 'start' && event.pulseworkCause === undefined) {
    return { ...event, pulseworkCause: causeOf(delivery) };
  }
  // The receipt of a late signal must not stop its redrive.
  const isRedrivenSignal = event.kind === 'signal' && properties[REDRIVE_COUNT_PROPERTY] !== undefined;
  return isRedrivenSignal ? { ...event, pulseworkCallId: undefined } : event;
}

/** Like `signalWithStart`, a start that carries a signal is rejected if the workflow has ended. */
function rejectionOf(name: string, event: EventMessage, result: IntakeResult): Error | undefined {
  if (isLateSignal(event, result)) return deadLetterReason(name, event, { kind: 'stored', ignoreReason: 'ended' });
  return event.kind === 'start' || result.kind === 'invalid' ? deadLetterReason(name, event, result) : undefined;
}

function deferUntilWorkerUpgrade(
  name: string,
  { payload, publishTimeMs }: Delivery<EventMessage>,
  deps: IntakeDependencies,
): Outcome {
  const problem = 'problem' in payload ? String(payload.problem) : undefined;
  const reason = problem ?? `the event has format ${payload.v}, but this release reads format 1; upgrade Pulsework`;
  if (deps.clock.now() - publishTimeMs >= NEWER_FORMAT_MAX_WAIT_MS) return poison(reason);
  // The logger redacts only fields, and the problem is the error of a codec.
  const why = problem === undefined ? 'it has a newer format; upgrade Pulsework' : redactText(problem, deps.redact);
  deps.logger.warn(`workflow event deferred: ${why}`, {
    workflow: name,
    format: payload.v,
  });
  return defer(NEWER_FORMAT_RETRY_MS, reason);
}

interface ReportingOptions {
  readonly redact: Redact | undefined;
  readonly hasCodec: boolean;
}

async function handleWithRoundedIntegers(
  name: string,
  delivery: Delivery<EventMessage>,
  deps: IntakeDependencies,
  options: ReportingOptions,
): Promise<Outcome> {
  const event = await acceptRoundedEvent(delivery.payload, deps.versions(name));
  return handleConverted(name, delivery, event, deps, options);
}

/** @param event replaces the payload of `delivery`. An error makes the message a dead letter. */
async function handleConverted(
  name: string,
  delivery: Delivery<EventMessage>,
  event: EventMessage | Error,
  deps: IntakeDependencies,
  options: ReportingOptions,
): Promise<Outcome> {
  if (event instanceof Error) return poison(event);
  return handle(name, withPayload(delivery, event) as Delivery<EventMessage>, deps, options);
}

/** Only the sender of a barrier asks for its receipt. Waking the run on another worker would make it send one too. */
async function handleReceiptBarrier(key: WorkflowKey, callId: string, deps: IntakeDependencies): Promise<Outcome> {
  if (deps.topicCatchUp?.onBarrier(key, callId) === true) deps.wake(key, false);
  else await deps.records.receipts.add(callId);
  return success();
}

async function handle(
  name: string,
  delivery: Delivery<EventMessage>,
  deps: IntakeDependencies,
  { redact, hasCodec }: ReportingOptions,
): Promise<Outcome> {
  const { payload, properties, publishTimeMs } = delivery;
  const { id, kind, pulseworkCallId: callId } = payload;
  try {
    const sentMs = barrierSentMs(payload);
    if (sentMs !== undefined && typeof callId === 'string') {
      return await handleReceiptBarrier({ name, id }, callId, deps);
    }
    if (sentMs !== WAKE_UP_TIME) {
      // The run asks for another barrier.
      if (sentMs !== undefined && deps.isStaleBarrier?.(name, publishTimeMs) === true) return success();
      deps.topicCatchUp?.onTopicEvent(name, payload, publishTimeMs);
      const result = await storePublishedEvent(
        name,
        eventToStore(delivery),
        deps.telemetry.contextOf(properties),
        deps,
      );
      const reason = rejectionOf(name, payload, result);
      if (reason !== undefined && hasCodec && result.kind === 'invalid') {
        // A schema's message can quote the value, and the properties of a dead letter are not encoded.
        deps.logger.warn('workflow event rejected', {
          workflow: name,
          id,
          reason: redactText(reason.message, redact),
        });
        return poison('the event is invalid; the log line "workflow event rejected" has the cause');
      }
      if (reason !== undefined) return poison(reason);
      if (result.kind === 'reply') {
        if (wakesWorkflow(payload, result)) deps.wake({ name, id }, false);
        return success(eventTopic(result.parent).message(result.reply, { key: result.reply.id }));
      }
    }
  } catch (error) {
    return outcomeOfStoreError(error, deps);
  }
  deps.wake({ name, id }, kind === 'terminate');
  return success();
}
