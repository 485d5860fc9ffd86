// Finds the unfinished message that a chunk belongs to when their publish times differ.
//
// A chunk's name is not unique, so the publish time tells messages apart. But some producers, and the embedded broker,
// give each chunk its own time, and a message that is published again gets a new one. Positions decide those cases.
import { comparePositions, samePosition } from '../../../core/client/entry-order.js';
import type { EntryPosition } from '../../../core/message/message-id.js';
import type { Chunk } from './chunk.js';

export interface UnfinishedMessage {
  readonly entries: readonly EntryPosition[];
  /** See `IncompleteMessage.lacksOnlyEnd`. */
  readonly lacksOnlyEnd: boolean;
  /** Whether `chunk` is the next one. Undefined if the message's chunks were not kept. */
  expects?(chunk: Chunk): boolean;
}

/**
 * Returns the key of the message that `chunk` continues or, for a first chunk, replaces. A first chunk replaces only
 * chunks that are stored directly before it. After a gap, the rest of that message may exist, and acknowledging its
 * start would lose it.
 */
export function findUnfinishedMessage(
  messages: Iterable<readonly [string, UnfinishedMessage]>,
  entry: EntryPosition,
  chunk: Chunk,
): string | undefined {
  let nearest: { key: string; message: UnfinishedMessage; end: EntryPosition } | undefined;
  for (const [key, message] of messages) {
    if (!key.startsWith(chunk.name)) continue;
    for (const end of message.entries) {
      const isNearer = nearest === undefined || comparePositions(end, nearest.end) > 0;
      if (isNearer && comparePositions(end, entry) < 0) nearest = { key, message, end };
    }
  }
  if (nearest?.message.lacksOnlyEnd !== true) return undefined;
  const isAdjacent = samePosition(nearest.end, { ...entry, entryId: entry.entryId - 1 });
  return isAdjacent || (chunk.index > 0 && (nearest.message.expects?.(chunk) ?? true)) ? nearest.key : undefined;
}
