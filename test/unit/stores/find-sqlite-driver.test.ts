// The choice of the default SQLite driver, and the error when none is available.
import { expect, it } from 'vitest';
import { findLoadedDriverNames, findSqliteDriver } from '../../../src/stores/sqlite/database/find-sqlite-driver.js';

function driverWith(version: string) {
  return class {
    exec(): void {}
    prepare(): object {
      return { get: () => ({ version }) };
    }
    close(): void {}
  };
}

const Works = driverWith('3.51.3');

class HasNoBinary extends Works {
  constructor() {
    super();
    throw new Error('Could not locate the bindings file');
  }
}

function missing(name: string): Error {
  return Object.assign(new Error(`Cannot find package '${name}' imported from here`), { code: 'ERR_MODULE_NOT_FOUND' });
}

const noSuchBuiltin = Object.assign(new Error('No such built-in module: node:sqlite'), {
  code: 'ERR_UNKNOWN_BUILTIN_MODULE',
});

/** Loads from what is given; a package that is not named is not installed. */
function loader(installed: Readonly<Record<string, unknown>>): (name: string) => Promise<unknown> {
  return async (name) => {
    if (installed[name] instanceof Error) throw installed[name];
    if (installed[name] !== undefined) return installed[name];
    throw name === 'node:sqlite' ? noSuchBuiltin : missing(name);
  };
}

it('findSqliteDriver prefers better-sqlite3, then libsql, then node:sqlite', async () => {
  const first = class extends Works {};
  const second = class extends Works {};
  const third = class extends Works {};
  const all = {
    'better-sqlite3': { default: first },
    libsql: { default: second },
    'node:sqlite': { DatabaseSync: third },
  };

  expect(await findSqliteDriver(loader(all))).toBe(first);
  expect(await findSqliteDriver(loader({ ...all, 'better-sqlite3': undefined }))).toBe(second);
  expect(await findSqliteDriver(loader({ 'node:sqlite': all['node:sqlite'] }))).toBe(third);
});

it.for([
  { version: '3.44.5', isFixed: false },
  { version: '3.44.6', isFixed: true },
  { version: '3.45.1', isFixed: false },
  { version: '3.50.6', isFixed: false },
  { version: '3.50.7', isFixed: true },
  { version: '3.51.2', isFixed: false },
  { version: '3.51.3', isFixed: true },
  { version: '3.100.0', isFixed: true },
])('findSqliteDriver prefers SQLite $version to one with the WAL reset bug: $isFixed', async ({ version, isFixed }) => {
  const libsql = driverWith('3.45.1');
  const builtIn = driverWith(version);

  const found = await findSqliteDriver(
    loader({ libsql: { default: libsql }, 'node:sqlite': { DatabaseSync: builtIn } }),
    [],
  );

  expect(found).toBe(isFixed ? builtIn : libsql);
});

it('findSqliteDriver skips a driver that is installed but broken', async () => {
  const installed = { 'better-sqlite3': { default: HasNoBinary }, libsql: { default: Works } };

  expect(await findSqliteDriver(loader(installed))).toBe(Works);
});

it('findSqliteDriver says what to install when there is no driver', async () => {
  await expect(findSqliteDriver(loader({}))).rejects.toMatchObject({
    code: 'PEER_NOT_INSTALLED',
    message: expect.stringContaining('npm install libsql') as string,
  });
});

it('findSqliteDriver names the broken driver when none works, even if only its binary is missing', async () => {
  const broken = { 'better-sqlite3': { default: HasNoBinary } };
  await expect(findSqliteDriver(loader(broken))).rejects.toMatchObject({
    code: 'PEER_NOT_LOADABLE',
    message: expect.stringContaining('"better-sqlite3" is installed but could not be loaded') as string,
  });

  const inside = { libsql: missing('@libsql/linux-x64-gnu') };
  await expect(findSqliteDriver(loader(inside))).rejects.toMatchObject({ code: 'PEER_NOT_LOADABLE' });
});

it('findSqliteDriver finds a working driver in this repository', async () => {
  const Database = await findSqliteDriver();

  new Database(':memory:').close();
});

it('findSqliteDriver keeps a driver with the WAL reset bug if the application has loaded it', async () => {
  const libsql = driverWith('3.45.1');
  const load = loader({ libsql: { default: libsql }, 'node:sqlite': { DatabaseSync: Works } });

  expect(await findSqliteDriver(load, [])).toBe(Works);
  expect(await findSqliteDriver(load, ['libsql'])).toBe(libsql);
});

it('findLoadedDriverNames lists a driver after its import', async () => {
  await import('libsql');

  expect(findLoadedDriverNames()).toContain('libsql');
});
