// Measures outbox rows for the relay's memory limits.
import { utf8Length } from '../base/text.js';
import type { OutboxRecord } from './outbox-record.js';

export function outboxRecordBytes({ payload, headers }: OutboxRecord): number {
  return (payload?.byteLength ?? 0) + utf8Length(headers);
}

/** Takes rows until their size reaches `maxBytes`. The last row may exceed it, so that no row is too large to take. */
export function takeRowsUntilBytesReached<Row extends OutboxRecord>(
  rows: Iterable<Row>,
  maxBytes: number = Infinity,
): Row[] {
  const taken: Row[] = [];
  let bytes = 0;
  for (const row of rows) {
    taken.push(row);
    bytes += outboxRecordBytes(row);
    if (bytes >= maxBytes) break;
  }
  return taken;
}
