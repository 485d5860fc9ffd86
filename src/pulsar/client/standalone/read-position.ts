// A reader's position in one topic: which messages are unread, and where a new registration starts.
import { compareMessageIds, sameEntry, type MessageId } from '../../../core/message/message-id.js';
import { EARLIEST_MESSAGE_ID } from '../consumer/dispatch/seek-position.js';
import type { MessageIdData } from '../protocol/message-metadata.js';
import type { InterruptedChunks } from './interrupted-chunks.js';

export interface ReadPosition {
  /** The unread messages follow this one. Undefined at the start of the topic. */
  readonly id?: MessageId | undefined;
  /** Whether `id` itself is unread. */
  readonly inclusive?: boolean;
  /** Skips earlier messages until the first one is returned, because the broker's search by time is approximate. */
  readonly minPublishTimeMs?: number | undefined;
}

export const FROM_EARLIEST: ReadPosition = {};

export function isUnread(message: MessageId, { id, inclusive = false }: ReadPosition): boolean {
  if (id === undefined) return true;
  // A position without a batch index covers the whole entry.
  const order = id.batchIndex < 0 && sameEntry(message, id) ? 0 : compareMessageIds(message, id);
  return order > 0 || (order === 0 && inclusive);
}

/** The id of the whole entry that lies `offset` entries after a message, in the same ledger. */
export function entryAt({ ledgerId, entryId, partition, topic }: MessageId, offset: number): MessageId {
  return { ledgerId, entryId: entryId + offset, partition, topic, batchIndex: -1, batchSize: 0 };
}

/** The inclusive start entry for SUBSCRIBE. */
export function startEntryOf({ id, inclusive }: ReadPosition, interrupted: InterruptedChunks): MessageIdData {
  if (id === undefined) return EARLIEST_MESSAGE_ID;
  const entry = id.firstChunk ?? id;
  // An inclusive position is the target of a seek, so no earlier message is wanted.
  const { ledgerId, entryId } = inclusive === true ? entry : interrupted.resumePosition(id.topic, entry);
  return { ledgerId, entryId };
}
