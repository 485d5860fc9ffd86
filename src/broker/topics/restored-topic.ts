// Restores a topic's entries and cursors from the store.
import type { StoredEntry, StoredLedger, StoredSubscription } from '../../ports/broker-store.js';
import type { Cursor } from '../log/cursor.js';
import { ChunkEntry, Entry, TransactionEntry } from '../log/entry.js';
import type { TopicLog } from '../log/topic-log.js';

export function restoreLedgers(
  ledgers: readonly StoredLedger[],
): readonly { readonly id: number; readonly entries: (Entry | undefined)[] }[] {
  return ledgers.map(({ id, entries }) => ({ id, entries: entries.map((entry) => entry && restoreEntry(entry)) }));
}

/** Positions whose write failed. Readers skip them. */
export function findFailedWritePositions(ledgers: readonly StoredLedger[]): readonly number[] {
  const gaps: number[] = [];
  let position = 0;
  for (const { entries } of ledgers) {
    for (const entry of entries) {
      if (entry === undefined) gaps.push(position);
      position += 1;
    }
  }
  return gaps;
}

/** Restores individual acknowledgements. Trimmed entries were acknowledged by every subscription. */
export function restoreIndividualAcks(
  cursor: Cursor,
  log: TopicLog,
  { acknowledged, parts }: Pick<StoredSubscription, 'acknowledged' | 'parts'>,
): void {
  for (const { ledgerId, entryId } of acknowledged) {
    const position = log.positionOf(ledgerId, entryId);
    if (position !== undefined) cursor.acknowledge(position);
  }
  for (const { ledgerId, entryId, indexes } of parts) {
    const position = log.positionOf(ledgerId, entryId);
    const batchSize = position === undefined ? 0 : (log.entryAt(position)?.batchSize ?? 0);
    if (position === undefined || batchSize === 0) continue;
    for (const index of indexes) if (index < batchSize) cursor.acknowledgeIndex(position, index, batchSize);
  }
}

function restoreEntry(stored: StoredEntry): Entry {
  const { messages, batchSize, chunk, transaction, producerName, sequenceId, publishTimeMs, bytes } = stored;
  const [only] = messages;
  if (only === undefined) throw new RangeError('a stored entry must contain at least one message');
  const content = batchSize > 0 ? messages : only;
  const metadata = { publishTimeMs, bytes };
  const origin = { producerName, sequenceId };
  if (transaction !== undefined) return new TransactionEntry(content, metadata, { ...origin, transaction }, chunk);
  return chunk === undefined ? new Entry(content, metadata, origin) : new ChunkEntry(only, metadata, origin, chunk);
}
