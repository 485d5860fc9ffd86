// Detects, creates and migrates dedicated Pulsework SQLite files.
import { PulseworkError } from '../../../core/base/errors.js';
import type { SqliteConnection } from './sqlite-driver.js';

/** "Puls" in ASCII. */
const APPLICATION_ID = 0x50756c73;

/**
 * Migration n upgrades version n to n + 1; version 0 is an empty file. Never edit a released migration. A new one
 * locks older releases out, so prefer `ADDITIVE_MIGRATIONS`.
 */
export const MIGRATIONS: readonly string[] = [
  `CREATE TABLE metadata_entry (
     path TEXT NOT NULL PRIMARY KEY,
     value BLOB NOT NULL,
     version INTEGER NOT NULL
   ) WITHOUT ROWID;
   CREATE TABLE metadata_index (
     name TEXT NOT NULL,
     key TEXT NOT NULL,
     path TEXT NOT NULL,
     PRIMARY KEY (name, key, path)
   ) WITHOUT ROWID;
   CREATE INDEX metadata_index_path ON metadata_index (path);
   CREATE TABLE metadata_number (last INTEGER NOT NULL);
   INSERT INTO metadata_number VALUES (0);`,
  `CREATE TABLE broker_number (last_ledger INTEGER NOT NULL);
   INSERT INTO broker_number VALUES (0);
   CREATE TABLE broker_partitions (topic TEXT NOT NULL PRIMARY KEY, partitions INTEGER NOT NULL) WITHOUT ROWID;
   CREATE TABLE broker_topic (id INTEGER PRIMARY KEY, name TEXT NOT NULL, is_terminated INTEGER NOT NULL);
   CREATE TABLE broker_ledger (number INTEGER PRIMARY KEY, topic INTEGER NOT NULL, id INTEGER NOT NULL);
   CREATE TABLE broker_block (place INTEGER PRIMARY KEY, entries BLOB NOT NULL);
   CREATE TABLE broker_sequence (
     topic INTEGER NOT NULL,
     producer TEXT NOT NULL,
     sequence INTEGER NOT NULL,
     PRIMARY KEY (topic, producer)
   ) WITHOUT ROWID;
   CREATE TABLE broker_cursor (
     id INTEGER PRIMARY KEY,
     topic INTEGER NOT NULL,
     name TEXT NOT NULL,
     ledger INTEGER NOT NULL,
     entry INTEGER NOT NULL
   );
   CREATE TABLE broker_acked (
     cursor INTEGER NOT NULL,
     ledger INTEGER NOT NULL,
     page INTEGER NOT NULL,
     bits BLOB NOT NULL,
     PRIMARY KEY (cursor, ledger, page)
   ) WITHOUT ROWID;
   CREATE TABLE broker_acked_part (
     cursor INTEGER NOT NULL,
     ledger INTEGER NOT NULL,
     entry INTEGER NOT NULL,
     bits BLOB NOT NULL,
     PRIMARY KEY (cursor, ledger, entry)
   ) WITHOUT ROWID;`,
];

/**
 * Changes that older releases can ignore, such as a table or an index, by unique name. They are recorded apart from the
 * format version, which allows a rolling deploy and a rollback. They run in order, after all migrations.
 */
export type AdditiveMigrations = Readonly<Record<string, string>>;

const ADDITIVE_MIGRATIONS: AdditiveMigrations = {};

/** Applies the additions that the database lacks. Call it in a transaction. */
export function applyAdditiveMigrations(connection: SqliteConnection, additions: AdditiveMigrations): void {
  for (const [name, sql] of Object.entries(additions)) {
    connection.exec('CREATE TABLE IF NOT EXISTS pulsework_addition (name TEXT NOT NULL PRIMARY KEY) WITHOUT ROWID');
    if (connection.prepare('SELECT 1 FROM pulsework_addition WHERE name = ?').get(name) !== undefined) continue;
    connection.exec(sql);
    connection.prepare('INSERT INTO pulsework_addition VALUES (?)').run(name);
  }
}

/** Detects, creates and migrates Pulsework's tables in a database. */
export interface SqliteFormat {
  /** Whether the database may also hold the application's tables. */
  readonly allowsOtherTables: boolean;
  /** Checks the format without writing. @throws PulseworkError STORE_FORMAT_UNKNOWN */
  check(connection: SqliteConnection, name: string): void;
  /**
   * Migrates to the latest version. Call it in a transaction, so that it is atomic and only one process migrates.
   * @throws the same errors as `check`
   */
  migrate(connection: SqliteConnection, name: string): void;
}

/** The format of a dedicated Pulsework file. */
export function createFileFormat(
  migrations: readonly string[] = MIGRATIONS,
  additions: AdditiveMigrations = ADDITIVE_MIGRATIONS,
): SqliteFormat {
  return {
    allowsOtherTables: false,
    check: (connection, name) => checkFormat(connection, name, migrations),
    migrate: (connection, name) => {
      migrate(connection, name, migrations);
      applyAdditiveMigrations(connection, additions);
    },
  };
}

/** Rejects another application's file before any write. @throws PulseworkError STORE_FORMAT_UNKNOWN */
function checkFormat(connection: SqliteConnection, name: string, migrations: readonly string[]): void {
  const { applicationId, version } = readFormatPragmas(connection);
  if (applicationId !== APPLICATION_ID) {
    const isEmpty = connection.prepare('SELECT 1 FROM sqlite_schema LIMIT 1').get() === undefined;
    if (!isEmpty || applicationId !== 0 || version !== 0) {
      throw unknownFormatError(
        name,
        'the database was not created by Pulsework; use another path, or move the file away to start with an empty store',
      );
    }
  }
  if (version > migrations.length) {
    throw unknownFormatError(
      name,
      `it has format version ${version}, but this Pulsework release supports up to version ${migrations.length}; upgrade Pulsework on this worker`,
    );
  }
}

function migrate(connection: SqliteConnection, name: string, migrations: readonly string[]): void {
  checkFormat(connection, name, migrations);
  const { version } = readFormatPragmas(connection);
  if (version === migrations.length) return;
  for (const migration of migrations.slice(version)) connection.exec(migration);
  connection.pragma(`application_id = ${APPLICATION_ID}`);
  connection.pragma(`user_version = ${migrations.length}`);
}

function readFormatPragmas(connection: SqliteConnection): { readonly applicationId: number; readonly version: number } {
  return {
    applicationId: Number(connection.pragma('application_id')),
    version: Number(connection.pragma('user_version')),
  };
}

function unknownFormatError(name: string, rule: string): PulseworkError {
  return new PulseworkError('STORE_FORMAT_UNKNOWN', `store "${name}": ${rule}`);
}
