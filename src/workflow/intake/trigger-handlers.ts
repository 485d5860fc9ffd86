// Consumes the topics in a workflow's `triggers`. A message is acknowledged once its events are stored.
import { FIRST_PUBLISH_TIME_PROPERTY } from '../../core/message/origin.js';
import type { Redact } from '../../core/outcome/redaction.js';
import { describeValue, toError } from '../../core/base/errors.js';
import type { Delivery } from '../../core/handler/delivery.js';
import { defineHandler, type HandlerDefinition } from '../../core/handler/handler-definition.js';
import { dependencyDown, poison, retry, skip, success, type Outcome } from '../../core/outcome/outcome.js';
import { toStoredValue } from '../define/plain-value.js';
import { TRIGGER_TOPIC_SEARCH_ATTRIBUTE, sharesSubscription, type WorkflowTrigger } from '../define/triggers.js';
import { eventTopicName, isStringMap, type EventMessage } from '../events/event-message.js';
import { deadLetterReason, isStoreDown, storeEvent, type IntakeDependencies } from './event-intake.js';
import { permitsIdReuse } from '../events/start-requests.js';
import type { TriggerLagTracker } from './trigger-lag-tracker.js';

/** Returns one handler for each subscription in the triggers. */
export function createTriggerHandlers(
  name: string,
  triggers: readonly WorkflowTrigger[],
  deps: () => IntakeDependencies,
  redact: Redact | undefined,
  lag?: TriggerLagTracker,
): HandlerDefinition[] {
  return triggers.flatMap((trigger, i) => {
    if (triggers.findIndex((other) => sharesSubscription(trigger, other)) < i) return [];
    const group = triggers.filter((other) => sharesSubscription(trigger, other));
    const { topic, subscription = eventTopicName(name), initialPosition } = trigger;
    const signalLag = group.some(({ kind }) => kind === 'signal') ? lag : undefined;
    return defineHandler({
      name: `${subscription}:${topic.name}`,
      source: topic,
      subscription,
      initialPosition,
      type: 'key-shared',
      ordering: 'key',
      redact,
      async handle(message) {
        const outcome = await handle(name, group, message, deps());
        signalLag?.onMessageHandled(message, outcome);
        return outcome;
      },
    });
  });
}

async function handle(
  name: string,
  triggers: readonly WorkflowTrigger[],
  message: Delivery,
  deps: IntakeDependencies,
): Promise<Outcome> {
  let events: EventMessage[];
  try {
    events = triggers.flatMap((trigger) => eventOf(trigger, message) ?? []);
  } catch (error) {
    // The functions depend only on the message, so a retry would fail again.
    return poison(toError(error));
  }
  const hooks = deps.outgoing.audience?.creationHooks;
  if (hooks !== undefined) events = events.map((event) => hooks.applyToEvent(name, event, message.properties));
  if (permitsIdReuse(deps.versions(name)[0]?.options.idReuse)) events = mergeIntoSignalWithStart(events);
  if (events.length === 0) return skip('no trigger returned a workflow id');
  const stored = new Set<string>();
  try {
    for (const event of events) {
      const result = await storeEvent(name, event, deps.telemetry.contextOf(message.properties), deps);
      const reason = deadLetterReason(name, event, result);
      if (reason !== undefined) return poison(reason);
      // Beside a signal, a start is expected to find its workflow.
      if (result.kind === 'stored' && result.ignoreReason === 'exists' && events.every(isPlainStart))
        deps.logger.info('workflow not started: its id exists; use a new id, delete the workflow or set "idReuse"', {
          workflow: name,
          id: event.id,
          topic: message.topic,
        });
      stored.add(event.id);
    }
    return success();
  } catch (error) {
    if (!(await isStoreDown(error, deps))) return retry(toError(error));
    return dependencyDown(`workflow store ${deps.storeName}`, { reason: toError(error) });
  } finally {
    // A workflow that is woken between its start and its signal could end without the signal.
    for (const id of stored) deps.wake({ name, id }, false);
  }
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

function eventOf(trigger: WorkflowTrigger, message: Delivery): EventMessage | undefined {
  const id = trigger.id(message);
  if (id === undefined) return undefined;
  requireString('id', id);
  if (trigger.kind === 'signal') {
    const eventId = (trigger.eventId ?? messageIdentityOf)(message);
    requireString('eventId', eventId);
    const payload = toStoredValue((trigger.payload ?? payloadOf)(message), `signal ${JSON.stringify(trigger.signal)}`);
    return { v: 1, id, kind: 'signal', name: trigger.signal, eventId, payload };
  }
  const attributes = trigger.attributes?.(message) ?? {};
  if (!isStringMap(attributes))
    throw new TypeError('the "attributes" function of a trigger must return an object with string values');
  const input = toStoredValue((trigger.input ?? payloadOf)(message), 'the workflow input');
  return {
    v: 1,
    id,
    kind: 'start',
    eventId: messageIdentityOf(message),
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
  return `${topic}/${properties['pulsework-message-id'] ?? `${originId}/${firstPublishTime}`}`;
}

function requireString(name: string, value: unknown): void {
  if (typeof value !== 'string' || value === '')
    throw new TypeError(
      `the "${name}" function of a trigger must return a non-empty string, got ${describeValue(value)}`,
    );
}
