// Detects an installed SQLite driver. All are optional: the right one depends on the Node version and on whether
// install scripts are allowed.
import { PulseworkError, toError } from '../../../core/base/errors.js';
import type { SqliteDatabaseClass } from './sqlite-driver.js';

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

const INSTALL_HINT =
  'npm install libsql (no install script), or better-sqlite3 (with its install script allowed), or use Node 22.13 or newer, which has node:sqlite';

/**
 * Returns the first driver that can open a database.
 * @param load replaces `import` in tests
 * @throws PulseworkError PEER_NOT_INSTALLED if none is installed, or PEER_NOT_LOADABLE if none works
 */
export async function findSqliteDriver(
  load: (name: string) => Promise<unknown> = importByName,
): Promise<SqliteDatabaseClass> {
  const broken: { readonly name: string; readonly cause: Error }[] = [];
  for (const { name, exportName } of DRIVER_CANDIDATES) {
    try {
      const module = (await load(name)) as Readonly<Record<string, SqliteDatabaseClass>>;
      const found = module[exportName] as SqliteDatabaseClass;
      // Some drivers load their native addon only on first use.
      new found(':memory:').close();
      return found;
    } catch (error) {
      const cause = toError(error);
      if (!isModuleNotFound(name, cause)) broken.push({ name, cause });
    }
  }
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
