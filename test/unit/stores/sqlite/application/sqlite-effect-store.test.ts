// SQLite only: the user's settings, competing writers and failed commits.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { success, topic, type EffectStore } from 'pulsework';
import { sqliteEffects, sqliteOutbox, type SqliteDatabase } from 'pulsework/sqlite';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { toRecordedOutcome } from '../../../../../src/core/formats/recorded-outcome.js';
import { toSqliteConnection } from '../../../../../src/stores/sqlite/database/sqlite-driver.js';
import { sqliteDrivers } from '../../../../support/fixtures/metadata-places.js';

const DONE = toRecordedOutcome(success(), []);
const TIMES = { ttlMs: 60_000, waitMs: 5_000 };
const OFF = 0;
const NORMAL = 1;
const FULL = 2;
const EXTRA = 3;

describe.each(Object.entries(sqliteDrivers))(
  'the SQLite transactional inbox (sqliteEffects, driver %s)',
  (driverName, Database) => {
    function newPlace(settings: readonly string[] = []) {
      const folder = mkdtempSync(join(tmpdir(), 'pulsework-effects-'));
      const path = join(folder, 'service.db');
      const open: SqliteDatabase[] = [];
      const connect = () => {
        const database = new Database(path);
        open.push(database);
        const connection = toSqliteConnection(database);
        for (const setting of settings) connection.pragma(setting);
        return { database, connection };
      };
      onTestFinished(() => {
        for (const database of open) database.close();
        rmSync(folder, { recursive: true });
      });
      return { ...connect(), connect, path };
    }

    /** `own` is the store's connection, which a driver can leak to a handler. */
    async function openStore(wrap = (database: SqliteDatabase) => database) {
      const place = newPlace();
      const own = place.connect().database;
      const driver = new Proxy(Database, {
        construct: (_, [path]: [string]) => (path === place.path ? wrap(own) : new Database(path)),
      });
      const store = sqliteEffects({ path: place.path, driver });
      await store.open();
      return { ...place, own, store };
    }

    async function begunIn(store: EffectStore<SqliteDatabase>) {
      const answer = await store.begin('k', TIMES);
      if (answer.kind !== 'begun') throw new Error(answer.kind);
      return answer.transaction;
    }

    it("refuses the application's own connection, and a path without its driver", () => {
      const { database, path } = newPlace();

      expect(() => sqliteEffects({ database } as never)).toThrow('pass { path, driver } instead');
      expect(() => sqliteEffects({ path } as never)).toThrow('"driver"');
    });

    it("syncs each commit, whatever the application's own settings are", async () => {
      const { store, connection } = await openStore();
      connection.pragma(`synchronous = ${OFF}`);
      const own = toSqliteConnection((await begunIn(store)).tx);

      expect([own.pragma('journal_mode'), own.pragma('synchronous')]).toEqual(['wal', FULL]);
      expect(connection.pragma('synchronous')).toBe(OFF);
    });

    it('prepares no statement for a further transaction', async () => {
      const { store, own } = await openStore();
      await (await begunIn(store)).commit(DONE);
      const prepare = vi.spyOn(own, 'prepare');
      const answer = await store.begin('other', TIMES);
      if (answer.kind === 'begun') await answer.transaction.commit(DONE);

      expect([answer.kind, prepare.mock.calls]).toEqual(['begun', []]);
    });

    it.each(['ROLLBACK', 'ROLLBACK; BEGIN'])(
      'rejects the commit after the handler ran "%s", even if the key has an expired outcome',
      async (sql) => {
        const { store, own: database } = await openStore();
        const begin = async () => {
          const answer = await store.begin('k', { ...TIMES, ttlMs: 0 });
          if (answer.kind !== 'begun') throw new Error(answer.kind);
          return answer.transaction;
        };
        await (await begin()).commit(DONE);
        database.exec('UPDATE pulsework_idempotency SET until_ms = 0');
        const transaction = await begin();
        database.exec(sql);

        await expect(transaction.commit(DONE)).rejects.toThrow(/nothing of this attempt/);
        await transaction.rollback();
      },
    );

    it('blocks a key for at most waitMs after its handler commits the transaction itself and then fails', async () => {
      const { store, own: database } = await openStore();
      const transaction = await begunIn(store);
      database.exec('COMMIT');
      await transaction.rollback();

      const answer = await store.begin('k', TIMES);

      if (answer.kind === 'begun') await answer.transaction.rollback();
      expect(answer.kind).not.toBe('recorded');
      expect(answer.kind === 'busy' ? answer.remainingMs : 0).toBeLessThanOrEqual(TIMES.waitMs);
    });

    it('keeps the outcome of a handler that has committed through the database itself', async () => {
      const { store, own: database } = await openStore();
      const transaction = await begunIn(store);
      database.exec('COMMIT');
      await transaction.commit(DONE);

      expect(await store.begin('k', TIMES)).toEqual({ kind: 'recorded', outcome: DONE });
    });

    it('waits at most waitMs for another writer, without blocking the event loop', async () => {
      const { store, connect } = await openStore();
      const other = connect();
      other.connection.exec('BEGIN IMMEDIATE');
      const startedMs = performance.now();
      expect(await store.begin('k', { ...TIMES, waitMs: 50 })).toEqual({ kind: 'busy', remainingMs: 50 });
      expect(performance.now() - startedMs).toBeLessThan(TIMES.waitMs);
      other.connection.exec('ROLLBACK');
      expect(await store.begin('k', TIMES)).toMatchObject({ kind: 'begun' });
    });

    it.each(['OFF', 'MEMORY'])('the outbox rejects the crash-unsafe journal_mode = %s', async (mode) => {
      const { database, connection } = newPlace();
      // By default, better-sqlite3 ignores a request to turn the journal off.
      if (driverName === 'better-sqlite3') (database as SqliteDatabase & { unsafeMode(): void }).unsafeMode();
      // So does node:sqlite in its defensive mode, which is the default since Node 24.
      (database as { enableDefensive?(isOn: boolean): void }).enableDefensive?.(false);
      connection.pragma(`journal_mode = ${mode}`);
      await expect(sqliteOutbox({ database }).open()).rejects.toThrow(/PRAGMA journal_mode = WAL/);
    });

    it('reports an unknown commit outcome after a disk error, and the next transaction can begin', async () => {
      let fails = false;
      const { store } = await openStore((database) =>
        failing(database, (sql) => {
          if (sql !== 'COMMIT' || !fails) return;
          fails = false;
          throw Object.assign(new Error('disk I/O error'), { code: 'SQLITE_IOERR_FSYNC' });
        }),
      );
      const transaction = await begunIn(store);
      fails = true;
      await expect(transaction.commit(DONE)).rejects.toMatchObject({ code: 'STORE_COMMIT_UNKNOWN' });
      await transaction.rollback();
      expect(await store.begin('k', TIMES)).toMatchObject({ kind: 'begun' });
    });

    it("lets the outbox relay claim messages only after the user's transaction ends, and commits the claim with synchronous = EXTRA", async () => {
      const { database, connection } = newPlace(['journal_mode = WAL', 'synchronous = 1']);
      const commits: unknown[] = [];
      const watched = failing(database, (sql) => {
        if (sql === 'COMMIT') commits.push(connection.pragma('synchronous'));
      });
      const outbox = sqliteOutbox({ database: watched });
      await outbox.open();
      const lead = await outbox.store.lead();
      database.exec('BEGIN');
      outbox.add(watched, topic<string>('receipts').message('one'));
      commits.length = 0;
      const claiming = lead?.claim({ limit: 10, exceptTopics: [], nowMs: Date.now() });
      for (let turn = 0; turn < 10; turn++) await new Promise((resolve) => void setImmediate(resolve));
      expect(commits).toEqual([]);
      database.exec('COMMIT');
      expect(await claiming).toHaveLength(1);
      expect(commits).toEqual([EXTRA]);
      expect(connection.pragma('synchronous')).toBe(NORMAL);
    });
  },
);

/** The database, where `before` is called with each statement that is executed without parameters. */
function failing(database: SqliteDatabase, before: (sql: string) => void): SqliteDatabase {
  const { pragma } = database as unknown as { pragma?: (source: string) => unknown };
  return {
    exec: (sql) => {
      before(sql);
      return database.exec(sql);
    },
    prepare: (sql) => database.prepare(sql),
    close: () => database.close(),
    ...(pragma === undefined ? {} : { pragma: (source: string) => pragma.call(database, source) }),
  };
}
