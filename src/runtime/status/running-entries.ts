// Converts a handler's running messages into entries, the unit in which the broker counts a backlog.
import type { DeliveryRecord } from '../state/delivery-record.js';

/** A producer batch counts only if all its messages are running, because the others may still wait. */
export function countRunningEntries(records: Iterable<DeliveryRecord>): number {
  const runningByEntry = new Map<string, number>();
  let entries = 0;
  for (const { state, message } of records) {
    if (state !== 'running') continue;
    const { topic, ledgerId, entryId, batchSize } = message.id;
    const entry = `${ledgerId}:${entryId}:${topic}`;
    const running = (runningByEntry.get(entry) ?? 0) + 1;
    runningByEntry.set(entry, running);
    if (running >= batchSize) entries += 1;
  }
  return entries;
}
