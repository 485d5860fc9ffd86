// What becomes of the statements on the `tx` of `sqliteEffects`, during and after its attempt.
import { success, topic } from 'pulsework';
import { sqliteEffects, sqliteOutbox, type SqliteDatabase } from 'pulsework/sqlite';
import { FakeClock } from 'pulsework/testing';
import { describe, expect, it } from 'vitest';
import { toRecordedOutcome } from '../../../../../src/core/formats/recorded-outcome.js';
import { runWithTx } from '../../../../../src/system/transaction-run.js';
import { sqliteDrivers } from '../../../../support/fixtures/metadata-places.js';
import { sqliteFileForTest } from '../../../../support/fixtures/sqlite-file.js';

type Row = Record<string, unknown>;

interface Statement {
  run(...values: unknown[]): { changes: number };
  get(...values: unknown[]): Row | undefined;
  all(...values: unknown[]): Row[];
  iterate(...values: unknown[]): IterableIterator<Row>;
}

interface Database extends SqliteDatabase {
  prepare(sql: string): Statement;
  transaction(work: () => void): () => void;
  createTagStore(): { run(strings: TemplateStringsArray, ...values: unknown[]): unknown };
}

const DONE = toRecordedOutcome(success(), []);
const INSERT = 'INSERT INTO lines VALUES (?)';

const add = (tx: Database, name: string) => tx.prepare(INSERT).run(name);

const WRITES: Record<string, (tx: Database) => unknown> = {
  run: (tx) => add(tx, 'late'),
  exec: (tx) => tx.exec(`INSERT INTO lines VALUES ('late')`),
  get: (tx) => tx.prepare(`${INSERT} RETURNING name`).get('late'),
  all: (tx) => tx.prepare(`${INSERT} RETURNING name`).all('late'),
  iterate: (tx) => tx.prepare(`${INSERT} RETURNING name`).iterate('late').next(),
  'a text with its own transaction': (tx) => tx.exec(`BEGIN; INSERT INTO lines VALUES ('late'); COMMIT`),
  'a transaction of several calls': (tx) => [tx.exec('BEGIN'), add(tx, 'late'), tx.prepare('COMMIT').run()],
  "the driver's own helper": (tx) =>
    'transaction' in tx
      ? tx.transaction(() => add(tx, 'late'))()
      : (tx as Database).createTagStore().run`INSERT INTO lines VALUES (${'late'})`,
};

