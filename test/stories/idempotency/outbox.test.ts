// The recipes of docs/guides/handlers/outbox.md on three workers.
import { cpSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import Database from 'libsql';
import { days, defineHandler, idempotent, memoryIdempotencyStore, minutes, seconds } from 'pulsework';
import { sqliteOutbox } from 'pulsework/sqlite';
import { memoryOutbox, type MemoryOutbox, type TestFleet } from 'pulsework/testing';
import { expect, it, onTestFinished } from 'vitest';
import { EVENTS } from '../support/events.js';
import { ORDERS, collectInto, receipts } from '../support/shop.js';
import { startFleet } from '../support/story.js';

function commit(outbox: MemoryOutbox, payload: string, key = 'account-1') {
  const tx = outbox.begin();
  outbox.add(tx, receipts.message(payload, { key }));
  tx.commit();
}
const relayed = (fleet: TestFleet) => fleet.published(receipts).map(({ payload }) => payload);

it.each(EVENTS)('the messages of a key are published in commit order through %s', async (_, event) => {
  const outbox = memoryOutbox();
  const fleet = await startFleet({ outbox });
  for (const [index, id] of ORDERS.entries()) fleet.clock.setTimer(seconds(5 * index), () => commit(outbox, id));
  await fleet.advanceBy(seconds(6));
  await event(fleet);
  await fleet.advanceBy(minutes(2));
  expect([...new Set(relayed(fleet))]).toEqual(ORDERS);
});

it('another worker takes over within two seconds when the relay crashes after an idle day', async () => {
  const outbox = memoryOutbox();
  const fleet = await startFleet({ outbox });
  await fleet.advanceBy(days(1));
  fleet.workers.find(({ runtime }) => runtime.outboxHealth()?.role === 'leading')!.crash();
  commit(outbox, 'debit');
  await fleet.advanceBy(seconds(2));
  expect(relayed(fleet)).toEqual(['debit']);
});

it('a rejected message holds back only its key, also after a deploy, until it is dropped', async () => {
  const outbox = memoryOutbox();
  const fleet = await startFleet({ outbox });
  commit(outbox, 'x'.repeat(6_000_000));
  commit(outbox, 'same key');
  commit(outbox, 'other key', 'account-2');
  await fleet.restart();
  expect(relayed(fleet)).toEqual(['other key']);
  const { id } = (await outbox.refused())[0]!;
  expect([await outbox.skip(id), await outbox.skip(id)]).toEqual([true, false]);
  await fleet.advanceBy(seconds(2));
  expect(relayed(fleet)).toEqual(['other key', 'same key']);
});

it('after a SQLite restore, no new message is mistaken for a duplicate', async () => {
  const read: string[] = [];
  const dir = mkdtempSync(join(tmpdir(), 'pulsework-story-'));
  onTestFinished(() => rmSync(dir, { recursive: true, force: true }));
  const once = idempotent(receipts, {
    key: ({ properties }) => properties['pulsework-message-id']!,
    scope: 'receipts',
    store: memoryIdempotencyStore(),
    ttlMs: days(7),
  });
  const handlers = [
    defineHandler({
      name: 'read',
      subscription: 'reader',
      source: receipts,
      idempotent: once,
      handle: collectInto(read),
    }),
  ];
  const fleet = await startFleet({ handlers });
  async function serve(file: string, placed: string[]) {
    const connect = () => new Database(join(dir, file));
    const databases = [connect()];
    await fleet.deploy(({ clock }) => {
      databases.push(connect());
      return { handlers, outbox: sqliteOutbox({ database: databases.at(-1)!, clock }), realStores: true };
    });
    const database = databases[0]!;
    const outbox = sqliteOutbox({ database, clock: fleet.clock });
    await outbox.open();
    database.transaction(() =>
      placed.forEach((id) => outbox.add(database, receipts.message(id, { key: 'account-1' }))),
    )();
    await fleet.advanceBy(seconds(15));
    await fleet.deploy({ handlers });
    for (const each of databases) each.close();
  }

  await serve('shop.db', ORDERS.slice(0, 3));
  cpSync(join(dir, 'shop.db'), join(dir, 'backup.db'));
  await serve('shop.db', ORDERS.slice(3, 6));
  await serve('backup.db', ORDERS.slice(6));
  expect(read.toSorted()).toEqual(ORDERS);
});
