// Temporarily changes settings on the user's connection for a Pulsework transaction.
import { platform } from 'node:os';
import { PulseworkError } from '../../../core/base/errors.js';
import { createStatementCache } from './prepared-statements.js';
import type { SqliteConnection, SqliteStatement, SqliteValue } from './sqlite-driver.js';

/**
 * EXTRA also syncs the removal of a rollback journal; in WAL mode it equals FULL. macOS needs `fullfsync` to flush the
 * drive cache. Elsewhere, a change of that flag would only make SQLite compile every prepared statement again.
 */
const DURABLE_PRAGMAS = Object.entries({ synchronous: 3, ...(platform() === 'darwin' && { fullfsync: 1 }) });

/** In these modes a crash during a transaction can corrupt the file. `OFF` also cannot roll back. */
const UNSAFE_JOURNAL_MODES: readonly unknown[] = ['off', 'memory'];

const statementCacheByConnection: WeakMap<SqliteConnection, (sql: string) => SqliteStatement> = new WeakMap();

/**
 * Makes commits durable if the user's settings are weaker.
 * @param connection must have no open transaction, or SQLite rejects the change
 * @returns a function that restores the settings, also to be called outside a transaction
 */
export function enableDurableCommits(connection: SqliteConnection): () => void {
  const changed = DURABLE_PRAGMAS.flatMap(([name, needed]) => {
    // Skip pragmas that the driver does not support.
    const was = Number(readSetting(connection, name) ?? needed);
    return was >= needed ? [] : [{ name, needed, was }];
  });
  for (const { name, needed } of changed) connection.exec(`PRAGMA ${name} = ${needed}`);
  return () => {
    for (const { name, was } of changed) connection.exec(`PRAGMA ${name} = ${was}`);
  };
}

/** Runs `act` with a busy timeout of at most `waitMs`, because SQLite blocks the thread while it waits. */
export function withBusyTimeout<T>(connection: SqliteConnection, waitMs: number, act: () => T): T {
  const was = Number(readSetting(connection, 'busy_timeout'));
  if (was <= waitMs) return act();
  connection.exec(`PRAGMA busy_timeout = ${waitMs}`);
  try {
    return act();
  } finally {
    connection.exec(`PRAGMA busy_timeout = ${was}`);
  }
}

/** Runs for every transaction, and a new statement object costs more than the read. SQLite reports the current value. */
function readSetting(connection: SqliteConnection, name: string): SqliteValue | undefined {
  const statementFor = statementCacheByConnection.get(connection) ?? createStatementCache(connection);
  statementCacheByConnection.set(connection, statementFor);
  const [row = {}] = statementFor(`PRAGMA ${name}`).all();
  return Object.values(row)[0];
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
