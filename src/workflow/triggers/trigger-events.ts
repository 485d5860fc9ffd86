// Turns a message into the events that triggers describe, and stores them.
import { describeValue } from '../../core/base/errors.js';
import type { Delivery } from '../../core/handler/delivery.js';
import { MESSAGE_ID_PROPERTY } from '../../core/message/id-properties.js';
import { FIRST_PUBLISH_TIME_PROPERTY } from '../../core/message/origin.js';
import type { Skip } from '../../core/outcome/outcome.js';
import { REDRIVE_COUNT_PROPERTY } from '../../core/outcome/redrive-count.js';
import { replaySuffix, reportSuppressed } from '../../handlers/base/replay-marks.js';
import type { DeclaredWorkflow } from '../define/runnable-workflow.js';
import { TRIGGER_TOPIC_SEARCH_ATTRIBUTE, type TriggerById } from '../define/triggers.js';
import { isStringMap, type EventMessage } from '../events/event-message.js';
import { storeEvent, deadLetterReason } from '../intake/event-intake.js';
import { anyVersionPermitsIdReuse } from '../intake/id-reuse/id-reuse.js';
import { findPurgedStartProblem, findUnservedStartProblem } from './ignored-starts.js';
import type { IntakeDependencies } from '../intake/intake-dependencies.js';
import type { IntakeResult } from '../intake/intake-result.js';
import { judgeLateCancellation, rejectOutdatedCancellation } from './late-cancellations.js';
import { toStoredTriggerValue } from './rounded-values.js';
import { isSkip, requireAddress } from './trigger-address.js';

/** Takes the events that their trigger answers if they come too late. */
export interface LateEventCollector {
  /** Adds the copy of the message that a signal needs if its run does not read it. */
  withCopy(event: EventMessage): EventMessage;
  /** Call with the result of storing each event. @returns whether it is late, and needs no dead letter */
  collect(event: EventMessage, result: IntakeResult): Promise<boolean>;
}

/** Stores the events of one message. @returns why one of them was rejected. @throws store errors */
export async function storeTriggerEvents(
  name: string,
  given: readonly EventMessage[],
  message: Delivery,
  late: LateEventCollector,
  deps: IntakeDependencies,
): Promise<Error | undefined> {
  const events = anyVersionPermitsIdReuse(deps.versions(name)) ? mergeIntoSignalWithStart(given) : given;
  const stored = new Set<string>();
  const results: [EventMessage, IntakeResult][] = [];
  try {
    for (const event of events) {
      const key = { name, id: event.id };
      const purged = event.kind === 'start' ? await findPurgedStartProblem(key, event, message, deps) : undefined;
      if (purged !== undefined) return purged;
      const store = (): Promise<IntakeResult> => storeTriggerEvent(name, late.withCopy(event), message, deps);
      // An early lease wakes the workflow too, so only its last event may take one.
      const isLast = event === events.findLast(({ id }) => id === event.id);
      const result = await (isLast ? store() : (deps.withoutLeaseOffers?.(key, store) ?? store()));
      if (await late.collect(event, result)) continue;
      const reason =
        deadLetterReason(name, event, result) ?? (await findUnservedStartProblem(key, events, result, deps));
      if (reason !== undefined) return reason;
      // Beside a signal, a start is expected to find its workflow.
      if (result.kind === 'stored' && result.ignoreReason === 'exists' && events.every(isPlainStart)) {
        deps.logger.info('workflow not started: its id exists; use a new id, delete the workflow or set "idReuse"', {
          workflow: name,
          id: event.id,
          topic: message.topic,
        });
      }
      stored.add(event.id);
      results.push([event, result]);
    }
    reportIfSuppressed(message, results);
    return undefined;
  } finally {
    // A workflow that is woken between its start and its signal could end without the signal.
    for (const id of stored) deps.wake({ name, id }, false);
  }
}

async function storeTriggerEvent(
  name: string,
  event: EventMessage,
  { properties, publishTimeMs }: Delivery,
  deps: IntakeDependencies,
): Promise<IntakeResult> {
  const key = { name, id: event.id };
  const rejection = event.kind === 'cancel' ? await rejectOutdatedCancellation(key, publishTimeMs, deps) : undefined;
  if (rejection !== undefined) return rejection;
  const result = await storeEvent(name, event, deps.telemetry.contextOf(properties), deps);
  const isLateCancellation = event.kind === 'cancel' && result.kind === 'stored' && result.ignoreReason === 'ended';
  return isLateCancellation ? judgeLateCancellation(key, deps) : result;
}

