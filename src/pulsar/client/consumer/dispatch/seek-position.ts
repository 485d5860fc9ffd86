// Converts a seek target to the fields of a SEEK command.
import type { SeekTarget } from '../../../../core/client/topic-parts.js';
import { AckSet } from '../../../../core/client/ack-set.js';
import type { CommandBody } from '../../protocol/commands.js';
import type { MessageIdData } from '../../protocol/message-metadata.js';

/** Sentinel positions for the start and end of a topic. */
export const EARLIEST_MESSAGE_ID: MessageIdData = { ledgerId: -1, entryId: -1 };
export const LATEST_MESSAGE_ID: MessageIdData = { ledgerId: Infinity, entryId: Infinity };

export function toSeekCommandFields(to: SeekTarget): Pick<CommandBody<'SEEK'>, 'messageId' | 'messagePublishTime'> {
  if (to instanceof Date) return { messagePublishTime: to.getTime() };
  if (to === 'earliest') return { messageId: EARLIEST_MESSAGE_ID };
  if (to === 'latest') return { messageId: LATEST_MESSAGE_ID };
  const { batchIndex, batchSize, firstChunk } = to;
  const { ledgerId, entryId } = firstChunk ?? to;
  if (batchIndex < 1 || batchSize < 1) return { messageId: { ledgerId, entryId } };
  const wanted = new AckSet(batchSize);
  wanted.clearThrough(batchIndex - 1);
  return { messageId: { ledgerId, entryId, ackSet: wanted.words() } };
}
