// Two SQLite drivers in one process never share a file.
import { existsSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  sqliteAttemptStore,
  sqliteEffects,
  sqliteIdempotencyStore,
  sqliteOutbox,
  sqliteWorkflowStore,
} from 'pulsework/sqlite';
import { describe, expect, it, onTestFinished } from 'vitest';
import {
  toSqliteConnection,
  type SqliteDatabaseClass,
} from '../../../../../src/stores/sqlite/database/sqlite-driver.js';
import { closedAfterTest } from '../../../../support/closed-after-test.js';
import { sqliteDrivers } from '../../../../support/fixtures/metadata-places.js';

const DRIVERS = Object.entries(sqliteDrivers);
const NEW_WORKFLOW = { version: 1, seed: 's', attributes: {} };
const CREATE_ORDERS = 'PRAGMA journal_mode = WAL; CREATE TABLE orders (id INTEGER)';

function newPath(): string {
  const folder = mkdtempSync(join(tmpdir(), 'pulsework-drivers-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  return join(folder, 'shop.db');
}

function refusal(finding: string): object {
  return { code: 'STORE_NOT_DURABLE', message: expect.stringMatching(`${finding}.*as "driver"`) as string };
}

describe.each(DRIVERS)('beside an application on %s', (_, driver) => {
  it("a store without a driver refuses the application's file, and leaves its WAL in place", async () => {
    const path = newPath();
    const database = closedAfterTest(new driver(path));
    database.exec(CREATE_ORDERS);
    const workflows = sqliteWorkflowStore({ path });

    await expect(workflows.open()).rejects.toMatchObject(refusal('your table "orders"'));
    await expect(workflows.openReadOnly?.()).rejects.toMatchObject(refusal('your table "orders"'));
    await expect(sqliteAttemptStore({ path }).open()).rejects.toMatchObject(refusal('your table "orders"'));
    const claiming = sqliteIdempotencyStore({ path }).claim('key', 'me', { leaseMs: 1, nowMs: 0 });
    await expect(claiming).rejects.toMatchObject(refusal('your table "orders"'));

    expect(existsSync(`${path}-wal`)).toBe(true);
    const tables = toSqliteConnection(database).prepare('SELECT name FROM sqlite_schema').all();
    expect(tables.map(({ name }) => name)).toEqual(['orders']);
  });

  it("a store opens the application's file once it is given the driver", async () => {
    const path = newPath();
    closedAfterTest(new driver(path)).exec(CREATE_ORDERS);
    await expect(sqliteWorkflowStore({ path }).open()).rejects.toMatchObject(refusal('your table'));
    const store = closedAfterTest(sqliteWorkflowStore({ path, driver }));

    await store.open();

    expect(await store.start({ name: 'order', id: '1' }, NEW_WORKFLOW, 1)).toBe(true);
  });

  it.for([{ writesAgain: true }, { writesAgain: false }])(
    'a table that appears later stops the writes of the store, whose close leaves the WAL in place (%o)',
    async ({ writesAgain }) => {
      const path = newPath();
      const store = sqliteWorkflowStore({ path });
      await store.open();
      await store.start({ name: 'order', id: 'before' }, NEW_WORKFLOW, 1);
      const database = closedAfterTest(new driver(path));
      database.exec(CREATE_ORDERS);

      const starting = writesAgain ? [store.start({ name: 'order', id: 'after' }, NEW_WORKFLOW, 1)] : [];
      for (const each of starting) await expect(each).rejects.toMatchObject(refusal('your table "orders"'));
      await store.close();

      expect(existsSync(`${path}-wal`)).toBe(true);
      const stored = toSqliteConnection(database).prepare('SELECT id FROM pulsework_workflow').all();
      expect(stored.map(({ id }) => id)).toEqual(['before']);
    },
  );
});

it('stores without a driver share a file that holds only their own tables', async () => {
  const path = newPath();
  const workflows = closedAfterTest(sqliteWorkflowStore({ path }));
  const keys = closedAfterTest(sqliteIdempotencyStore({ path }));
  await workflows.open();

  expect(await keys.claim('key', 'me', { leaseMs: 1, nowMs: 0 })).toMatchObject({ kind: 'claimed' });
  expect(await workflows.start({ name: 'order', id: '1' }, NEW_WORKFLOW, 1)).toBe(true);
});

const PAIRS = DRIVERS.flatMap(([first, First]) =>
  DRIVERS.filter(([second]) => second !== first).map(([second, Second]) => ({ first, second, First, Second })),
);

it.for(PAIRS)('a store on $second refuses a file while another has it open on $first', async ({ First, Second }) => {
  const path = newPath();
  const database = new First(path);
  await sqliteOutbox({ database }).open();
  symlinkSync(path, `${path}.link`);
  const store = closedAfterTest(sqliteWorkflowStore({ path: `${path}.link`, driver: Second }));

  await expect(store.open()).rejects.toMatchObject(refusal('with another driver'));
  database.close();
  await store.open();

  const late = sqliteEffects({ path, driver: First });
  await expect(late.open()).rejects.toMatchObject(refusal('with another driver'));
});

describe("after a backup in the store's process", () => {
  async function startAfterBackup(driver: SqliteDatabaseClass, BackupDriver: SqliteDatabaseClass): Promise<boolean> {
    const path = newPath();
    const store = closedAfterTest(sqliteWorkflowStore({ path, driver }));
    await store.open();
    const database = new BackupDriver(path);
    database.exec(`VACUUM INTO '${path}.backup'`);
    database.close();
    return store.start({ name: 'order', id: '1' }, NEW_WORKFLOW, 1);
  }

  it.for(PAIRS)('a store on $first names the remedy if $second has deleted its WAL', async ({ First, Second }) => {
    await expect(startAfterBackup(First, Second)).rejects.toMatchObject({
      code: 'STORE_NOT_WRITABLE',
      message: expect.stringContaining('as "driver"') as string,
    });
  });

  it.for(DRIVERS)('a store keeps writing if both use %s', async ([, driver]) => {
    expect(await startAfterBackup(driver, driver)).toBe(true);
  });
});
