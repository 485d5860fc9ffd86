// Creating Pulsework's tables in a user's database, alongside existing tables, the user's transactions and other
// processes.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { sqliteAttemptStore, sqliteIdempotencyStore, sqliteMetadataStore, type SqliteDatabase } from 'pulsework/sqlite';
import type { RecordedOutcome } from 'pulsework';
import { FakeClock } from 'pulsework/testing';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { SqliteAttemptStore } from '../../../../../src/stores/sqlite/application/sqlite-attempt-store.js';
import { toSqliteConnection } from '../../../../../src/stores/sqlite/database/sqlite-driver.js';
import { SqliteFile } from '../../../../../src/stores/sqlite/database/sqlite-file.js';
import { resolveSqliteAttemptOptions } from '../../../../../src/stores/sqlite/application/sqlite-table-options.js';
import {
  TABLE_MIGRATIONS,
  createSharedTablesFormat,
} from '../../../../../src/stores/sqlite/application/sqlite-tables.js';
import { defaultSqliteDriver } from '../../../../../src/stores/sqlite/database/default-driver.js';
import { systemClock } from '../../../../../src/system/system-clock.js';
import { everyKey, raceForClaims } from '../../../../support/process/claim-race.js';
import { sqliteDrivers } from '../../../../support/fixtures/metadata-places.js';
import { StoreProcesses } from '../../../../support/process/store-processes.js';

const LEASE = { nowMs: 0, leaseMs: 60_000 };
const SKIPPED: RecordedOutcome = { version: 1, kind: 'skip', reason: 'done' };

let folder: string;
let path: string;
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'pulsework-tables-'));
  path = join(folder, 'service.db');
});
afterEach(() => rmSync(folder, { recursive: true }));

describe.each(Object.entries(sqliteDrivers))(
  "Pulsework's tables in the user's SQLite database (%s)",
  (_name, driver) => {
    let database: SqliteDatabase;
    beforeEach(() => {
      database = new driver(path);
      database.exec('PRAGMA user_version = 7; CREATE TABLE receipt (id)');
    });
    afterEach(() => void database.close());
    const sql = () => toSqliteConnection(database);

    it("leave the user's tables and settings unchanged, and the database open", async () => {
      const settings = [
        'user_version',
        'application_id',
        'journal_mode',
        'synchronous',
        'busy_timeout',
        'locking_mode',
      ];
      const before = settings.map((name) => sql().pragma(name));
      const keys = sqliteIdempotencyStore({ database });
      const attempts = sqliteAttemptStore({ database });
      await keys.claim('k', 'one', LEASE);
      await attempts.open();
      await attempts.close();
      await keys.close();

      expect(settings.map((name) => sql().pragma(name))).toEqual(before);
      expect(sql().prepare('SELECT key FROM pulsework_idempotency').all()).toMatchObject([{ key: 'k' }]);
      expect(sql().prepare('SELECT * FROM receipt').all()).toEqual([]);
    });

    it("are written after the user's open transaction, not inside it", async () => {
      const clock = new FakeClock();
      const keys = sqliteIdempotencyStore({ database, clock });
      const before = keys.claim('before', 'one', LEASE);
      await clock.advanceBy(1);
      await before;
      database.exec('BEGIN; INSERT INTO receipt VALUES (1)');
      const claim = keys.claim('meanwhile', 'one', LEASE);
      await clock.advanceBy(100);
      database.exec('ROLLBACK');
      await clock.advanceBy(100);

      expect(await claim).toEqual({ kind: 'claimed' });
      expect(sql().prepare('SELECT key FROM pulsework_idempotency').all()).toHaveLength(2);
      expect(sql().prepare('SELECT * FROM receipt').all()).toEqual([]);
    });

    it("cannot be written while the user's transaction is open: the write fails with STORE_LOCKED after busyTimeoutMs", async () => {
      const keys = sqliteIdempotencyStore({ database, busyTimeoutMs: 20 });
      await keys.claim('before', 'one', LEASE);
      database.exec('BEGIN');

      await expect(keys.claim('k', 'one', LEASE)).rejects.toMatchObject({
        code: 'STORE_LOCKED',
        message: expect.stringContaining('by an open transaction') as string,
      });
      database.exec('COMMIT');
    });
  },
);

