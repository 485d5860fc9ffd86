// An explicit idempotency scope can be shared by the event types of a handler, and by several handlers. A record names its
// writer, so that one of them cannot suppress another. Only the user knows whether such a message is a duplicate, so it
// becomes a dead letter. The keys stay the same, because earlier releases must find the records too.
import { PulseworkError, describeValue } from '../../core/base/errors.js';
import type { Delivery } from '../../core/handler/delivery.js';
import { eventTypeOf } from '../../core/handler/routing.js';
import { poison, type Outcome } from '../../core/outcome/outcome.js';
import type { RecordedOutcome } from '../../core/records/recorded-outcome.js';

export interface ScopeUse {
  /** Whether the `scope` option is set. A default scope belongs to one handler and event type. */
  readonly isExplicit: boolean;
  /** The application's other handlers that have the same scope. */
  readonly otherHandlers: ReadonlySet<string>;
}

export function withWriter(
  outcome: RecordedOutcome,
  delivery: Pick<Delivery, 'handler'>,
  scope: ScopeUse,
): RecordedOutcome {
  if (!scope.isExplicit && scope.otherHandlers.size === 0) return outcome;
  const eventType = eventTypeOf(delivery);
  return { ...outcome, handler: delivery.handler, ...(eventType !== undefined && { eventType }) };
}

/**
 * The outcome of a delivery that has found the record of another handler or event type. Undefined if the record is its
 * own. That includes the record of a handler that no longer exists, because an explicit scope outlasts a rename.
 */
export function outcomeForForeignRecord(
  { handler, eventType }: RecordedOutcome,
  delivery: object,
  scope: ScopeUse,
): Outcome | undefined {
  if (handler !== undefined && scope.otherHandlers.has(handler)) {
    const remedy =
      'give each handler its own "scope", or let one handler read both topics if they carry the same events';
    return keyConflict(`handler ${JSON.stringify(handler)}`, remedy);
  }
  const ownType = eventTypeOf(delivery);
  if (eventType === undefined || ownType === undefined || eventType === ownType) return undefined;
  return keyConflict(`an event of type ${describeValue(eventType)}`, 'add the event type to "key"');
}

function keyConflict(writer: string, remedy: string): Outcome {
  const message = `the message did not run, because ${writer} has used its idempotency key in the same scope; ${remedy}`;
  return poison(new PulseworkError('IDEMPOTENCY_KEY_INVALID', message));
}
