// Finds the end of a segment. With transactions enabled, Pulsar 5.0.2 answers every request for a segment's last message
// id with its first answer, until the segment is unloaded. The cursor of a new reader starts at the last stored entry,
// but that entry may be aborted or wait for a transaction. Only a delivery shows that an entry can be read, and only
// the cursor shows that one was aborted. Silence shows nothing, because a dispatch rate or slow storage causes it too.
import { TransportError } from '../../../core/base/errors.js';
import { endsWithin } from '../../../core/base/async/waits.js';
import { comparePositions } from '../../../core/client/entry-order.js';
import type { MessageId } from '../../../core/message/message-id.js';
import { OperationStallTracker } from '../../../ports/operation-stall-tracker.js';
import { withTemporaryReader } from '../cluster/temporary-reader.js';
import type { Connection, ConsumerListener } from '../network/connection.js';
import { decodeEntry } from '../protocol/frames.js';
import type { MessageIdData } from '../protocol/message-metadata.js';
import { ACK_TYPE_NUMBERS } from './acks/pending-acks.js';
import type { ConsumedTopic } from './consumer-registration.js';
import { requestLastMessageId, type LastMessageIdResponse } from './dispatch/last-message.js';
import { EARLIEST_MESSAGE_ID, LATEST_MESSAGE_ID } from './dispatch/seek-position.js';

/** The broker does not announce that it has skipped an aborted entry. */
const CURSOR_POLL_INTERVAL_MS = 250;
/** These entries are searched before the whole segment. */
const RECENT_ENTRY_COUNT = 1_000;

/**
 * Replaces an outdated last message with the last one that the broker delivers. Waits for open transactions.
 * @throws TransportError, which is CALL_TIMED_OUT if the search stands still for `operationTimeoutMs`.
 */
export async function withEndOfSegment(
  consumed: ConsumedTopic,
  reported: LastMessageIdResponse,
): Promise<LastMessageIdResponse> {
  const end = await fetchLastStoredEntry(consumed);
  if (end === undefined) return reported;
  for (const start of searchStarts(reported.last, end)) {
    const last = await readLastDelivered(consumed, start, end);
    if (last !== undefined) return { ...reported, last };
  }
  return reported;
}

/** Where to begin each search for a message after `known`, from the shortest search to the longest. */
function searchStarts(known: MessageId | undefined, end: MessageIdData): readonly MessageIdData[] {
  const first = known === undefined ? EARLIEST_MESSAGE_ID : { ledgerId: known.ledgerId, entryId: known.entryId + 1 };
  if (comparePositions(first, end) > 0) return [];
  const recent = { ledgerId: end.ledgerId, entryId: end.entryId - RECENT_ENTRY_COUNT };
  const shortcuts = recent.entryId > 0 ? [end, recent] : [end];
  return [...shortcuts.filter((start) => comparePositions(first, start) < 0), first];
}

/** Undefined if the segment is empty. */
async function fetchLastStoredEntry(consumed: ConsumedTopic): Promise<MessageIdData | undefined> {
  const { context, spec, topic, brokerName, partition } = consumed;
  const reader = { topic: brokerName, subscription: spec.subscription, start: LATEST_MESSAGE_ID };
  const { markDeletePosition: cursor } = await withTemporaryReader(context, reader, (connection, consumerId) =>
    requestLastMessageId(connection, { topic, partition, consumerId }),
  );
  return cursor === undefined || cursor.entryId < 0 ? undefined : cursor;
}

/** The last message from `start` to `end` that the broker delivers. Undefined if all those entries are aborted. */
function readLastDelivered(
  consumed: ConsumedTopic,
  start: MessageIdData,
  end: MessageIdData,
): Promise<MessageId | undefined> {
  const { context, spec, topic, brokerName, partition } = consumed;
  const endDelivered = Promise.withResolvers<void>();
  let last: MessageId | undefined;
  let passEntry: ((entry: MessageIdData, messagePermits: number) => void) | undefined;
  const listener: Partial<ConsumerListener> = {
    message: ({ messageId: { ledgerId, entryId } }, section) => {
      const entry = decodeEntry(section);
      const batchSize = 'metadata' in entry ? (entry.metadata.numMessagesInBatch ?? 0) : 0;
      const id = { ledgerId, entryId, partition, batchIndex: batchSize - 1, batchSize, topic };
      const order = comparePositions(id, end);
      if (order <= 0) last = id;
      if (order >= 0) endDelivered.resolve();
      else passEntry?.({ ledgerId, entryId }, Math.max(1, batchSize));
    },
  };
  const reader = { topic: brokerName, subscription: spec.subscription, start, listener };
  return withTemporaryReader(context, reader, async (connection, consumerId) => {
    passEntry = (entry, messagePermits) => {
      // The broker acknowledges the aborted entries itself, so the cursor passes every entry that it has dispatched.
      connection.send('ACK', { consumerId, ackType: ACK_TYPE_NUMBERS.individual, messageId: [entry] });
      connection.send('FLOW', { consumerId, messagePermits });
    };
    connection.send('FLOW', { consumerId, messagePermits: start === end ? 1 : RECENT_ENTRY_COUNT });
    await awaitEnd(consumed, { connection, consumerId, end, endDelivered: endDelivered.promise });
    return last;
  });
}

interface Search {
  readonly connection: Connection;
  readonly consumerId: number;
  readonly end: MessageIdData;
  /** Resolves once the broker has delivered `end` or a later entry. */
  readonly endDelivered: Promise<void>;
}

/** Resolves once the last entry is delivered, or the reader's cursor has reached it. */
async function awaitEnd(
  { context, spec, topic, partition }: ConsumedTopic,
  { connection, consumerId, end, endDelivered }: Search,
): Promise<void> {
  const { clock, operationTimeoutMs } = context.options;
  const stall = new OperationStallTracker(context.reports, {
    kind: 'connection',
    topic,
    subscription: spec.subscription,
  });
  let progress = { cursor: EARLIEST_MESSAGE_ID, atMs: clock.elapsedMs() };
  try {
    while (!(await endsWithin(clock, endDelivered, CURSOR_POLL_INTERVAL_MS))) {
      const response = await requestLastMessageId(connection, { topic, partition, consumerId });
      const cursor = response.markDeletePosition ?? progress.cursor;
      if (comparePositions(cursor, end) >= 0) return;
      if (comparePositions(cursor, progress.cursor) > 0) {
        progress = { cursor, atMs: clock.elapsedMs() };
        stall.clear();
        continue;
      }
      const error = endWithheldError(topic);
      if (clock.elapsedMs() - progress.atMs >= operationTimeoutMs) throw error;
      stall.set(error);
    }
  } finally {
    stall.clear();
  }
}

function endWithheldError(topic: string): TransportError {
  const problem = `cannot find the end of ${topic}, because the broker withholds its last entries`;
  const remedy = 'check for an open transaction or a dispatch rate, or raise "operationTimeoutMs"';
  return new TransportError('CALL_TIMED_OUT', `${problem}; ${remedy}`, { retriable: true });
}
