// Converts the protocol's message ids, which address a batch with a bit set, to the broker's.
import { AckSet } from '../../core/client/ack-set.js';
import type { MessageId } from '../../core/message/message-id.js';
import type { SeekTarget } from '../../core/client/topic-parts.js';
import type { MessageIdData } from '../client/protocol/message-metadata.js';

export function wholeEntryMessageId({ ledgerId, entryId }: MessageIdData): MessageId {
  return { ledgerId, entryId, partition: -1, batchIndex: -1, batchSize: 0, topic: '' };
}

/** Returns the messages that an acknowledgement covers. @param batchSize 0 if the entry is not a batch. */
export function acknowledgedIds(data: MessageIdData, batchSize: number): readonly MessageId[] {
  const id = wholeEntryMessageId(data);
  const left = data.ackSet && new AckSet(batchSize, data.ackSet);
  if (left === undefined || left.isEmpty) return [id];
  const ids: MessageId[] = [];
  for (let batchIndex = 0; batchIndex < batchSize; batchIndex++) {
    if (!left.has(batchIndex)) ids.push({ ...id, batchIndex, batchSize });
  }
  return ids;
}

export function seekTarget(data: MessageIdData): SeekTarget {
  const { ledgerId, ackSet = [] } = data;
  if (ledgerId < 0) return 'earliest';
  if (!Number.isSafeInteger(ledgerId)) return 'latest';
  const wanted = new AckSet(64 * ackSet.length, ackSet);
  if (wanted.isEmpty) return wholeEntryMessageId(data);
  let batchIndex = 0;
  while (!wanted.has(batchIndex)) batchIndex += 1;
  return { ...wholeEntryMessageId(data), batchIndex };
}
