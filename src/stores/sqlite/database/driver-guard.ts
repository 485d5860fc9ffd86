// Keeps two SQLite drivers in one process from sharing a file. Each driver has its own copy of SQLite, and POSIX locks
// belong to the process. The copies would therefore write at once, and the first to close would delete the other's WAL.
import { existsSync, statSync } from 'node:fs';
import { resolve } from 'node:path';
import { PulseworkError } from '../../../core/base/errors.js';
import {
  isClosed,
  libraryOf,
  toSqliteConnection,
  type SqliteDatabase,
  type SqliteDatabaseClass,
  type SqliteStatement,
} from './sqlite-driver.js';
import { ignoreErrors } from './sqlite-errors.js';

const APPLICATION_TABLE_SQL = `SELECT name FROM sqlite_schema
  WHERE type = 'table' AND name NOT GLOB 'pulsework_*' AND name NOT GLOB 'sqlite_*' LIMIT 1`;

interface FileUser {
  readonly path: string;
  readonly fileId: string;
  readonly library: string;
  readonly database: WeakRef<SqliteDatabase>;
}

/** The databases that the stores of this process have opened or were given. */
const fileUsers: Set<FileUser> = new Set();

/** Closing one of these, even by garbage collection, would delete the WAL under the application's driver. */
const keptDatabases: Set<SqliteDatabase> = new Set();
/** The application's table in each refused file, by file id. */
const refusedFiles: Map<string, string> = new Map();

/** Opens `path`. @throws PulseworkError STORE_NOT_DURABLE if another store uses the file through another driver */
export function openWithOneDriver(storeName: string, path: string, Database: SqliteDatabaseClass): SqliteDatabase {
  const probe = new Database(':memory:');
  const library = libraryOf(probe);
  probe.close();
  const fileId = fileIdOf(path);
  checkSameLibrary(storeName, fileId, library);
  const database = new Database(path);
  fileUsers.add({ path: resolve(path), fileId, library, database: new WeakRef(database) });
  return database;
}

/** Like `openWithOneDriver`, for a database that the application has opened at `path`. */
export function useWithOneDriver(storeName: string, path: string, database: SqliteDatabase): void {
  const library = libraryOf(database);
  const fileId = fileIdOf(path);
  checkSameLibrary(storeName, fileId, library);
  const isKnown = [...fileUsers].some((user) => user.database.deref() === database);
  if (!isKnown) fileUsers.add({ path: resolve(path), fileId, library, database: new WeakRef(database) });
}

function checkSameLibrary(storeName: string, fileId: string, library: string): void {
  for (const user of fileUsers) {
    const database = user.database.deref();
    if (database === undefined || isClosed(database) || keptDatabases.has(database)) fileUsers.delete(user);
    else if (user.fileId === fileId && user.library !== library && hasSameFile(user)) {
      throw secondDriverError(storeName, 'another store has opened the file with another driver');
    }
  }
}

/**
 * The file of a store that has picked its own driver. A table of the application shows that the application opens the
 * file too, with a driver that the store cannot know. That table may appear at any time.
 */
export class UnsharedFile {
  readonly database: SqliteDatabase;
  readonly #storeName: string;
  readonly #fileId: string;
  #findTableStatement: SqliteStatement | undefined;

  /** @throws the error of `check` if the file was refused before, so that a retry keeps no further connection open */
  constructor(storeName: string, path: string, Database: SqliteDatabaseClass) {
    this.#storeName = storeName;
    this.#fileId = fileIdOf(path);
    const table = refusedFiles.get(this.#fileId);
    if (table !== undefined) throw this.#refusal(table);
    this.database = openWithOneDriver(storeName, path, Database);
  }

  /** @throws PulseworkError STORE_NOT_DURABLE if the file has a table of the application */
  check(): void {
    const table = this.#findApplicationTable();
    if (table !== undefined) throw this.#refusal(table);
  }

  /** Whether the file has a table of the application, so that the database must stay open. */
  isShared(): boolean {
    // Closing cannot harm a file that is damaged, or that another process has locked.
    ignoreErrors(() => this.#findApplicationTable());
    return keptDatabases.has(this.database);
  }

  #findApplicationTable(): string | undefined {
    this.#findTableStatement ??= toSqliteConnection(this.database).prepare(APPLICATION_TABLE_SQL);
    const [row] = this.#findTableStatement.all();
    if (row === undefined) return undefined;
    const table = String(row['name']);
    refusedFiles.set(this.#fileId, table);
    keptDatabases.add(this.database);
    return table;
  }

  #refusal(table: string): PulseworkError {
    return secondDriverError(this.#storeName, `the file also holds your table ${JSON.stringify(table)}`);
  }
}

/** A new file can get the id of a deleted one, and a wrapper of a database does not say that it is closed. */
function hasSameFile({ path, fileId }: FileUser): boolean {
  return existsSync(path) && fileIdOf(path) === fileId;
}

function fileIdOf(path: string): string {
  const { dev, ino } = statSync(path, { bigint: true });
  return `${dev}:${ino}`;
}

function secondDriverError(storeName: string, finding: string): PulseworkError {
  const danger = "two SQLite drivers in one process lose each other's writes";
  const remedy = 'pass the class that your application opens the file with as "driver", or use another file';
  return new PulseworkError('STORE_NOT_DURABLE', `store "${storeName}": ${finding}, and ${danger}; ${remedy}`);
}
