// Empties the store of expired early events. A signal or cancellation is deleted only after it is on its event topic,
// where `intake/expired-events.ts` makes it a dead letter. Each service does this for its own workflow types.
import type { MessageProperties } from '../../core/message/properties.js';
import { decodeValue, isUnreadableData, type WorkflowCodec } from '../../core/formats/workflow-codec.js';
import type { ExpiredSignal } from '../../ports/workflow/workflow-store.js';
import type { EventMessage } from '../events/event-message.js';
import { toExpiredEvent } from '../triggers/expired-events.js';
import type { IntakeDependencies } from '../intake/intake-dependencies.js';
import { EXPIRED_ANSWER_WARNING } from '../storage/internal/callback-keys.js';
import { isInternalRecord, recordKindOf, workflowOfRecord } from '../storage/internal/record-kinds.js';
import type { WorkflowRecords } from '../storage/workflow-records.js';

const LOST_EVENT_WARNING =
  'workflow event expired unread, and cannot become a dead letter; send it again if it is still needed';

export interface ExpiryDependencies extends Pick<IntakeDependencies, 'logger' | 'outgoing'> {
  readonly ownNames: readonly string[];
  /** @returns whether the broker has confirmed it */
  publishExpiredEvent(name: string, event: EventMessage, context: MessageProperties | undefined): Promise<boolean>;
  yieldToEventLoop(): Promise<void>;
}

/** An event that cannot be published stays for the next call. @throws store errors */
export async function settleExpiredEvents(
  { bufferedSignals }: WorkflowRecords,
  nowMs: number,
  deps: ExpiryDependencies,
): Promise<void> {
  for await (const page of bufferedSignals.expiredPages(nowMs)) {
    const isSettled = await Promise.all(page.map((signal) => settle(signal, deps)));
    await bufferedSignals.delete(page.filter((_, index) => isSettled[index]));
    await deps.yieldToEventLoop();
  }
}

/** @returns whether the signal may be deleted */
async function settle({ key, event }: ExpiredSignal, deps: ExpiryDependencies): Promise<boolean> {
  const { logger, ownNames } = deps;
  if (key === undefined) {
    logger.warn(LOST_EVENT_WARNING, { name: event.name, eventId: event.eventId });
    return true;
  }
  if (isInternalRecord(key)) {
    if (recordKindOf(key) === 'callbackKey') {
      logger.warn(EXPIRED_ANSWER_WARNING, { workflow: workflowOfRecord(key), source: event.name });
    }
    return true;
  }
  if (!ownNames.includes(key.name)) return false;
  const payload = decodeIfReadable(event.payload, deps.outgoing.audience?.workflowCodec);
  const expired = toExpiredEvent(key, { ...event, payload });
  return expired === undefined || deps.publishExpiredEvent(key.name, expired, event.context);
}

/** Without the codec's key, the dead letter gets the payload as it was stored, and its redrive decodes it. */
function decodeIfReadable(stored: unknown, codec: WorkflowCodec | undefined): unknown {
  try {
    return decodeValue(stored, codec);
  } catch (error) {
    if (!isUnreadableData(error)) throw error;
    return stored;
  }
}
