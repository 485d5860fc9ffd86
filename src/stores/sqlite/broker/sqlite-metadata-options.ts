// Options, defaults and validation for the SQLite metadata store.
import { OptionChecker } from '../../../core/base/options.js';
import type { Clock } from '../../../ports/clock.js';
import type { SqliteDatabase, SqliteDatabaseClass } from '../database/sqlite-driver.js';
import { checkCommonOptions, DEFAULT_BUSY_TIMEOUT_MS, formatPathOptionHint } from '../database/sqlite-options.js';
import type { SqliteMetadataStoreSettings } from './sqlite-metadata-store.js';

/** Set either `path` or `database`. */
export interface SqliteMetadataStoreOptions {
  /** The file path. Its directory must exist on a local disk, because SQLite locks do not work on network drives. */
  readonly path?: string | undefined;
  /**
   * The driver class: `Database` from `better-sqlite3` or `libsql`, or `DatabaseSync` from `node:sqlite`.
   * @default the first of these that is installed and works
   */
  readonly driver?: SqliteDatabaseClass | undefined;
  /** An open database reserved for this store. The store changes its settings but does not close it. */
  readonly database?: SqliteDatabase | undefined;
  /** Locks out other processes while the store is open. @default false */
  readonly exclusive?: boolean | undefined;
  /** How long to wait for another writer before failing with STORE_LOCKED. @default 5 s */
  readonly busyTimeoutMs?: number | undefined;
  /** How often watches poll for entries appended by other processes. @default 100 ms */
  readonly pollIntervalMs?: number | undefined;
  /** @default the system clock */
  readonly clock?: Clock | undefined;
}

/** A poll takes a few microseconds. */
const DEFAULT_POLL_INTERVAL_MS = 100;

const OPTION_NAMES = ['path', 'driver', 'database', 'exclusive', 'busyTimeoutMs', 'pollIntervalMs', 'clock'];

/** @throws ConfigurationError listing every problem */
export function resolveSqliteMetadataStoreOptions(
  options: SqliteMetadataStoreOptions,
  systemClock: Clock,
): SqliteMetadataStoreSettings {
  const check = new OptionChecker('sqliteMetadataStore');
  if (check.object('options', options, formatPathOptionHint(options))) checkOptions(check, options);
  check.throwIfAny();
  const { path, database, driver, clock = systemClock } = options;
  return {
    storeName: path === undefined ? 'sqlite' : `sqlite ${path}`,
    pathOrDatabase: database ?? { path: path ?? '', driver },
    exclusive: options.exclusive ?? false,
    busyTimeoutMs: options.busyTimeoutMs ?? DEFAULT_BUSY_TIMEOUT_MS,
    pollIntervalMs: options.pollIntervalMs ?? DEFAULT_POLL_INTERVAL_MS,
    clock,
  };
}

function checkOptions(check: OptionChecker, options: SqliteMetadataStoreOptions): void {
  check.unknownOptions(options, OPTION_NAMES);
  checkCommonOptions(check, options);
  check.boolean('exclusive', options.exclusive);
  check.durationMs('pollIntervalMs', options.pollIntervalMs, { minMs: 1 });
}
