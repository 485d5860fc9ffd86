// Options, defaults and validation for stores that can share the user's SQLite database.
import { OptionChecker } from '../../../core/base/options.js';
import type { Clock } from '../../../ports/clock.js';
import type { ProcessTable } from '../../../ports/process-table.js';
import type { SqliteAttemptSettings } from './sqlite-attempt-store.js';
import type { SqliteDatabase, SqliteDatabaseClass } from '../database/sqlite-driver.js';
import type { SqliteFileOptions } from '../database/sqlite-file.js';
import { checkCommonOptions, DEFAULT_BUSY_TIMEOUT_MS, formatPathOptionHint } from '../database/sqlite-options.js';
import { createSharedTablesFormat } from './sqlite-tables.js';

/** Set either `path` or `database`. The store creates tables with the prefix `pulsework_`. */
export interface SqliteTableOptions {
  /** The file path. Its directory must exist on a local disk, because SQLite locks do not work on network drives. */
  readonly path?: string | undefined;
  /**
   * The driver class: `Database` from `better-sqlite3` or `libsql`, or `DatabaseSync` from `node:sqlite`.
   * @default the first of these that is installed and works
   */
  readonly driver?: SqliteDatabaseClass | undefined;
  /** An open database, which may also hold your own tables. The store does not reconfigure or close it. */
  readonly database?: SqliteDatabase | undefined;
  /**
   * How long to wait for another writer, or for an open transaction on `database`, before failing with STORE_LOCKED.
   * @default 5 s
   */
  readonly busyTimeoutMs?: number | undefined;
  /** @default the system clock */
  readonly clock?: Clock | undefined;
}

export interface SqliteAttemptOptions extends SqliteTableOptions {
  /**
   * Maximum records. The least recently updated are evicted, after which their attempt counts may be too low.
   * @default 100,000
   */
  readonly maxRecords?: number | undefined;
  /**
   * Takes over a lock left by another host, whose process cannot be checked from here. Safe only if the volume is
   * mounted on one host at a time.
   * @default false
   */
  readonly takeOverFromOtherHosts?: boolean | undefined;
}

/** Options for stores that share a transaction with your own writes. */
export interface SqliteUserDatabaseOptions {
  /**
   * An open database from `better-sqlite3`, `libsql` or `node:sqlite`, which may also hold your own tables. Pulsework
   * creates tables with the prefix `pulsework_` and never closes the database. It raises `synchronous` to EXTRA only
   * during its own transactions. A file with `journal_mode` OFF or MEMORY is rejected with STORE_NOT_DURABLE.
   *
   * An outbox relays messages while you have no transaction open on this connection. You can also add messages through
   * other connections to the same file.
   */
  readonly database: SqliteDatabase;
  /**
   * How long to wait for another writer, or for an open transaction on `database`, before failing with STORE_LOCKED.
   * For effects, this limits how long a commit waits for readers. Beginning an effects transaction waits 5 s and then
   * defers the message.
   * @default 5 s
   */
  readonly busyTimeoutMs?: number | undefined;
  /** @default the system clock */
  readonly clock?: Clock | undefined;
}

const OPTION_NAMES = ['path', 'driver', 'database', 'busyTimeoutMs', 'clock'];
const DEFAULT_MAX_ATTEMPT_RECORDS = 100_000;

/** @throws ConfigurationError listing every problem */
export function resolveSqliteTableOptions(
  subject: string,
  options: SqliteTableOptions,
  systemClock: Clock,
): SqliteFileOptions {
  const check = new OptionChecker(subject);
  if (check.object('options', options, formatPathOptionHint(options))) {
    check.unknownOptions(options, OPTION_NAMES);
    checkCommonOptions(check, options);
  }
  check.throwIfAny();
  return toSqliteFileOptions(options, systemClock);
}

/** @throws ConfigurationError listing every problem */
export function resolveSqliteUserDatabaseOptions(
  subject: string,
  options: SqliteUserDatabaseOptions,
  systemClock: Clock,
): SqliteFileOptions {
  const check = new OptionChecker(subject);
  if (check.object('options', options, '{ database }')) {
    check.unknownOptions(options, ['database', 'busyTimeoutMs', 'clock']);
    check.required(options, { database: 'an open SQLite database' });
    if ((options['database'] as unknown) !== undefined) checkCommonOptions(check, options);
  }
  check.throwIfAny();
  // Commits must be durable, because an acknowledgement or a publish follows them.
  return { ...toSqliteFileOptions(options, systemClock), forcesFsync: true };
}

/** @throws ConfigurationError listing every problem */
export function resolveSqliteAttemptOptions(
  options: SqliteAttemptOptions,
  processes: ProcessTable,
  systemClock: Clock,
): SqliteAttemptSettings {
  const check = new OptionChecker('sqliteAttemptStore');
  if (check.object('options', options, formatPathOptionHint(options))) checkAttemptOptions(check, options);
  check.throwIfAny();
  return {
    ...toSqliteFileOptions(options, systemClock),
    survivesCrashOf: 'process',
    maxRecords: options.maxRecords ?? DEFAULT_MAX_ATTEMPT_RECORDS,
    takeOverFromOtherHosts: options.takeOverFromOtherHosts ?? false,
    processes,
  };
}

function checkAttemptOptions(check: OptionChecker, options: SqliteAttemptOptions): void {
  check.unknownOptions(options, [...OPTION_NAMES, 'maxRecords', 'takeOverFromOtherHosts']);
  checkCommonOptions(check, options);
  check.positiveInteger('maxRecords', options.maxRecords);
  check.boolean('takeOverFromOtherHosts', options.takeOverFromOtherHosts);
}

function toSqliteFileOptions(options: SqliteTableOptions, systemClock: Clock): SqliteFileOptions {
  const { path, database, driver, clock = systemClock } = options;
  return {
    storeName: path === undefined ? 'sqlite' : `sqlite ${path}`,
    pathOrDatabase: database ?? { path: path ?? '', driver },
    exclusive: false,
    busyTimeoutMs: options.busyTimeoutMs ?? DEFAULT_BUSY_TIMEOUT_MS,
    clock,
    format: createSharedTablesFormat(),
    keepsUserPragmas: database !== undefined,
  };
}
