// Converts a database row to an attempt record. Shared by the SQL stores.
import type { AttemptRecord } from './attempt-store.js';

/** @param row with the columns `state`, `attempts`, `deaths` and `not_before_ms`. */
export function rowToAttemptRecord(row: Readonly<Record<string, unknown>>): AttemptRecord {
  const notBeforeMs = row['not_before_ms'] ?? undefined;
  return {
    attempts: Number(row['attempts']),
    notBeforeMs: notBeforeMs === undefined ? undefined : Number(notBeforeMs),
    suspect: row['state'] === 'suspect',
    deaths: Number(row['deaths']),
  };
}
