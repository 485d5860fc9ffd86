// Restores a topic's entries and cursors from the store.
import type { StoredLedger, StoredSubscription } from '../../../ports/broker-store.js';
import type { Cursor } from '../log/cursor.js';
import { copyEntry } from '../log/entry-copy.js';
import type { Entry } from '../log/entry.js';
import type { TopicLog } from '../log/topic-log.js';

export function restoreLedgers(
  ledgers: readonly StoredLedger[],
): readonly { readonly id: number; readonly entries: (Entry | undefined)[] }[] {
  return ledgers.map(({ id, entries }) => ({ id, entries: entries.map((entry) => entry && copyEntry(entry)) }));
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
