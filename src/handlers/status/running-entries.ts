// Converts a handler's running messages into entries, the unit in which the broker counts a backlog.
import type { BatchEntry } from '../state/batch-entry.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import type { DeliveryRegistry } from '../state/delivery-registry.js';

export function countRunningEntries(registry: DeliveryRegistry): number {
  const unbatched = registry.deliveriesInMemory().filter(({ message }) => message.id.batchSize <= 1);
  return countRunning(unbatched) + registry.unsettledBatches().filter(isRunningInFull).length;
}

/** A producer batch counts only if all its unacknowledged messages are running, because the others may still wait. */
function isRunningInFull({ id, acknowledgedIndexes, recordByBatchIndex }: BatchEntry): boolean {
  const running = countRunning([...recordByBatchIndex.values()]);
  return running > 0 && running + acknowledgedIndexes.size >= id.batchSize;
}

function countRunning(records: readonly DeliveryRecord[]): number {
  return records.filter(({ state }) => state === 'running').length;
}
