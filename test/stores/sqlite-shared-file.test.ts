// Stores on two connections to one file.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { topic } from 'pulsework';
import { sqliteEffects, sqliteOutbox, sqliteWorkflowStore } from 'pulsework/sqlite';
import { FakeClock } from 'pulsework/testing';
import { expect, it, onTestFinished } from 'vitest';
import { toSqliteConnection } from '../../src/stores/sqlite/database/sqlite-driver.js';
import { sqliteDrivers } from '../support/fixtures/metadata-places.js';
import { sqliteFileForTest } from '../support/fixtures/sqlite-file.js';

const TIMES = { ttlMs: 600_000, waitMs: 1_000 };

it.for(Object.entries(sqliteDrivers))(
  'the outbox relay claims rows between two inbox transactions on one file, without blocking the event loop (%s)',
  async ([, Database]) => {
    const folder = mkdtempSync(join(tmpdir(), 'pulsework-shared-'));
    onTestFinished(() => rmSync(folder, { recursive: true }));
    const connect = () => {
      const connection = new Database(join(folder, 'app.db'));
      onTestFinished(() => void connection.close());
      connection.exec('PRAGMA journal_mode = WAL; PRAGMA busy_timeout = 5000');
      return connection;
    };
    const database = connect();
    const busyTimeout = () => toSqliteConnection(database).pragma('busy_timeout');
    const timeoutsAtBegin = new Set<unknown>();
    const exec = database.exec.bind(database);
    database.exec = (sql) => {
      if (sql.startsWith('BEGIN')) timeoutsAtBegin.add(busyTimeout());
      return exec(sql);
    };
    const clock = new FakeClock();
    const outbox = sqliteOutbox({ database, clock });
    const effects = sqliteEffects({ path: join(folder, 'app.db'), driver: Database, clock });
    await outbox.open();
    await effects.open();
    exec('BEGIN');
    outbox.add(database, topic('mails').message(1));
    exec('COMMIT');
    const [lead] = await Promise.all([outbox.store.lead(), clock.advanceBy(1)]);

    const first = await effects.begin('first', TIMES);
    const beginningSecond = effects.begin('second', TIMES);
    let claimed = 0;
    void lead?.claim({ limit: 9, exceptTopics: [], nowMs: 0 }).then((rows) => (claimed = rows.length));
    await clock.advanceBy(1);
    expect(claimed).toBe(0);
    if (first.kind !== 'begun') expect.unreachable();
    await first.transaction.commit({ version: 1, kind: 'success', messages: [] });
    const second = await beginningSecond;
    await clock.advanceBy(100);

    expect([claimed, [...timeoutsAtBegin], busyTimeout()]).toEqual([1, [0], 5_000]);
    if (second.kind !== 'begun') expect.unreachable();
    await second.transaction.rollback();
  },
);

it('two inbox stores on one file take turns during a backlog', async () => {
  const { file } = sqliteFileForTest(sqliteDrivers['libsql']!);
  const clock = new FakeClock();
  const stores = { orders: sqliteEffects({ ...file, clock }), mails: sqliteEffects({ ...file, clock }) };
  await stores.orders.open();
  await stores.mails.open();
  const handled: string[] = [];
  const handle = async (name: keyof typeof stores, id: number) => {
    const answer = await stores[name].begin(`${name} ${id}`, TIMES);
    if (answer.kind !== 'begun') expect.unreachable();
    handled.push(name);
    await new Promise<void>((resolve) => void clock.setTimer(7, resolve));
    await answer.transaction.commit({ version: 1, kind: 'success', messages: [] });
  };

  const handling = [1, 2, 3].flatMap((id) => [handle('orders', id), handle('mails', id)]);
  await Promise.all([...handling, clock.advanceBy(100)]);

  expect(handled).toEqual(['orders', 'mails', 'orders', 'mails', 'orders', 'mails']);
});

it.for(Object.entries(sqliteDrivers))(
  'a workflow is read in one state while another connection commits a change to it (%s)',
  async ([, Database]) => {
    const folder = mkdtempSync(join(tmpdir(), 'pulsework-shared-'));
    const database = new Database(join(folder, 'app.db'));
    const other = new Database(join(folder, 'app.db'));
    onTestFinished(() => {
      for (const each of [database, other]) each.close();
      rmSync(folder, { recursive: true });
    });
    database.exec('PRAGMA journal_mode = WAL');
    const store = sqliteWorkflowStore({ database });
    const key = { name: 'order', id: '1' };
    await store.open();
    await store.start(key, { version: 1, seed: 's', attributes: {} }, 1);
    await store.append(key, { eventId: 'paid', kind: 'signal' }, { nowMs: 2, keepMs: 1 });
    const prepare = database.prepare.bind(database);
    // The store prepares its journal query after it has read the record.
    database.prepare = (sql) => {
      if (sql.includes('pulsework_workflow_entry')) {
        other.exec('DELETE FROM pulsework_workflow_event; DELETE FROM pulsework_workflow');
      }
      return prepare(sql);
    };

    expect(await store.read(key)).toMatchObject({ record: key, inbox: [{ eventId: 'paid' }] });
    expect(await store.read(key)).toBeUndefined();
    await store.close();
  },
);
