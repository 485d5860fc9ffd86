// Turns the messages of `resolveOn` into events in the logs of their keys. Each callback name has its own subscription,
// so a worker that lacks the trigger never receives its messages.
import type { Delivery } from '../../core/handler/delivery.js';
import type { EncodedPayload } from '../../core/message/codec.js';
import type { Skip } from '../../core/outcome/outcome.js';
import { replaySuffix } from '../../handlers/base/replay-marks.js';
import { toStoredValue } from '../define/plain-value.js';
import type { DeclaredWorkflow } from '../define/runnable-workflow.js';
import type { CallbackTrigger } from '../define/triggers.js';
import { describeLimitViolation } from '../events/event-limits.js';
import {
  LATE_ANSWER_WARNING,
  MAX_BUFFERED_EVENTS,
  keyIdOf,
  type KeyEvent,
  type KeyEventAudience,
  type KeyEventValue,
} from '../storage/internal/callback-keys.js';
import { isChangedBySecondParse } from '../values/parsed-values.js';
import { shortHash } from '../values/run-values.js';
import type { IntakeDependencies } from '../intake/intake-dependencies.js';
import { isSkip, requireAddress } from './trigger-address.js';
import { messageIdentityOf } from './trigger-events.js';
import { readByVersion, type TriggerSubscription } from './trigger-versions.js';

export interface KeyedEvent {
  readonly event: KeyEvent;
  readonly keyIds: ReadonlySet<string>;
}

export interface CallbackSubscription extends TriggerSubscription<CallbackTrigger> {
  readonly subscription: string;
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
  const all = [...declared].filter((each) => each.kind === 'callback');
  return all.flatMap((first) => {
    const group = all.filter((each) => handlerOf(each) === handlerOf(first));
    if (group[0] !== first) return [];
    const byVersion = versions.map((workflow) => ({
      workflow,
      triggers: group.filter((trigger) => workflow.options.triggers?.includes(trigger)),
    }));
    return { name: handlerOf(first), subscription: subscriptionOf(first), first, group, versions: byVersion };
  });
}

/** Runs of older versions wait under the keys that their own triggers find. @throws the errors of the newest trigger */
export async function keyedEventOf(
  subscription: CallbackSubscription,
  message: Delivery,
  encoded: () => EncodedPayload,
  publishedMs: number,
): Promise<KeyedEvent | Skip> {
  const keyIds = new Set<string>();
  let skipped: Skip | undefined;
  const results = await readByVersion(subscription, message, encoded, async ({ workflow, triggers }, own) => {
    for (const trigger of triggers) {
      try {
        const key = requireAddress('key', trigger.key(own));
        if (isSkip(key)) skipped ??= key;
        else keyIds.add(keyIdOf(trigger.callback, key));
      } catch (error) {
        if (trigger === subscription.first) throw error;
      }
    }
    return triggers[0] && { version: workflow.options.version, trigger: triggers[0], own };
  });
  if (skipped !== undefined && keyIds.size === 0) return skipped;
  const newest = await answerOf(subscription.first, message);
  const olderValues: (KeyEventValue & { version: number })[] = [];
  for (const { version, trigger, own } of results.flatMap((each) => each ?? [])) {
    const answer = own === message ? newest : await answerOf(trigger, own).catch(() => newest);
    if (answer !== newest && JSON.stringify(answer) !== JSON.stringify(newest)) {
      olderValues.push({ ...answer, version });
    }
  }
  const eventId = shortHash(messageIdentityOf(message) + replaySuffix(message));
  const source = `${message.topic} ${message.originId}`;
  return {
    event: { kind: 'event', eventId, source, publishedMs, ...newest, ...(olderValues.length > 0 && { olderValues }) },
    keyIds,
  };
}

async function answerOf({ topic: { schema } }: CallbackTrigger, { payload }: Delivery): Promise<KeyEventValue> {
  const value = toStoredValue(payload, 'the answer to a callback');
  const problem = describeLimitViolation({ v: 1, id: 'key', kind: 'signal', eventId: 'answer', payload: value });
  if (problem !== undefined) throw new RangeError(problem);
  // A tombstone has not passed the schema.
  const isTransformed = schema !== undefined && value !== null && (await isChangedBySecondParse(schema, payload));
  return { value, ...(isTransformed && { isTransformed }) };
}

/** @returns why the event was rejected. @throws store errors */
export async function storeKeyedEvent(
  name: string,
  { event, keyIds }: KeyedEvent,
  audience: KeyEventAudience | undefined,
  deps: IntakeDependencies,
): Promise<Error | undefined> {
  for (const keyId of keyIds) {
    const added = await deps.records.callbackKeys.addEvent(name, keyId, { ...event, ...(audience && { audience }) });
    if (added === 'full') {
      return new Error(
        `${MAX_BUFFERED_EVENTS} events with this key are already waiting for a callback; return skip() from "key" for events that no workflow needs`,
      );
    }
    for (const id of added.notifiedIds) deps.wake({ name, id }, false);
    if (added.missedId !== undefined) {
      deps.logger.warn(LATE_ANSWER_WARNING, { workflow: name, id: added.missedId, source: event.source });
    }
  }
  return undefined;
}
