// Finds where a chunked message begins. The broker reports only the last entry of a topic.
import { minutes } from '../../../core/base/options.js';
import type { EntryPosition } from '../../../core/message/message-id.js';
import type { MessageMetadata } from '../protocol/message-metadata.js';

/** How far the clocks of a topic's producers may differ. */
const MAX_CLOCK_SKEW_MS = minutes(1);

/**
 * Returns a position at or before the first chunk, or undefined if the message starts at `entry`.
 * @param peek returns the metadata of the first entry at or after a position.
 */
export async function findFirstChunk(
  entry: EntryPosition,
  peek: (position: EntryPosition) => Promise<MessageMetadata | undefined>,
): Promise<EntryPosition | undefined> {
  const chunk = await peek(entry);
  const index = chunk?.chunkId ?? 0;
  if (chunk === undefined || index <= 0) return undefined;
  const { ledgerId, partition } = entry;
  // The messages of other producers can lie between the chunks.
  for (let distance = index; distance <= entry.entryId; distance *= 2) {
    const position = { ledgerId, entryId: entry.entryId - distance, partition };
    const found = await peek(position);
    if (found === undefined) break;
    const isFirstChunk = found.uuid === chunk.uuid && (found.chunkId ?? 0) === 0;
    if (isFirstChunk || found.publishTime < chunk.publishTime - MAX_CLOCK_SKEW_MS) return position;
  }
  // A client cannot tell which ledger comes before this one.
  return { ledgerId: 0, entryId: 0, partition };
}