describe.each(Object.entries(sqliteDrivers))('on %s', (driverName, Driver) => {
  async function openShop() {
    const { database, file } = sqliteFileForTest(Driver as new (path: string) => Database);
    database.exec(`CREATE TABLE lines (name TEXT UNIQUE);
      CREATE TRIGGER refuse BEFORE INSERT ON lines WHEN new.name = 'fatal' BEGIN SELECT RAISE(ROLLBACK, 'refused'); END`);
    const clock = new FakeClock();
    const store = sqliteEffects({ ...file, clock });
    await store.open();
    let count = 0;
    const begin = async () => {
      count += 1;
      const answer = await store.begin(`key ${count}`, { ttlMs: 60_000, waitMs: 1_000 });
      if (answer.kind !== 'begun') expect.unreachable();
      const { transaction } = answer;
      const tx = transaction.tx as Database;
      return {
        tx,
        commit: () => transaction.commit(DONE),
        rollback: () => transaction.rollback(),
        /** Ends the attempt's handler, which leaves `work` behind. @returns a function that runs that work */
        async leaveBehind(work: () => unknown) {
          const start = Promise.withResolvers<void>();
          const [done] = await runWithTx(tx, () => [start.promise.then(work)]);
          return () => (start.resolve(), done);
        },
      };
    };
    const lines = () =>
      database
        .prepare('SELECT name FROM lines ORDER BY name')
        .all()
        .map(({ name }) => name);
    return { database, clock, begin, lines };
  }

  it.for(Object.entries(WRITES))('after a rollback, nothing is stored by %s', async ([, write]) => {
    const { begin, lines } = await openShop();
    const failed = await begin();
    const writeBetween = await failed.leaveBehind(() => write(failed.tx));
    const writeDuringNext = await failed.leaveBehind(() => write(failed.tx));
    await failed.rollback();

    await writeBetween();
    const next = await begin();
    add(next.tx, 'before');
    await writeDuringNext();
    add(next.tx, 'next');
    await next.commit();

    expect(lines()).toEqual(['before', 'next']);
  });

  it('a discarded write gets its result, and does not throw if it conflicts with a stored row', async () => {
    const { begin } = await openShop();
    const failed = await begin();
    const writeLate = await failed.leaveBehind(() => [add(failed.tx, 'a').changes, add(failed.tx, 'b').changes]);
    await failed.rollback();
    const next = await begin();
    add(next.tx, 'a');
    await next.commit();

    expect(await writeLate()).toEqual([0, 1]);
    expect(failed.tx.prepare('SELECT name FROM lines').all()).toMatchObject([{ name: 'a' }]);
  });

  it.for(Object.entries(WRITES))(
    'code outside every handler gets an error if it writes on a rolled-back tx with %s',
    async ([, write]) => {
      const { begin, lines } = await openShop();
      const failed = await begin();
      await failed.rollback();

      expect(() => write(failed.tx)).toThrow('belongs to an earlier message');
      expect(lines()).toEqual([]);
    },
  );

  it('code outside every handler can read on a rolled-back tx with a query that begins with WITH', async (context) => {
    context.skip(driverName !== 'better-sqlite3', 'only better-sqlite3 reports whether a statement writes');
    const { database, begin } = await openShop();
    add(database, 'a');
    const failed = await begin();
    await failed.rollback();

    const query = failed.tx.prepare('WITH names AS (SELECT name FROM lines) SELECT name FROM names');

    expect(query.all()).toEqual([{ name: 'a' }]);
  });

  it.for([`${INSERT} RETURNING name`, 'SELECT ?'])(
    'an unfinished iterator of "%s" ends with the rollback',
    async (sql) => {
      const { begin, lines } = await openShop();
      const failed = await begin();
      const rows = failed.tx.prepare(sql).iterate('late');
      await failed.rollback();

      expect([...rows]).toEqual([]);
      await (await begin()).commit();
      expect(lines()).toEqual([]);
    },
  );

  it.for([
    { cause: 'a trigger', fail: ({ tx }: Attempt) => add(tx, 'fatal') },
    { cause: 'a conflict clause', fail: ({ tx }: Attempt) => tx.exec(`INSERT OR ROLLBACK INTO lines VALUES ('a')`) },
    {
      cause: 'a full database',
      fail: ({ tx }: Attempt) => tx.exec('PRAGMA max_page_count = 1; INSERT INTO blobs VALUES (zeroblob(1000000))'),
    },
  ])('nothing is stored after SQLite has rolled back for $cause', async ({ fail }) => {
    const { database, begin, lines } = await openShop();
    database.exec('CREATE TABLE blobs (bytes BLOB)');
    const attempt = await begin();
    add(attempt.tx, 'a');

    expect(() => fail(attempt)).toThrow(/refused|UNIQUE|full/);
    await runWithTx(attempt.tx, () => add(attempt.tx, 'fee'));

    await expect(attempt.commit()).rejects.toThrow('rolled back before its commit');
    await attempt.rollback();
    expect(lines()).toEqual([]);
  });

  it.for(['commit', 'rollback'] as const)('a later handler cannot use a tx that was kept after a %s', async (end) => {
    const { begin, lines } = await openShop();
    const first = await begin();
    const insert = first.tx.prepare(INSERT);
    await first[end]();
    const next = await begin();

    for (const write of [() => insert.run('statement'), () => add(first.tx, 'tx')]) {
      await expect(runWithTx(next.tx, write)).rejects.toThrow('belongs to an earlier message');
    }
    await next.commit();
    expect(lines()).toEqual([]);
  });

  it('a shared timer cannot write into the open attempt through a kept tx', async () => {
    const { begin, lines } = await openShop();
    const first = await begin();
    const insert = first.tx.prepare(INSERT);
    await first.commit();
    const next = await begin();

    expect(() => insert.run('during')).toThrow('belongs to an earlier message');
    await next.rollback();
    insert.run('idle');

    expect(lines()).toEqual(['idle']);
  });

  it("a rollback cannot remove a write on the application's own connection", async () => {
    const { database, begin, lines } = await openShop();
    database.exec('PRAGMA busy_timeout = 0');
    const attempt = await begin();

    expect(() => add(database, 'during')).toThrow('locked');
    await attempt.rollback();
    add(database, 'after');

    expect(lines()).toEqual(['after']);
  });

  it("a failed attempt's kept statement throws if another attempt may be waiting for its write", async () => {
    const { begin, lines } = await openShop();
    const failed = await begin();
    const insert = failed.tx.prepare(INSERT);
    const writeBetween = await failed.leaveBehind(() => insert.run('between'));
    const writeDuringNext = await failed.leaveBehind(() => insert.run('during'));
    await failed.rollback();
    await writeBetween();
    const next = await begin();

    await expect(writeDuringNext()).rejects.toThrow('belongs to an earlier message');
    await next.commit();
    expect(lines()).toEqual([]);
  });

  it("a handler's late write survives the rollback of the next attempt", async () => {
    const { begin, lines } = await openShop();
    const first = await begin();
    const insert = first.tx.prepare(INSERT);
    const writeLate = await first.leaveBehind(() => insert.run('forgotten await'));
    await first.commit();
    const next = await begin();

    await writeLate();
    await next.rollback();

    expect(lines()).toEqual(['forgotten await']);
  });

  it('a handler with another database cannot use a rolled-back tx', async () => {
    const { begin } = await openShop();
    const failed = await begin();
    await failed.rollback();

    await expect(runWithTx({}, () => add(failed.tx, 'a'))).rejects.toThrow('belongs to an earlier message');
  });

  it.for(['commit', 'rollback'] as const)(
    'the late writes of a committed attempt are stored once, although the next attempt ends with a %s',
    async (end) => {
      const { begin, lines } = await openShop();
      const first = await begin();
      const writeLate = await first.leaveBehind(() => {
        const values = { name: 'late 1' };
        const insert = first.tx.prepare('INSERT INTO lines VALUES (:name)');
        insert.run(values);
        values.name = 'late 2';
        insert.run(values);
      });
      await first.commit();
      const next = await begin();

      await writeLate();
      await next[end]();

      expect(lines()).toEqual(['late 1', 'late 2']);
    },
  );

  it.for([{ hasNext: false }, { hasNext: true }])('a late transaction can roll back (%o)', async ({ hasNext }) => {
    const { begin, lines } = await openShop();
    const first = await begin();
    const { tx } = first;
    const writeLate = await first.leaveBehind(() => {
      for (const end of ['COMMIT', 'ROLLBACK']) {
        tx.exec('BEGIN');
        add(tx, end);
        tx.exec(end);
      }
    });
    await first.commit();
    const next = hasNext ? await begin() : undefined;

    await writeLate();
    const failure = await next?.commit().catch(String);
    await next?.rollback();

    expect(failure ?? '').toMatch(hasNext ? 'rolled back through tx' : /^$/);
    expect(lines()).toEqual(['COMMIT']);
  });

  it("a library's BEGIN and COMMIT join the attempt", async () => {
    const { begin, lines } = await openShop();
    for (const end of ['commit', 'rollback'] as const) {
      const attempt = await begin();
      attempt.tx.prepare('begin immediate').run();
      add(attempt.tx, end);
      attempt.tx.exec('COMMIT /* tag */;');
      await attempt[end]();
    }

    expect(lines()).toEqual(['commit']);
  });

  it("the commit waits for a library's open transaction, and fails if that does not end", async () => {
    const { clock, begin, lines } = await openShop();
    const patient = await begin();
    patient.tx.exec('BEGIN');
    const committing = patient.commit();
    await clock.advanceBy(4_000);
    add(patient.tx, 'in time');
    patient.tx.exec('COMMIT');
    await committing;

    const stuck = await begin();
    stuck.tx.exec('BEGIN');
    add(stuck.tx, 'half');
    const failure = stuck.commit().catch(String);
    await clock.advanceBy(5_000);

    expect(await failure).toMatch('a BEGIN on tx has no COMMIT');
    await stuck.rollback();
    expect(lines()).toEqual(['in time']);
  });

  it('a text that would end the transaction is refused before any of it runs', async () => {
    const { begin, lines } = await openShop();
    const attempt = await begin();

    expect(() => attempt.tx.exec(`INSERT INTO lines VALUES ('a'); COMMIT`)).toThrow('would end the transaction');

    await attempt.commit();
    expect(lines()).toEqual([]);
  });

  it('a caught failure of transaction() undoes only its own writes', async (context) => {
    context.skip(driverName !== 'better-sqlite3', 'only better-sqlite3 nests transaction() with a savepoint');
    const { begin, lines } = await openShop();
    const { tx, commit } = await begin();
    add(tx, 'a');

    expect(tx.transaction(() => [add(tx, 'b'), add(tx, 'a')])).toThrow('UNIQUE');

    await commit();
    expect(lines()).toEqual(['a']);
  });

  it('a late outbox.add shares the fate of its attempt', async () => {
    const { database, clock, begin } = await openShop();
    const outbox = sqliteOutbox({ database, clock });
    await outbox.open();

    for (const end of ['commit', 'rollback'] as const) {
      const attempt = await begin();
      const addLate = await attempt.leaveBehind(() => outbox.add(attempt.tx, topic(end).message(1)));
      await attempt[end]();
      await addLate();
    }

    expect(database.prepare('SELECT topic FROM pulsework_outbox').all()).toMatchObject([{ topic: 'commit' }]);
  });

  it("the view leaves the user's database unchanged, and never hands it out", async () => {
    const { database, begin } = await openShop();
    const keys = Reflect.ownKeys(database);
    const { tx } = await begin();

    Object.assign(tx, { orm: 1 });

    expect(tx).toBeInstanceOf(Driver);
    expect(Reflect.ownKeys(database)).toEqual(keys);
    expect([tx.exec('SELECT 1'), Reflect.get(tx.prepare(INSERT), 'database')].includes(database)).toBe(false);
  });
});

interface Attempt {
  readonly tx: Database;
}
