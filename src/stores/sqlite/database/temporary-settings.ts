// Temporarily changes settings on the user's connection for a Pulsework transaction.
import { PulseworkError } from '../../../core/base/errors.js';
import type { SqliteConnection } from './sqlite-driver.js';

/**
 * EXTRA also syncs the removal of a rollback journal; in WAL mode it equals FULL. macOS needs `fullfsync` to flush the
 * drive cache.
 */
const DURABLE_PRAGMAS = { synchronous: 3, fullfsync: 1 } as const;

/** In these modes a crash during a transaction can corrupt the file. `OFF` also cannot roll back. */
const UNSAFE_JOURNAL_MODES: readonly unknown[] = ['off', 'memory'];

/**
 * Makes commits durable if the user's settings are weaker.
 * @param connection must have no open transaction, or SQLite rejects the change
 * @returns a function that restores the settings, also to be called outside a transaction
 */
export function enableDurableCommits(connection: SqliteConnection): () => void {
  const changed = Object.entries(DURABLE_PRAGMAS).flatMap(([name, needed]) => {
    // Skip pragmas that the driver does not support.
    const was = Number(connection.pragma(name) ?? needed);
    return was >= needed ? [] : [{ name, needed, was }];
  });
  for (const { name, needed } of changed) connection.pragma(`${name} = ${needed}`);
  return () => {
    for (const { name, was } of changed) connection.pragma(`${name} = ${was}`);
  };
}

/** Runs `act` with a busy timeout of at most `waitMs`, because SQLite blocks the thread while it waits. */
export function withBusyTimeout<T>(connection: SqliteConnection, waitMs: number, act: () => T): T {
  const was = Number(connection.pragma('busy_timeout'));
  if (was <= waitMs) return act();
  connection.pragma(`busy_timeout = ${waitMs}`);
  try {
    return act();
  } finally {
    connection.pragma(`busy_timeout = ${was}`);
  }
}

/** @throws PulseworkError STORE_NOT_DURABLE if a crash could corrupt the file. In-memory databases are exempt. */
export function checkJournalModeIsSafe(connection: SqliteConnection, name: string): void {
  const mode = connection.pragma('journal_mode');
  if (!UNSAFE_JOURNAL_MODES.includes(mode)) return;
  const place = connection.prepare(`SELECT file FROM pragma_database_list WHERE name = 'main'`).get();
  if (place === undefined || place['file'] === '' || place['file'] === null) return;
  const rule = `its journal mode is ${String(mode)}, so a crash during a transaction could corrupt the file`;
  throw new PulseworkError('STORE_NOT_DURABLE', `store "${name}": ${rule}; set "PRAGMA journal_mode = WAL"`);
}
