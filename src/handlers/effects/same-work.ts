// A record suppresses only the same work. It names its writer, so that a message whose key was used for other work is
// recognised. Only the user knows whether such a message is a duplicate, so it becomes a dead letter. The keys stay the
// same, because earlier releases must find the records too.
import { PulseworkError, describeValue } from '../../core/base/errors.js';
import type { Delivery } from '../../core/handler/delivery.js';
import { eventTypeOf } from '../../core/handler/routing.js';
import { CAUSATION_ID_PROPERTY, MESSAGE_ID_PROPERTY } from '../../core/message/id-properties.js';
import { poison, type Outcome } from '../../core/outcome/outcome.js';
import type { RecordedOutcome } from '../../core/formats/recorded-outcome.js';
import { sha256 } from '../../system/sha256.js';

/** What a record says about the run that wrote it. */
export type WorkIdentity = Pick<RecordedOutcome, 'handler' | 'subscription' | 'eventType' | 'payloadHash'>;

const MISSING_VALUE = /(?<![A-Za-z\d])(?:undefined|null|NaN)(?![A-Za-z\d])|\[object Object\]/;
const EMPTY_PART = /^[/:|#,;._ -]|[/:|#,;._ -]$|([/:|#,;._ -])\1/;
/** Their separators belong to a value: a URL's scheme, and a random id of mixed case such as nanoid's. */
const WHOLE_VALUE = /:\/\/|(?<![\w-])(?=[\w-]*[a-z])(?=[\w-]*[A-Z])[\w-]{20,}/g;

/** Whether the key looks as if it was built from a field that the payload lacks. */
export function hasMissingPart(key: string): boolean {
  return MISSING_VALUE.test(key) || (EMPTY_PART.test(key) && EMPTY_PART.test(key.replaceAll(WHOLE_VALUE, 'x')));
}

/**
 * Only a key with a missing part gets a hash, because a producer may put a new time into a message that it sends again.
 * @param key undefined if it does not come from the payload
 */
export function workIdentityOf(delivery: Delivery, key: string | undefined, payload: Uint8Array | null): WorkIdentity {
  const { handler, subscription } = delivery;
  const eventType = eventTypeOf(delivery);
  return {
    handler,
    subscription,
    ...(eventType !== undefined && { eventType }),
    ...(key !== undefined && hasMissingPart(key) && { payloadHash: sha256([payload ?? '']) }),
  };
}

/**
 * The outcome of a delivery that has found the record of other work. Undefined if the delivery is a duplicate.
 * @param otherHandlers the application's other handlers that have the same scope
 */
export function outcomeForOtherWork(
  recorded: RecordedOutcome,
  own: WorkIdentity,
  { properties }: Pick<Delivery, 'properties'>,
  otherHandlers: ReadonlySet<string>,
): Outcome | undefined {
  const { handler, subscription, eventType } = recorded;
  if (handler !== undefined && otherHandlers.has(handler)) {
    const remedy =
      'give each handler its own "scope", or let one handler read both topics if they carry the same events';
    return keyConflict(`handler ${JSON.stringify(handler)}`, remedy);
  }
  // A scope outlasts a new name for the handler or for its subscription.
  if (differs(handler, own.handler) && differs(subscription, own.subscription)) {
    const writer = `handler ${JSON.stringify(handler)} of subscription ${JSON.stringify(subscription)}`;
    return keyConflict(writer, 'give each service its own "scope"');
  }
  if (differs(eventType, own.eventType)) {
    return keyConflict(`an event of type ${describeValue(eventType)}`, 'add the event type to "key"');
  }
  if ([MESSAGE_ID_PROPERTY, CAUSATION_ID_PROPERTY].some((name) => isOutputId(properties[name], recorded))) {
    const remedy = 'return defer() to run a message again later, or give the new message another key';
    return keyConflict("it comes from the handler's own output, and the run that sent it", remedy);
  }
  if (differs(recorded.payloadHash, own.payloadHash)) {
    const remedy = 'a part of that key is empty, null or undefined, so correct "key" or the producer';
    return keyConflict('a message with another payload', remedy);
  }
  return undefined;
}

/** Older records lack some facts, and an unknown fact proves no difference. */
function differs<T>(recorded: T | undefined, own: T | undefined): boolean {
  return recorded !== undefined && own !== undefined && recorded !== own;
}

function isOutputId(id: string | undefined, recorded: RecordedOutcome): boolean {
  if (id === undefined) return false;
  if (recorded.outputIdPrefix !== undefined) return id.startsWith(recorded.outputIdPrefix);
  // A newer format may have no such list.
  const { messages = [] } = recorded as Partial<Extract<RecordedOutcome, { kind: 'success' }>>;
  return messages.some(({ properties }) => properties[MESSAGE_ID_PROPERTY] === id);
}

function keyConflict(writer: string, remedy: string): Outcome {
  const message = `the message did not run, because ${writer} has used its idempotency key in the same scope; ${remedy}`;
  return poison(new PulseworkError('IDEMPOTENCY_KEY_INVALID', message));
}
