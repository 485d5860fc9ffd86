// The SQLite metadata store's handling of its file and driver. The conformance cases cover the rest.
import { existsSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  sqliteMetadataStore,
  type MetadataStore,
  type SqliteDatabase,
  type SqliteDatabaseClass,
  type SqliteMetadataStoreOptions,
} from 'pulsework/sqlite';
import { FakeClock } from 'pulsework/testing';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { SqliteFile } from '../../../../../src/stores/sqlite/database/sqlite-file.js';
import { MIGRATIONS, createFileFormat } from '../../../../../src/stores/sqlite/database/sqlite-format.js';
import { systemClock } from '../../../../../src/system/system-clock.js';
import { sqliteDrivers } from '../../../../support/fixtures/metadata-places.js';
import { skipWithoutUnixFeature } from '../../../../support/platform.js';

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);
const NOTHING = bytes('');

let folder: string;
let path: string;
const stores: { close(): Promise<void> }[] = [];

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'pulsework-sqlite-'));
  path = join(folder, 'store.db');
});

afterEach(async () => {
  for (const store of stores.splice(0)) await store.close();
  rmSync(folder, { recursive: true });
});

function newStore(options: SqliteMetadataStoreOptions = { path }): MetadataStore {
  const store = sqliteMetadataStore({ busyTimeoutMs: 50, ...options });
  stores.push(store);
  return store;
}

async function opened(options?: SqliteMetadataStoreOptions): Promise<MetadataStore> {
  const store = newStore(options);
  await store.open();
  return store;
}

/** `Database` of libsql that runs `before` ahead of each statement given to `exec`. */
function watched(before: (sql: string) => void): SqliteDatabaseClass {
  const Database = sqliteDrivers['libsql'] as SqliteDatabaseClass;
  return class extends Database {
    override exec(sql: string): unknown {
      before(sql);
      return super.exec(sql);
    }
  };
}

/** What a driver throws. */
function sqliteFailure(code: string): Error {
  return Object.assign(new Error(`played ${code}`), { code });
}

describe.each(Object.entries(sqliteDrivers))('a metadata store in SQLite (%s)', (_name, driver) => {
  it('keeps its entries and continues its counters after a reopen', async () => {
    const first = await opened({ path, driver });
    await first.put('/a', bytes('1'), { indexes: [{ index: 'i', key: 'k' }] });
    const { path: appended, version } = await first.append('/s', bytes('2'));
    await first.delete(appended);
    await first.close();
    const second = await opened({ path, driver });

    expect(await second.scanIndex({ index: 'i' })).toMatchObject([{ path: '/a', key: 'k' }]);
    expect(await second.put('/b', NOTHING)).toBeGreaterThan(version);
    expect((await second.append('/s', NOTHING)).path > appended).toBe(true);
  });

  it("reads entries written by another store on the same file, and notifies watchers of that store's appends", async () => {
    const one = await opened({ path, driver, pollIntervalMs: 1 });
    const other = await opened({ path, driver });
    let calls = 0;
    let hear: () => void = () => undefined;
    const heard = new Promise<void>((resolve) => (hear = resolve));
    await one.watch('/s', () => {
      calls += 1;
      hear();
    });
    await other.append('/t', NOTHING);
    const { path: appended } = await other.append('/s', bytes('x'));
    await heard;

    expect((await one.get(appended))?.path).toBe(appended);
    expect(calls).toBe(1);
  });

  it('is locked while an exclusive store has it open', async () => {
    const holder = await opened({ path, driver, exclusive: true });
    await holder.put('/a', NOTHING);
    await expect(newStore({ path, driver }).open()).rejects.toMatchObject({ code: 'STORE_LOCKED' });
    await holder.close();

    expect(await (await opened({ path, driver, exclusive: true })).get('/a')).toBeDefined();
  });

  it('accepts an open database and leaves it open', async () => {
    const database = new driver(path);
    const store = await opened({ database });
    await store.put('/a', NOTHING);
    await store.close();
    database.exec('CREATE TABLE mine (x)');
    database.close();

    expect(existsSync(path)).toBe(true);
  });

  it('waits for another writer, and fails with STORE_LOCKED and no change after busyTimeoutMs', async () => {
    const store = await opened({ path, driver, busyTimeoutMs: 30 });
    const patient = await opened({ path, driver, busyTimeoutMs: 60_000 });
    const other = new driver(path);
    other.exec('BEGIN IMMEDIATE');
    await expect(store.put('/a', NOTHING)).rejects.toMatchObject({ code: 'STORE_LOCKED' });
    const waiting = patient.put('/b', NOTHING);
    await expect(store.put('/c', NOTHING)).rejects.toMatchObject({ code: 'STORE_LOCKED' });
    other.exec('COMMIT');
    other.close();
    await waiting;

    expect((await store.scan({})).map((entry) => entry.path)).toEqual(['/b']);
  });

  it("fails to open a missing folder, a non-database file or another application's database, and does not modify that database", async () => {
    const missing = newStore({ path: join(folder, 'none', 'store.db'), driver });
    await expect(missing.open()).rejects.toMatchObject({ code: 'STORE_NOT_WRITABLE' });
    const garbage = join(folder, 'garbage');
    writeFileSync(garbage, 'no database at all. '.repeat(200));
    await expect(newStore({ path: garbage, driver }).open()).rejects.toMatchObject({ code: 'STORE_FORMAT_UNKNOWN' });

    const others = new driver(path);
    others.exec('CREATE TABLE theirs (x)');
    others.close();
    const before = readFileSync(path);
    await expect(newStore({ path, driver }).open()).rejects.toMatchObject({
      code: 'STORE_FORMAT_UNKNOWN',
      message: expect.stringContaining('not created by Pulsework') as string,
    });
    expect(readFileSync(path).equals(before)).toBe(true);
  });

  it('reports a full database as STORE_FULL and keeps confirmed writes', async () => {
    const database = new driver(path);
    const store = await opened({ database });
    await store.put('/a', new Uint8Array(20_000));
    const limit = database.prepare('PRAGMA max_page_count = 12') as { get(): unknown };
    limit.get();
    await expect(store.put('/b', new Uint8Array(50_000))).rejects.toMatchObject({ code: 'STORE_FULL' });
    await store.put('/c', NOTHING);

    expect((await store.scan({})).map((entry) => entry.path)).toEqual(['/a', '/c']);
    await store.close();
    database.close();
  });
});

