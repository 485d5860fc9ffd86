// An early signal or cancellation whose workflow did not start in time returns to the event topic, marked as expired.
// So does a signal that a completed or timed-out run has not read. The topic's handler turns it into a dead letter, and a redrive
// of that letter sends the event again. An event with the copy of a trigger's message goes to `onLate` instead.
import type { Delivery } from '../../core/handler/delivery.js';
import { poison, success, type Outcome } from '../../core/outcome/outcome.js';
import { REDRIVE_COUNT_PROPERTY } from '../../core/outcome/redrive-count.js';
import { describeReservedSignalName } from '../../core/formats/engine-signals.js';
import { decodeValue, isEncoded, isUnreadableData, type WorkflowCodec } from '../../core/formats/workflow-codec.js';
import type { UnreadSignal } from '../../core/formats/workflow-journal.js';
import type { InboxEvent, WorkflowKey, WorkflowRecord } from '../../ports/workflow/workflow-store.js';
import { describeKey } from '../define/workflow-errors.js';
import type { EventMessage } from '../events/event-message.js';
import { startIdOf } from '../events/run-identity.js';
import { givenIdOfSignal } from '../storage/events/event-ids.js';
import { decodeEvent, type CancelCopyItem } from '../storage/events/inbox-item.js';
import { shortHash } from '../values/run-values.js';
import type { IntakeDependencies } from '../intake/intake-dependencies.js';
import { mustReachRun } from '../intake/late-signals.js';
import type { TriggerCopy } from './message-copies.js';
import { messageIdentityOf } from './trigger-events.js';

const UNREAD_ID_PREFIX = 'unread/';

export type UnreadEvent = EventMessage & { readonly eventId: string; readonly pulseworkExpiryId: string };

/** Returns undefined for an event of the engine, and for an update, whose caller has had its timeout. */
export function toExpiredEvent({ name: workflow, id }: WorkflowKey, stored: InboxEvent): EventMessage | undefined {
  const { name, eventId, payload, startId, atMs } = stored;
  const { kind } = decodeEvent(stored);
  const pulseworkExpiryId = `expired/${shortHash([workflow, id, eventId])}/${atMs}`;
  const address = { v: 1, id, startId, pulseworkExpiryId } as const;
  if (kind === 'cancel') return { ...address, kind, eventId };
  if (kind !== 'signal' || describeReservedSignalName(name) !== undefined) return undefined;
  return { ...address, kind, name, eventId: givenIdOfSignal(stored), payload };
}

/** Returns undefined if nobody needs to hear of the signal. */
export function toUnreadEvent(record: WorkflowRecord, signal: UnreadSignal): UnreadEvent | undefined {
  const { name: workflow, id, seed } = record;
  const { name, payload, isOptional } = signal;
  const copy = signal.triggerCopy as TriggerCopy | undefined;
  const triggerCopy: TriggerCopy | undefined = copy && { ...copy, unreadByStartId: startIdOf(record) };
  const pulseworkExpiryId = UNREAD_ID_PREFIX + shortHash([workflow, id, seed, signal.eventId]);
  // The workflow remembers the original id, and would drop a redrive as a repeat.
  const eventId = `${givenIdOfSignal(signal)}/unread`;
  const event = { v: 1, id, kind: 'signal', name, eventId, payload, pulseworkExpiryId, triggerCopy } as const;
  return isOptional !== true && mustReachRun(event) ? event : undefined;
}

export function toLateCancellationEvent(key: WorkflowKey, { cancelId, triggerCopy }: CancelCopyItem): UnreadEvent {
  const pulseworkExpiryId = expiryIdOfCancellation(key, cancelId);
  return { v: 1, id: key.id, kind: 'cancel', eventId: cancelId, pulseworkExpiryId, triggerCopy };
}

export function expiryIdOfCancellation({ name, id }: WorkflowKey, cancelId: string): string {
  return `late/${shortHash([name, id, cancelId])}`;
}

/**
 * Several messages may report the same event. The first one counts, with its redeliveries, and so does a redrive.
 * @returns false for any other message
 * @throws store errors
 */
export async function claimExpiryId(
  expiryId: string,
  delivery: Delivery,
  { records: { receipts } }: Pick<IntakeDependencies, 'records'>,
): Promise<boolean> {
  if (delivery.properties[REDRIVE_COUNT_PROPERTY] !== undefined) return true;
  const copyId = `${expiryId}/${messageIdentityOf(delivery)}`;
  if ((await receipts.has(expiryId)) && !(await receipts.has(copyId))) return false;
  await receipts.add(copyId);
  await receipts.add(expiryId);
  return true;
}

export function isExpiredEvent({ payload, properties }: Delivery<EventMessage>): boolean {
  return payload.pulseworkExpiryId !== undefined && properties[REDRIVE_COUNT_PROPERTY] === undefined;
}

/** Whether a signal expired on a worker that lacked the key of its payload. */
export function hasEncodedPayload(event: EventMessage): boolean {
  return event.pulseworkExpiryId !== undefined && event.kind === 'signal' && isEncoded(event.payload);
}

/** @returns an error if the key is still missing */
export function withDecodedPayload(event: EventMessage, codec: WorkflowCodec | undefined): EventMessage | Error {
  try {
    return event.kind === 'signal' ? { ...event, payload: decodeValue(event.payload, codec) } : event;
  } catch (error) {
    if (!isUnreadableData(error)) throw error;
    return error;
  }
}

/** Several workers may have published the event. Only its first copy becomes a dead letter. @throws store errors */
export async function rejectExpiredEvent(
  name: string,
  delivery: Delivery<EventMessage>,
  deps: Pick<IntakeDependencies, 'records'>,
): Promise<Outcome> {
  const { id, kind, pulseworkExpiryId: expiryId = '' } = delivery.payload;
  if (!(await claimExpiryId(expiryId, delivery, deps))) return success();
  if (expiryId.startsWith(UNREAD_ID_PREFIX)) {
    return poison(
      `workflow ${describeKey({ name, id })} ended without reading this signal; act on it yourself, or redrive it to a later run; a retry of a timed-out run receives it without a redrive`,
    );
  }
  const what = kind === 'cancel' ? 'cancellation' : 'signal';
  return poison(
    `workflow ${describeKey({ name, id })} did not start within 24 hours of this ${what}; start it, then redrive the message`,
  );
}
