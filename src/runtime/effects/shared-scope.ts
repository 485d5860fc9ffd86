// An explicit idempotency scope is shared by all event types of a handler. A record names its type, so that the worker can
// report a key that makes one type suppress another.
import type { Delivery } from '../../core/handler/delivery.js';
import { eventTypeOf } from '../../core/handler/routing.js';
import type { RecordedOutcome } from '../../core/records/recorded-outcome.js';
import type { Logger } from '../../ports/logger.js';

export function withEventType(outcome: RecordedOutcome, delivery: object, scope: string | undefined): RecordedOutcome {
  const eventType = scope === undefined ? undefined : eventTypeOf(delivery);
  return eventType === undefined ? outcome : { ...outcome, eventType };
}

/** Call when `recorded` replaces the run of `delivery`. */
export function warnOfOtherEventType(recorded: RecordedOutcome, delivery: Delivery, logger: Logger): void {
  const eventType = eventTypeOf(delivery);
  const recordedEventType = recorded.eventType;
  if (eventType === undefined || recordedEventType === undefined || eventType === recordedEventType) return;
  const { handler, topic, originId: messageId } = delivery;
  logger.warn(
    'a message did not run, because an event of another type has the same idempotency key; an explicit "scope" is shared by all types, so add the type to "key"',
    { handler, topic, messageId, eventType, recordedEventType },
  );
}
