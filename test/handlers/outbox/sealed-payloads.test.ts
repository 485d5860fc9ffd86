// The outgoing messages that wait in an outbox or in an idempotency record are encoded with `workflowCodec`.
import Database from 'libsql';
import { aesGcmCodec, days, defineHandler, idempotent, minutes, success, topic, type HandlerOptions } from 'pulsework';
import { sqliteIdempotencyStore, sqliteOutbox } from 'pulsework/sqlite';
import { testRuntime } from 'pulsework/testing';
import { expect, it } from 'vitest';
import { closedAfterTest } from '../../support/closed-after-test.js';

const CARD = '4242-4242-4242-4242';
const orders = topic<string>('orders');
const cards = topic<string>('cards');
const encryptedCards = topic<string>('cards', { producer: { encryptWith: ['vault'] } });
const workflowCodec = aesGcmCodec({ keys: { k1: Buffer.alloc(32, 1).toString('base64') }, encryptWith: 'k1' });

function openShop(output = cards, options: HandlerOptions = {}) {
  const database = closedAfterTest(new Database(':memory:'));
  const outbox = sqliteOutbox({ database });
  const store = sqliteIdempotencyStore({ database });
  const once = idempotent(orders, { key: ({ payload }) => payload, scope: 'cards', store, ttlMs: days(1) });
  let runs = 0;
  const pay = defineHandler({
    name: 'pay',
    source: orders,
    subscription: 'pay',
    idempotent: once,
    publishes: [output],
    ...options,
    handle: () => ((runs += 1), success(output.message(CARD))),
  });
  const add = database.transaction(() => outbox.add(database, output.message(CARD)));
  const read = (sql: string): string[] => database.prepare(sql).pluck().all().map(String);
  return { outbox, pay, add, read, runs: () => runs };
}

it('a record hides its outputs, and a duplicate publishes them again', async () => {
  const { pay, read, runs } = openShop();
  await using kit = await testRuntime({ handlers: [pay], workflowCodec });
  for (const order of ['A-1', 'A-1']) {
    await kit.publish(orders, order);
    await kit.advanceBy(minutes(1));
  }

  const [stored = ''] = read(`SELECT outcome ->> '$.messages[0].payload' FROM pulsework_idempotency`);
  expect(Buffer.from(stored, 'base64').toString()).not.toContain(CARD);
  expect([runs(), kit.published(cards).map(({ payload }) => payload)]).toEqual([1, [CARD, CARD]]);
});

it('a worker without the codec neither runs the duplicate nor publishes ciphertext', async () => {
  const { pay, runs } = openShop(cards, { redelivery: { maxDeliveries: 1 } });
  for (const codec of [workflowCodec, undefined]) {
    await using kit = await testRuntime({ handlers: [pay], workflowCodec: codec });
    await kit.publish(orders, 'A-1');
    await kit.advanceBy(minutes(1));
    expect([runs(), kit.published(cards).length, kit.deadLetters(orders).length]).toEqual(
      codec ? [1, 1, 0] : [1, 0, 1],
    );
  }
});

it('an outbox row hides its payload, and waits for a relay that has the codec', async () => {
  const { outbox, pay, add, read } = openShop();
  await outbox.open({ workflowCodec });
  add();
  expect(read('SELECT hex(payload) FROM pulsework_outbox').join()).not.toContain(
    Buffer.from(CARD).toString('hex').toUpperCase(),
  );

  for (const codec of [undefined, workflowCodec]) {
    await using kit = await testRuntime({ handlers: [pay], outbox, workflowCodec: codec });
    await kit.advanceBy(minutes(1));
    expect(kit.published(cards).map(({ payload }) => payload)).toEqual(codec ? [CARD] : []);
  }
});

it('without a codec, the outbox refuses a message for a topic with encryptWith', async () => {
  const { outbox, add, read } = openShop(encryptedCards);
  await outbox.open();

  expect(add).toThrow('set "workflowCodec"');
  expect(read('SELECT payload FROM pulsework_outbox')).toEqual([]);
});

it('without a codec, an idempotent handler that lists such a topic does not start', async () => {
  const { pay } = openShop(encryptedCards);

  await expect(testRuntime([pay])).rejects.toThrow(/"cards" has "encryptWith".*set "workflowCodec"/);
  await using kit = await testRuntime({ handlers: [pay], workflowCodec });
  expect(kit.runtime.state).toBe('running');
});

it('without a codec, such an output is not recorded, and its handler does not repeat its work', async () => {
  const { pay, read, runs } = openShop(encryptedCards, { publishes: undefined });
  await using kit = await testRuntime([pay]);
  for (const order of ['A-1', 'A-1']) {
    await kit.publish(orders, order);
    await kit.advanceBy(minutes(30));
  }

  const letter = { cause: 'publish-refused', reason: expect.stringContaining('in clear text') as string };
  expect([runs(), kit.deadLetters(orders)]).toMatchObject([1, [letter, letter]]);
  expect(read(`SELECT outcome ->> '$.kind' FROM pulsework_idempotency`)).toEqual(['poison']);
});