describe('a SQLite metadata file', () => {
  const NEXT = [...MIGRATIONS, 'CREATE TABLE later (x); INSERT INTO later SELECT path FROM metadata_entry'];
  const file = (migrations: readonly string[]): SqliteFile => {
    const opening = new SqliteFile({
      storeName: `sqlite ${path}`,
      pathOrDatabase: { path, driver: undefined },
      exclusive: false,
      busyTimeoutMs: 50,
      clock: systemClock,
      format: createFileFormat(migrations),
    });
    stores.push(opening);
    return opening;
  };

  it('from an older version is migrated once, with its data', async () => {
    const old = await opened();
    await old.put('/kept', NOTHING);
    await old.close();
    for (let again = 0; again < 2; again++) {
      const connection = await file(NEXT).open();
      expect(connection.prepare('SELECT x FROM later').all()).toMatchObject([{ x: '/kept' }]);
      expect(connection.pragma('user_version')).toBe(NEXT.length);
    }
  });

  it('from a newer Pulsework release is rejected and left unchanged, and the error names the found and supported versions', async () => {
    const newer = file(NEXT);
    await newer.open();
    await newer.close();

    await expect(newStore().open()).rejects.toMatchObject({
      code: 'STORE_FORMAT_UNKNOWN',
      message: expect.stringContaining(
        `it has format version ${NEXT.length}, but this Pulsework release supports up to version ${MIGRATIONS.length}`,
      ) as string,
    });
    const again = file(NEXT);
    expect((await again.open()).pragma('user_version')).toBe(NEXT.length);
  });

  it('is not left locked after it is rejected, even in exclusive mode', async () => {
    const newer = file(NEXT);
    await newer.open();
    await newer.close();
    await expect(newStore({ path, exclusive: true }).open()).rejects.toMatchObject({ code: 'STORE_FORMAT_UNKNOWN' });

    const again = file(NEXT);
    expect((await again.open()).pragma('user_version')).toBe(NEXT.length);
  });

  it('stays at its old version and still opens after a failed migration', async () => {
    const old = await opened();
    await old.put('/kept', NOTHING);
    await old.close();
    await expect(file([...MIGRATIONS, 'CREATE TABLE half (x); NO SUCH WORD']).open()).rejects.toMatchObject({
      code: 'STORE_FAILED',
    });

    const reopened = await opened();
    expect(await reopened.get('/kept')).toBeDefined();
    const connection = await file(MIGRATIONS).open();
    expect(connection.prepare("SELECT 1 FROM sqlite_schema WHERE name = 'half'").get()).toBeUndefined();
  });
});