/** Tells an operator's replay that the message has had no effect, or has not started a run that it should have. */
function reportIfSuppressed(message: Delivery, results: readonly [EventMessage, IntakeResult][]): void {
  const stored = results.flatMap(([event, result]) => (result.kind === 'stored' ? { event, ...result } : []));
  const signalled = stored.flatMap(({ event }) => (isPlainStart(event) ? [] : event.id));
  const hasNoEffect = ({ event, ignoreReason, isRepeat }: (typeof stored)[number]): boolean =>
    isRepeat === true || (isPlainStart(event) && ignoreReason !== undefined);
  if (stored.some(({ event, ignoreReason }) => ignoreReason === 'unfinished' && !signalled.includes(event.id))) {
    reportSuppressed(message, 'unfinished-run');
  } else if (stored.length > 0 && stored.every(hasNoEffect)) reportSuppressed(message);
}

/** @throws the errors of plugins */
export function applyCreationHooks(
  name: string,
  events: readonly EventMessage[],
  { properties }: Delivery,
  { outgoing }: IntakeDependencies,
): readonly EventMessage[] {
  return events.map((event) => outgoing.audience?.creationHooks?.applyToEvent(name, event, properties) ?? event);
}

function isPlainStart(event: EventMessage): boolean {
  return event.kind === 'start' && event.signal === undefined;
}

/** A run could end between a start and its signal. As one event, the signal then begins the next run. */
function mergeIntoSignalWithStart(events: readonly EventMessage[]): EventMessage[] {
  return events.flatMap((event): EventMessage[] => {
    const siblings = events.filter(({ id }) => id === event.id);
    if (event.kind === 'start') return siblings.some(({ kind }) => kind === 'signal') ? [] : [event];
    const start = siblings.find((sibling) => sibling.kind === 'start');
    if (start === undefined || event.kind !== 'signal') return [event];
    const { eventId, name = '', payload } = event;
    return [{ ...start, signal: { eventId, name, payload } }];
  });
}

/** @throws the errors of the trigger's functions, and that of a rounded integer which the workflow would receive */
export async function eventOf(
  trigger: TriggerById,
  message: Delivery,
  { options }: DeclaredWorkflow,
): Promise<EventMessage | Skip> {
  const id = requireAddress('id', trigger.id(message));
  if (isSkip(id)) return id;
  if (trigger.kind === 'cancel') {
    return { v: 1, id, kind: 'cancel', eventId: messageIdentityOf(message) + replaySuffix(message) };
  }
  if (trigger.kind === 'signal') {
    const eventId = (trigger.eventId ?? messageIdentityOf)(message);
    requireString('eventId', eventId);
    const given = (trigger.payload ?? payloadOf)(message);
    const payload = await toStoredTriggerValue(
      given,
      options.signals?.[trigger.signal],
      `signal ${JSON.stringify(trigger.signal)}`,
    );
    return { v: 1, id, kind: 'signal', name: trigger.signal, eventId: eventId + replaySuffix(message), payload };
  }
  const attributes = trigger.attributes?.(message) ?? {};
  if (!isStringMap(attributes)) {
    throw new TypeError('the "attributes" function of a trigger must return an object with string values');
  }
  const input = await toStoredTriggerValue((trigger.input ?? payloadOf)(message), options.input, 'the workflow input');
  return {
    v: 1,
    id,
    kind: 'start',
    eventId: messageIdentityOf(message) + replaySuffix(message),
    ...(replaySuffix(message) !== '' && { pulseworkReplay: replaySuffix(message) }),
    pulseworkCause: causeOf(message),
    input,
    attributes: { ...attributes, [TRIGGER_TOPIC_SEARCH_ATTRIBUTE]: message.topic },
  };
}

function payloadOf({ payload }: Delivery): unknown {
  return payload;
}

/** Includes the publish time, because a recreated topic can reuse message ids. */
export function messageIdentityOf({ topic, properties, originId, publishTimeMs }: Delivery): string {
  const firstPublishTime = properties[FIRST_PUBLISH_TIME_PROPERTY] ?? publishTimeMs;
  return `${topic}/${properties[MESSAGE_ID_PROPERTY] ?? `${originId}/${firstPublishTime}`}`;
}

/** An operator who sends a message again asks for new work, which needs new idempotency keys. */
export function causeOf(message: Delivery): string | undefined {
  const { properties, publishTimeMs } = message;
  if (properties[REDRIVE_COUNT_PROPERTY] !== undefined || replaySuffix(message) !== '') return undefined;
  return `${messageIdentityOf(message)}/${properties[FIRST_PUBLISH_TIME_PROPERTY] ?? publishTimeMs}`;
}

function requireString(name: string, value: unknown): void {
  if (typeof value !== 'string' || value === '') {
    throw new TypeError(
      `the "${name}" function of a trigger must return a non-empty string, got ${describeValue(value)}`,
    );
  }
}
