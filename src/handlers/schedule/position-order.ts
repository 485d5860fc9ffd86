// Keeps a queue in the broker's order, although messages return to it after a pause, a disconnect or an abort.
import { compareMessageIds } from '../../core/message/message-id.js';
import type { DeliveryRecord } from '../state/delivery-record.js';

/** Inserts the record ahead of the later messages of its topic or partition. Positions of different topics do not compare. */
export function insertByPosition(queue: DeliveryRecord[], record: DeliveryRecord): void {
  const { id } = record.message;
  let at = queue.length;
  for (let i = at - 1; i >= 0; i--) {
    const other = queue[i]?.message.id;
    if (other?.topic !== id.topic) continue;
    if (compareMessageIds(other, id) <= 0) break;
    at = i;
  }
  if (at === queue.length) queue.push(record);
  else queue.splice(at, 0, record);
}

export function sortByPosition(records: readonly DeliveryRecord[]): DeliveryRecord[] {
  const sorted: DeliveryRecord[] = [];
  for (const record of records) insertByPosition(sorted, record);
  return sorted;
}
