// Consumes the topics of `resolveOn`. Each callback name has its own subscription, so a worker that lacks the trigger
// never receives its messages. A message is acknowledged once it is in the log of its key.
import { toError } from '../../core/base/errors.js';
import type { Delivery } from '../../core/handler/delivery.js';
import { defineHandler, type HandlerDefinition } from '../../core/handler/handler-definition.js';
import { poison, skip, success, type Outcome } from '../../core/outcome/outcome.js';
import type { Redact } from '../../core/outcome/redaction.js';
import { replaySuffix } from '../../runtime/base/replay-marks.js';
import { toStoredValue } from '../define/plain-value.js';
import type { DeclaredWorkflow } from '../define/runnable-workflow.js';
import { asCallbackTrigger, type CallbackTrigger } from '../define/triggers.js';
import { describeLimitViolation } from '../events/event-limits.js';
import { MAX_BUFFERED_EVENTS, keyIdOf, type KeyEvent } from '../records/callback-keys.js';
import { isChangedBySecondParse } from '../values/parsed-values.js';
import { shortHash } from '../values/run-values.js';
import { outcomeOfStoreError } from './event-intake.js';
import type { IntakeDependencies } from './intake-dependencies.js';
import { messageIdentityOf, requireString } from './trigger-events.js';
import type { TriggerLagTracker } from './trigger-lag-tracker.js';

interface KeyedEvent {
  readonly event: KeyEvent;
  readonly keyIds: ReadonlySet<string>;
}

interface CallbackSubscription {
  /** The name of the handler. */
  readonly name: string;
  readonly subscription: string;
  /** Supplies the topic, its schema and the subscription's settings. */
  readonly first: CallbackTrigger;
  readonly group: readonly CallbackTrigger[];
}

/** @param versions newest first */
export function callbackSubscriptionsOf(
  name: string,
  versions: readonly DeclaredWorkflow[],
): readonly CallbackSubscription[] {
  const subscriptionOf = ({ subscription, callback }: CallbackTrigger): string =>
    subscription ?? `pulsework-callback-${name}-${callback.replaceAll(/[^\w.-]/g, '_')}`;
  const handlerOf = (trigger: CallbackTrigger): string => `${subscriptionOf(trigger)}:${trigger.topic.name}`;
  const declared = new Set(versions.flatMap(({ options }) => options.triggers ?? []));
  const all = [...declared].flatMap((each) => asCallbackTrigger(each) ?? []);
  return all.flatMap((first) => {
    const group = all.filter((each) => handlerOf(each) === handlerOf(first));
    return group[0] === first ? { name: handlerOf(first), subscription: subscriptionOf(first), first, group } : [];
  });
}

/** @param versions newest first */
export function createCallbackHandlers(
  name: string,
  versions: readonly DeclaredWorkflow[],
  deps: () => IntakeDependencies,
  redact: Redact | undefined,
  lag: TriggerLagTracker | undefined,
): HandlerDefinition[] {
  return callbackSubscriptionsOf(name, versions).map(({ name: handler, subscription, first, group }) => {
    lag?.handlers.add(handler);
    return defineHandler({
      name: handler,
      source: first.topic,
      subscription,
      initialPosition: first.initialPosition,
      type: 'key-shared',
      ordering: 'key',
      redact,
      async handle(message) {
        const outcome = await handle(name, group, message, deps());
        lag?.onMessageHandled(message, outcome, []);
        return outcome;
      },
    });
  });
}

async function handle(
  name: string,
  triggers: readonly CallbackTrigger[],
  message: Delivery,
  deps: IntakeDependencies,
): Promise<Outcome> {
  let keyed: KeyedEvent | undefined;
  try {
    keyed = await keyedEventOf(triggers, message);
  } catch (error) {
    // The functions depend only on the message, so a retry would fail again.
    return poison(toError(error));
  }
  if (keyed === undefined) return skip('no trigger returned a key');
  const { event, keyIds } = keyed;
  try {
    for (const keyId of keyIds) {
      const ids = await deps.records.callbackKeys.addEvent(name, keyId, event);
      if (ids === 'full')
        return poison(
          `${MAX_BUFFERED_EVENTS} events with this key are already waiting for a callback; return undefined from "key" for events that no workflow needs`,
        );
      for (const id of ids) deps.wake({ name, id }, false);
    }
    return success();
  } catch (error) {
    return outcomeOfStoreError(error, deps);
  }
}

/** Runs of older versions wait under the keys that their own triggers find. @throws the errors of the first trigger */
async function keyedEventOf(triggers: readonly CallbackTrigger[], message: Delivery): Promise<KeyedEvent | undefined> {
  const keyIds = new Set<string>();
  for (const trigger of triggers)
    try {
      const key = trigger.key(message);
      if (key === undefined) continue;
      requireString('key', key);
      keyIds.add(keyIdOf(trigger.callback, key));
    } catch (error) {
      if (trigger === triggers[0]) throw error;
    }
  if (keyIds.size === 0) return undefined;
  const eventId = shortHash(messageIdentityOf(message) + replaySuffix(message));
  const value = toStoredValue(message.payload, 'the answer to a callback');
  const problem = describeLimitViolation({ v: 1, id: eventId, kind: 'signal', eventId, payload: value });
  if (problem !== undefined) throw new RangeError(problem);
  const schema = triggers[0]?.topic.schema;
  // A tombstone has not passed the schema.
  const isTransformed =
    schema !== undefined && value !== null && (await isChangedBySecondParse(schema, message.payload));
  return { event: { kind: 'event', eventId, value, ...(isTransformed && { isTransformed }) }, keyIds };
}
