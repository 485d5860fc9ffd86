// Defaults and validation for the options that all SQLite stores share.
import { describeValue } from '../../../core/base/errors.js';
import type { OptionChecker } from '../../../core/base/options.js';
import { CLOCK_METHODS, type Clock } from '../../../ports/clock.js';
import type { SqliteDatabase, SqliteDatabaseClass } from './sqlite-driver.js';

interface CommonOptions {
  readonly path?: string | undefined;
  readonly driver?: SqliteDatabaseClass | undefined;
  readonly database?: SqliteDatabase | undefined;
  readonly busyTimeoutMs?: number | undefined;
  readonly clock?: Clock | undefined;
}

/** Much longer than a transaction, but shorter than the default call timeout. */
export const DEFAULT_BUSY_TIMEOUT_MS = 5_000;

/** Validates the options common to all SQLite stores. */
export function checkCommonOptions(check: OptionChecker, options: CommonOptions): void {
  const { path, driver, database } = options;
  check.nonEmptyString('path', path);
  check.function('driver', driver, 'a class such as Database from better-sqlite3');
  check.durationMs('busyTimeoutMs', options.busyTimeoutMs);
  check.methods('clock', options.clock, CLOCK_METHODS, 'e.g. a FakeClock');
  if ((path === undefined) === (database === undefined))
    check.problem('set exactly one of "path" (a file) and "database" (an open database)');
  if (database !== undefined && driver !== undefined)
    check.problem('"driver" can only be used with "path", not with "database"');
  if (path === ':memory:') check.problem('"path" must be a file; an in-memory database does not survive a restart');
  if (database !== undefined && !isDatabase(database))
    check.problem(`"database" must be an open SQLite database, got ${describeValue(database)}`);
}

function isDatabase(value: unknown): boolean {
  const { exec, prepare } = (value ?? {}) as { readonly exec?: unknown; readonly prepare?: unknown };
  return typeof exec === 'function' && typeof prepare === 'function';
}

export function formatPathOptionHint(options: unknown): string {
  return typeof options === 'string' ? `{ path: ${JSON.stringify(options)} }` : '{ path }';
}
