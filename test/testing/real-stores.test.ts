import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import Database from 'libsql';
import { expect, test, vi } from 'vitest';
import {
  brokerMessageKey,
  defineHandler,
  effects,
  idempotent,
  memoryIdempotencyStore,
  success,
  topic,
} from '../../src/index.js';
import { defineConfig } from '../../src/operations.js';
import { sqliteEffects, sqliteIdempotencyStore, sqliteOutbox } from '../../src/sqlite.js';
import { memoryAttemptStore, memoryOutbox, testRuntime } from '../../src/testing.js';

const orders = topic<string>('orders');
const handler = { name: 'billing', source: orders, subscription: 'billing', handle: () => success() };

/** The kit treats every store as real unless it is named `memory`. */
function real<Store extends object>(store: Store): Store {
  return Object.assign(store, { name: 'production' });
}

async function outboxWithMessage(): Promise<ReturnType<typeof memoryOutbox>> {
  const outbox = memoryOutbox();
  real(outbox.store);
  await outbox.open();
  const tx = outbox.begin();
  outbox.add(tx, orders.message('A-1'));
  tx.commit();
  return outbox;
}

async function relayed(options: Parameters<typeof testRuntime>[0]): Promise<unknown[]> {
  await using kit = await testRuntime(options);
  await kit.advanceBy(5_000);
  return kit.published(orders).map(({ payload }) => payload);
}

test('testRuntime rejects a config with a production outbox, and relays its messages only with realStores: true', async () => {
  const outbox = await outboxWithMessage();
  const config = defineConfig({ outbox });

  for (const given of [config, { ...config, partitions: {} }, { outbox, onStop: () => undefined }]) {
    await expect(testRuntime(given)).rejects.toThrow(/"outbox" uses the store "production".*realStores: true/);
  }
  expect(await relayed({ ...config, realStores: true })).toEqual(['A-1']);
});

test('testRuntime relays a real outbox that the test passes itself', async () => {
  const config = defineConfig({ outbox: await outboxWithMessage() });

  expect(await relayed({ ...config, outbox: await outboxWithMessage() })).toEqual(['A-1']);
  expect(await relayed({ handlers: [], outbox: config.outbox })).toEqual(['A-1']);
});

test.each([
  [
    'effects',
    {
      effects: effects({ key: brokerMessageKey, scope: 'inbox', store: real(memoryOutbox().effects()), ttlMs: 60_000 }),
    },
  ],
  [
    'idempotent',
    {
      idempotent: idempotent({ scope: 'once', store: real(memoryIdempotencyStore()), key: () => 'A-1', ttlMs: 60_000 }),
    },
  ],
])(
  'testRuntime rejects a real %s store in a config, but accepts it on handlers passed directly',
  async (name, option) => {
    const handlers = [defineHandler({ ...handler, ...option })];

    await expect(testRuntime(defineConfig({ handlers }))).rejects.toThrow(`"${name}" of handler "billing" uses`);
    await using kit = await testRuntime(handlers);
    await kit.publish(orders, 'A-1');
    await kit.settled();
    expect(kit.outcomes()).toMatchObject([{ outcome: 'success' }]);
  },
);

test("testRuntime accepts a config's in-memory stores, and never opens the config's production attempt store", async () => {
  const attemptStore = real(memoryAttemptStore());
  const open = vi.spyOn(attemptStore, 'open');
  const outbox = memoryOutbox();
  const handlers = [
    defineHandler({
      ...handler,
      effects: effects({ key: brokerMessageKey, scope: 'inbox', store: outbox.effects(), ttlMs: 60_000 }),
    }),
  ];

  await using kit = await testRuntime(defineConfig({ handlers, outbox, attemptStore }));
  await kit.publish(orders, 'A-1');
  await kit.settled();

  expect(kit.outcomes()).toMatchObject([{ outcome: 'success' }]);
  expect(open).not.toHaveBeenCalled();
});

function sqliteConfigs(database: Database.Database): ReturnType<typeof defineConfig>[] {
  const ttlMs = 60_000;
  const once = idempotent({ scope: 'once', store: sqliteIdempotencyStore({ database }), key: () => 'A-1', ttlMs });
  return [
    defineConfig({ handlers: [defineHandler({ ...handler, idempotent: once })] }),
    defineConfig({ handlers: [defineHandler(handler)], outbox: sqliteOutbox({ database }) }),
  ];
}

test('testRuntime accepts SQLite stores in memory', async () => {
  for (const config of sqliteConfigs(new Database(':memory:'))) {
    await using kit = await testRuntime(config);
    await kit.publish(orders, 'A-1');
    await kit.settled();
    expect(kit.outcomes()).toMatchObject([{ outcome: 'success' }]);
  }
});

test('testRuntime rejects SQLite stores in a file', async ({ onTestFinished }) => {
  const folder = mkdtempSync(join(tmpdir(), 'pulsework-real-stores-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));

  for (const config of sqliteConfigs(new Database(join(folder, 'app.db')))) {
    await expect(testRuntime(config)).rejects.toThrow('uses the store "sqlite"');
  }
  const store = sqliteEffects({ path: join(folder, 'app.db'), driver: Database });
  const inbox = effects({ key: brokerMessageKey, scope: 'inbox', store, ttlMs: 60_000 });
  const config = defineConfig({ handlers: [defineHandler({ ...handler, effects: inbox })] });
  await expect(testRuntime(config)).rejects.toThrow('uses the store "sqlite ');
});