describe("Pulsework's SQLite tables", () => {
  const LATER = [
    ...TABLE_MIGRATIONS,
    'CREATE TABLE pulsework_later (x); INSERT INTO pulsework_later SELECT key FROM pulsework_idempotency',
  ];
  const file = (migrations: readonly string[]): SqliteFile =>
    new SqliteFile({
      storeName: 'sqlite',
      pathOrDatabase: { path },
      exclusive: false,
      busyTimeoutMs: 5_000,
      clock: systemClock,
      format: createSharedTablesFormat(migrations),
    });

  it('from an older version are migrated once with their data, even when opened concurrently', async () => {
    const keys = sqliteIdempotencyStore({ path });
    await keys.claim('kept', 'one', LEASE);
    await keys.close();
    const files = Array.from({ length: 4 }, () => file(LATER));
    const [connection] = await Promise.all(files.map((each) => each.open()));

    expect(connection?.prepare('SELECT x FROM pulsework_later').all()).toMatchObject([{ x: 'kept' }]);
    for (const each of files) await each.close();
  });

  it('from a newer release make the idempotency and attempt stores fail with the found and supported format versions', async () => {
    const newer = file(LATER);
    await newer.open();
    await newer.close();

    const refused = {
      code: 'STORE_FORMAT_UNKNOWN',
      message: expect.stringContaining(
        `have format version ${LATER.length}, but this Pulsework release supports up to version ${TABLE_MIGRATIONS.length}`,
      ) as string,
    };
    const keys = sqliteIdempotencyStore({ path });
    await expect(keys.claim('k', 'one', LEASE)).rejects.toMatchObject(refused);
    await expect(sqliteAttemptStore({ path }).open()).rejects.toMatchObject(refused);
    await keys.close();
  });

  it('make sqliteMetadataStore() reject their file with STORE_FORMAT_UNKNOWN', async () => {
    const keys = sqliteIdempotencyStore({ path });
    await keys.claim('k', 'one', LEASE);
    await keys.close();

    const store = sqliteMetadataStore({ path });
    await expect(store.open()).rejects.toMatchObject({ code: 'STORE_FORMAT_UNKNOWN' });
    await store.close();
  });
});

describe('idempotency keys in SQLite', () => {
  it('are each claimed by exactly one of two competing processes', async () => {
    const processes = new StoreProcesses();
    try {
      const place = { kind: 'sqlite', path } as const;
      const [one = [], other = []] = await raceForClaims(processes, place);

      expect([...one, ...other].sort((a, b) => a - b)).toEqual(everyKey);
      // Both were at it.
      expect(Math.min(one.length, other.length)).toBeGreaterThan(0);
    } finally {
      processes.end();
    }
  });

  it("expire by the machine's clock, not by the caller's time", async () => {
    const keys = sqliteIdempotencyStore({ path });
    await keys.claim('k', 'one', { nowMs: 0, leaseMs: 60_000 });

    const answer = await keys.claim('k', 'two', { nowMs: Number.MAX_SAFE_INTEGER, leaseMs: 60_000 });
    expect(answer).toMatchObject({ kind: 'busy' });
    expect((answer as { readonly remainingMs: number }).remainingMs).toBeGreaterThan(50_000);
    await keys.close();
  });

  it('are removed after they expire, except for a claim that may still be renewed', async () => {
    const keys = sqliteIdempotencyStore({ path });
    await keys.claim('ended', 'one', { nowMs: 0, leaseMs: 0 });
    for (let n = 0; n < 100; n++) {
      await keys.claim(`k${n}`, 'one', LEASE);
      await keys.record(`k${n}`, 'one', SKIPPED, { nowMs: 0, ttlMs: n < 40 ? 0 : 60_000 });
    }
    expect(await keys.renew('ended', 'one', LEASE)).toBe(true);
    await keys.close();

    const [driver] = Object.values(sqliteDrivers);
    const database = new (driver as NonNullable<typeof driver>)(path);
    expect(toSqliteConnection(database).prepare('SELECT count(*) AS n FROM pulsework_idempotency').get()?.['n']).toBe(
      61,
    );
    database.close();
  });

  it('sqliteIdempotencyStore() and sqliteAttemptStore() each report all invalid options in one error', () => {
    expect(() => sqliteIdempotencyStore({ paths: 'x' } as never)).toThrow(
      expect.objectContaining({
        problems: [
          'sqliteIdempotencyStore: unknown option "paths", did you mean "path"?',
          'sqliteIdempotencyStore: set exactly one of "path" (a file) and "database" (an open database)',
        ],
      }) as Error,
    );
    expect(() => sqliteAttemptStore({ path: ':memory:', maxRecords: 0 })).toThrow(/"maxRecords" must.*must be a file/s);
  });
});

describe('the SQLite store for delivery attempt counts', () => {
  function storeOf(host: string, processId: number, takeOverFromOtherHosts = false): SqliteAttemptStore {
    const processes = { host, processId, isAlive: () => false };
    return new SqliteAttemptStore(
      resolveSqliteAttemptOptions({ path, takeOverFromOtherHosts }, processes, systemClock),
    );
  }

  it('fails to open with STORE_LOCKED while a process on another host holds the lock, unless takeover is enabled', async () => {
    const theirs = storeOf('there', 1);
    await theirs.open();
    await theirs.begin('k', { attempt: 2, alone: false });
    await expect(storeOf('here', 1).open()).rejects.toMatchObject({
      code: 'STORE_LOCKED',
      message: expect.stringContaining('process 1 on host there') as string,
    });

    const mine = storeOf('here', 1, true);
    expect(await mine.open()).toEqual({ records: 1, suspects: 1 });
    await mine.close();
    await theirs.close();
  });

  it("takes over the lock of a crashed process with the same pid, and counts that process's unfinished attempt as a crash", async () => {
    const dead = storeOf('here', 1);
    await dead.open();
    await dead.begin('k', { attempt: 1, alone: true });
    // As if the table had been written by an earlier process of this number.
    const Database = defaultSqliteDriver();
    const database = new Database(path);
    database.exec(`UPDATE pulsework_attempt_holder SET token = 'earlier'`);
    database.close();

    const next = storeOf('here', 1);
    await next.open();
    expect(await next.find('k')).toEqual({ attempts: 1, notBeforeMs: undefined, suspect: true, deaths: 1 });
    await next.close();
    await dead.close();
  });
});
