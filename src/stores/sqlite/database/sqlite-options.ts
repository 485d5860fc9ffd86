// Defaults and validation for the options that all SQLite stores share.
import { checkOptionsArgument, option, type OptionTable } from '../../../core/base/option-table.js';
import { OptionChecker } from '../../../core/base/options.js';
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

export const COMMON_OPTIONS = {
  path: option.nonEmptyString(),
  driver: option.function({ hint: 'a class such as Database from better-sqlite3' }),
  database: option.satisfying('an open SQLite database', isDatabase),
  busyTimeoutMs: option.durationMs(),
  clock: option.methods(CLOCK_METHODS, 'e.g. a FakeClock'),
} satisfies OptionTable<CommonOptions>;

/** For a store that accepts a file or an open database. @throws ConfigurationError */
export function assertValidSqliteOptions(subject: string, table: typeof COMMON_OPTIONS, options: CommonOptions): void {
  const check = new OptionChecker(subject);
  checkOptionsArgument(table, options, check, formatPathOptionHint(options));
  const { path, driver, database } = options;
  if ((path === undefined) === (database === undefined)) {
    check.problem('set exactly one of "path" (a file) and "database" (an open database)');
  }
  if (database !== undefined && driver !== undefined) {
    check.problem('"driver" can only be used with "path", not with "database"');
  }
  if (path === ':memory:') check.problem('"path" must be a file; an in-memory database does not survive a restart');
  check.throwIfAny();
}

function isDatabase(value: unknown): boolean {
  const { exec, prepare } = (value ?? {}) as { readonly exec?: unknown; readonly prepare?: unknown };
  return typeof exec === 'function' && typeof prepare === 'function';
}

function formatPathOptionHint(options: unknown): string {
  return typeof options === 'string' ? `{ path: ${JSON.stringify(options)} }` : '{ path }';
}
