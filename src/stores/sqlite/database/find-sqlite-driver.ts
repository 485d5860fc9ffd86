// Detects an installed SQLite driver. All are optional: the right one depends on the Node version and on whether
// install scripts are allowed.
import { createRequire } from 'node:module';
import { resolve, sep } from 'node:path';
import { PulseworkError, toError } from '../../../core/base/errors.js';
import { toSqliteConnection, type SqliteDatabaseClass } from './sqlite-driver.js';

interface DriverCandidate {
  readonly name: string;
  /** The export that holds the database class. */
  readonly exportName: 'default' | 'DatabaseSync';
}

/** `node:sqlite` is last, because some Node versions print an experimental warning for it. */
const DRIVER_CANDIDATES: readonly DriverCandidate[] = [
  { name: 'better-sqlite3', exportName: 'default' },
  { name: 'libsql', exportName: 'default' },
  { name: 'node:sqlite', exportName: 'DatabaseSync' },
];

/** Without this fix, two processes that write to one file can lose commits. See "The WAL-Reset Bug" in sqlite.org/wal.html. */
const WAL_RESET_FIXES = [
  { from: 3_044_006, before: 3_045_000 },
  { from: 3_050_007, before: 3_051_000 },
  { from: 3_051_003, before: Infinity },
];

const INSTALL_HINT =
  'npm install libsql (no install script), or better-sqlite3 (with its install script allowed), or use Node 22.13 or newer, which has node:sqlite';

/** Read once, because the search loads drivers too, and all stores of a process must pick the same one. */
let applicationDriverNames: readonly string[] | undefined;

/**
 * Returns the first working driver that has the fix for the WAL reset bug or that the application has loaded, or else
 * the first working one. The application may open a store's file, and a second driver would then lose commits.
 * @param load replaces `import` in tests
 * @param loadedNames the drivers that the application has loaded
 * @throws PulseworkError PEER_NOT_INSTALLED if none is installed, or PEER_NOT_LOADABLE if none works
 */
export async function findSqliteDriver(
  load: (name: string) => Promise<unknown> = importByName,
  loadedNames: readonly string[] = (applicationDriverNames ??= findLoadedDriverNames()),
): Promise<SqliteDatabaseClass> {
  const broken: { readonly name: string; readonly cause: Error }[] = [];
  let firstWorking: SqliteDatabaseClass | undefined;
  for (const { name, exportName } of DRIVER_CANDIDATES) {
    try {
      const module = (await load(name)) as Readonly<Record<string, SqliteDatabaseClass>>;
      const found = module[exportName] as SqliteDatabaseClass;
      // Some drivers load their native addon only on first use, so this call also shows that the driver works.
      if (hasWalResetFix(found) || loadedNames.includes(name)) return found;
      firstWorking ??= found;
    } catch (error) {
      const cause = toError(error);
      if (!isModuleNotFound(name, cause)) broken.push({ name, cause });
    }
  }
  if (firstWorking !== undefined) return firstWorking;
  const [first] = broken;
  if (first === undefined) {
    throw new PulseworkError('PEER_NOT_INSTALLED', `"pulsework/sqlite" needs a SQLite driver: ${INSTALL_HINT}`);
  }
  throw new PulseworkError(
    'PEER_NOT_LOADABLE',
    `${JSON.stringify(first.name)} is installed but could not be loaded; install it again with its install script allowed, or use another driver: ${INSTALL_HINT}`,
    { cause: first.cause },
  );
}

/** Both packages are CommonJS, so this cache lists them even after an `import`. It is the same for every path. */
export function findLoadedDriverNames(): readonly string[] {
  const paths = Object.keys(createRequire(resolve(sep)).cache);
  return DRIVER_CANDIDATES.map(({ name }) => name).filter((name) =>
    paths.some((path) => path.includes(`${sep}node_modules${sep}${name}${sep}`)),
  );
}

function hasWalResetFix(Database: SqliteDatabaseClass): boolean {
  const connection = toSqliteConnection(new Database(':memory:'));
  const text = String(connection.prepare('SELECT sqlite_version() AS version').get()?.['version']);
  connection.close();
  const [major = 0, minor = 0, patch = 0] = text.split('.').map(Number);
  const version = major * 1_000_000 + minor * 1_000 + patch;
  return WAL_RESET_FIXES.some(({ from, before }) => version >= from && version < before);
}

/** A variable specifier keeps compilers and bundlers from resolving these optional packages. */
function importByName(name: string): Promise<unknown> {
  return import(name);
}

function isModuleNotFound(name: string, cause: Error): boolean {
  const { code } = cause as { readonly code?: unknown };
  if (code === 'ERR_UNKNOWN_BUILTIN_MODULE') return true;
  // The message has the bare package name only if the package is missing. A missing file has a path.
  const isNotFound = code === 'ERR_MODULE_NOT_FOUND' || code === 'MODULE_NOT_FOUND';
  return isNotFound && new RegExp(`Cannot find (package|module) '${name}'`).test(cause.message);
}
