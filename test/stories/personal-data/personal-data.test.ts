// Erases the recorded outcomes of one customer, as the guide to personal data does.
import { days, effects, idempotent, memoryIdempotencyStore, poison, skip, success, type Delivery } from 'pulsework';
import { Messages, type EraseOutcomesOptions } from 'pulsework/operations';
import { memoryOutbox, type TestFleet } from 'pulsework/testing';
import { expect, it } from 'vitest';
import { billing, orders, placeOrders, receipts } from '../support/shop.js';
import { startFleet } from '../support/story.js';

const KEYS = { key: ({ payload }: Delivery<string>) => payload, scope: 'charges', ttlMs: days(7) };
const withMessages = <T>(fleet: TestFleet, command: (messages: Messages) => Promise<T>) =>
  fleet.operate((config, transport) => command(new Messages({ ...config, transport })));
const erase = (fleet: TestFleet, options: Omit<EraseOutcomesOptions, 'handler'>) =>
  withMessages(fleet, (messages) => messages.eraseOutcomes({ handler: 'charge', ...options }));

it('a duplicate of an erased outcome neither runs nor publishes, and other keys keep their outputs', async () => {
  const once = idempotent(orders, { ...KEYS, store: memoryIdempotencyStore() });
  const ran: string[] = [];
  const fleet = await startFleet(
    billing(({ payload }) => (ran.push(payload), success(receipts.message(payload))), { idempotent: once }),
  );
  await placeOrders(fleet, ['42', '421']);
  await withMessages(fleet, (messages) => messages.replay({ handler: 'charge', since: new Date(0), again: true }));

  expect(await erase(fleet, { keys: ['421', '4'], dryRun: true })).toMatchObject({ erased: 2, isComplete: false });
  expect(await erase(fleet, { keys: ['42'] })).toMatchObject({ erased: 2, isComplete: true });
  await placeOrders(fleet, ['42', '421']);

  expect(ran).toHaveLength(4);
  expect(fleet.published(receipts).slice(4)).toMatchObject([{ payload: '421' }]);
});

it('erasing removes the reason of a skip and the error of a poison outcome', async () => {
  const store = memoryIdempotencyStore();
  const handle = ({ payload }: Delivery) =>
    payload === 'a' ? skip('Ann has left') : poison(new Error('Ann has no card'));
  const fleet = await startFleet(billing(handle, { idempotent: idempotent(orders, { ...KEYS, store }) }));
  await placeOrders(fleet, ['a', 'b']);

  await erase(fleet, { keys: ['a', 'b'] });

  const times = { nowMs: fleet.clock.now(), leaseMs: 1_000 };
  const records = await Promise.all(['a', 'b'].map((key) => store.claim(`charges\t${key}`, 'test', times)));
  expect(records).toMatchObject([{ outcome: { kind: 'skip' } }, { outcome: { kind: 'poison' } }]);
  expect(JSON.stringify(records)).not.toContain('Ann');
});

it('erasing reaches the records of effects in an explicit scope', async () => {
  const store = memoryOutbox().effects();
  const fleet = await startFleet(billing(() => skip('Ann has left'), { effects: effects(orders, { ...KEYS, store }) }));
  await placeOrders(fleet, ['a']);

  expect(await erase(fleet, { keys: ['a'] })).toMatchObject({ erased: 1, isComplete: true });
  expect(await store.begin('charges\ta', { ttlMs: 1, waitMs: 1 })).toMatchObject({
    outcome: { reason: 'the recorded reason was erased' },
  });
});

it('erasing rejects a store that cannot rewrite its outcomes', async () => {
  const store = memoryIdempotencyStore();
  Object.assign(store, { rewriteOutcomes: undefined });
  const fleet = await startFleet(billing(() => success(), { idempotent: idempotent(orders, { ...KEYS, store }) }));

  await expect(erase(fleet, { keys: ['a'] })).rejects.toThrow('has no rewriteOutcomes method');
});
