// Finds the end of a segment. With transactions enabled, Pulsar 5.0.2 answers every request for a segment's last message
// id with its first answer, until the segment is unloaded. The cursor of a new reader still starts at the true end.
import { comparePositions } from '../../../core/client/entry-order.js';
import { withTemporaryReader } from '../cluster/temporary-reader.js';
import type { ConsumedTopic } from './consumer-registration.js';
import { requestLastMessageId, type LastMessageIdResponse } from './dispatch/last-message.js';
import { LATEST_MESSAGE_ID } from './dispatch/seek-position.js';

/**
 * Replaces an outdated last message with the last stored entry. That id covers a whole batch, and the entry may belong
 * to a transaction that is open or aborted.
 * @throws TransportError
 */
export async function withEndOfSegment(
  { context, spec, topic, brokerName, partition }: ConsumedTopic,
  reported: LastMessageIdResponse,
): Promise<LastMessageIdResponse> {
  const reader = { topic: brokerName, subscription: spec.subscription, start: LATEST_MESSAGE_ID };
  const { markDeletePosition: end } = await withTemporaryReader(context, reader, (connection, consumerId) =>
    requestLastMessageId(connection, { topic, partition, consumerId }),
  );
  if (end === undefined || end.entryId < 0) return reported;
  if (reported.last !== undefined && comparePositions(reported.last, end) >= 0) return reported;
  const { ledgerId, entryId } = end;
  return { ...reported, last: { ledgerId, entryId, partition, batchIndex: -1, batchSize: 0, topic } };
}