describe('the SQLite metadata store', () => {
  it('groups up to 500 writes of one event loop turn into a transaction', async () => {
    const statements: string[] = [];
    const store = await opened({ path, driver: watched((sql) => statements.push(sql)) });
    statements.length = 0;
    await Promise.all(Array.from({ length: 100 }, (_, n) => store.put(`/${n}`, NOTHING)));
    expect(statements).toEqual(['BEGIN IMMEDIATE', 'COMMIT']);

    statements.length = 0;
    await Promise.all(Array.from({ length: 501 }, (_, n) => store.put(`/${n}`, NOTHING)));
    expect(statements).toEqual(['BEGIN IMMEDIATE', 'COMMIT', 'BEGIN IMMEDIATE', 'COMMIT']);
  });

  it.each([
    ['SQLITE_FULL', 'STORE_FULL'],
    ['SQLITE_READONLY', 'STORE_NOT_WRITABLE'],
    ['SQLITE_ERROR', 'STORE_FAILED'],
    ['SQLITE_CORRUPT_VTAB', 'STORE_FORMAT_UNKNOWN'],
  ])('fails all writes of a transaction whose commit gets %s with %s, and applies none', async (given, code) => {
    let failing = false;
    const driver = watched((sql) => {
      if (failing && sql === 'COMMIT') throw sqliteFailure(given);
    });
    const store = await opened({ path, driver });
    await store.put('/before', NOTHING);
    failing = true;
    const ends = await Promise.allSettled([store.put('/a', NOTHING), store.put('/b', NOTHING, { expectedVersion: 9 })]);
    failing = false;
    await store.put('/after', NOTHING);

    for (const end of ends) expect(end).toMatchObject({ status: 'rejected', reason: { code } });
    expect((await store.scan({})).map((entry) => entry.path)).toEqual(['/after', '/before']);
  });

  it('rejects all calls after a disk error until it is reopened', async () => {
    let failing = false;
    const driver = watched((sql) => {
      if (failing && sql === 'COMMIT') throw sqliteFailure('SQLITE_IOERR_FSYNC');
    });
    const store = await opened({ path, driver });
    await store.put('/before', NOTHING);
    failing = true;
    await expect(store.put('/a', NOTHING)).rejects.toMatchObject({ code: 'STORE_FAILED' });
    failing = false;

    await expect(store.put('/b', NOTHING)).rejects.toMatchObject({ code: 'STORE_FAILED' });
    await expect(store.get('/before')).rejects.toMatchObject({ code: 'STORE_FAILED' });
    await store.close();
    expect(await (await opened()).get('/before')).toBeDefined();
  });

  it('uses WAL and synchronous FULL', async () => {
    const Database = sqliteDrivers['libsql'] as SqliteDatabaseClass;
    const database = new Database(path) as SqliteDatabase & { pragma(source: string): readonly object[] };
    const store = await opened({ database });

    expect(database.pragma('journal_mode')).toMatchObject([{ journal_mode: 'wal' }]);
    expect(database.pragma('synchronous')).toMatchObject([{ synchronous: 2 }]);
    await store.close();
    database.close();
  });
});

it('the SQLite metadata store creates its file with owner-only permissions', async (context) => {
  skipWithoutUnixFeature(context, 'permissions');
  await opened();

  expect(statSync(path).mode & 0o777).toBe(0o600);
});

it('the SQLite metadata store polls for new log entries only while a watch is open, and never in exclusive mode', async () => {
  const clock = new FakeClock();
  const shared = await opened({ path, clock });
  const watch = await shared.watch('/s', () => undefined);
  expect(clock.pendingTimers).toEqual([100]);
  watch.close();
  expect(clock.pendingTimers).toEqual([]);
  await shared.close();

  const alone = await opened({ path, clock, exclusive: true });
  await alone.watch('/s', () => undefined);
  expect(clock.pendingTimers).toEqual([]);
  const appended = alone.append('/s', NOTHING);
  await clock.advanceBy(0);
  await appended;
});

it('sqliteMetadataStore() reports all invalid options together', () => {
  const wrong = { path: '', drivr: 1, busyTimeoutMs: -1, pollIntervalMs: 0, exclusive: 'yes', database: {} };

  expect(() => sqliteMetadataStore(wrong as unknown as SqliteMetadataStoreOptions)).toThrow(
    expect.objectContaining({
      problems: [
        expect.stringContaining('unknown option "drivr", did you mean "driver"?'),
        expect.stringContaining('"path" must be a non-empty string'),
        expect.stringContaining('"database" must be an open SQLite database'),
        expect.stringContaining('"busyTimeoutMs"'),
        expect.stringContaining('"exclusive" must be true or false'),
        expect.stringContaining('"pollIntervalMs"'),
        expect.stringContaining('set exactly one of "path" (a file) and "database"'),
      ] as string[],
    }) as Error,
  );
  expect(() => sqliteMetadataStore({ path: ':memory:' })).toThrow(/"path" must be a file/);
  expect(() => sqliteMetadataStore({})).toThrow(/set exactly one of "path"/);
});
