// Erasing costs the number of records plus the number of keys, and not their product.
import { days, defineHandler, idempotent, memoryIdempotencyStore, success, topic } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { Messages } from 'pulsework/operations';
import { expect, it, vi } from 'vitest';

it('erasing many keys compares each record with only a few of them, and names the key without a record', async () => {
  const store = memoryIdempotencyStore();
  const times = { nowMs: Date.now(), leaseMs: days(1), ttlMs: days(1) };
  const keys = Array.from({ length: 200 }, (_, n) => `order-${n}`);
  for (const key of keys) {
    await store.claim(`charges\t${key}\ttype paid`, 'one', times);
    await store.record(`charges\t${key}\ttype paid`, 'one', { version: 1, kind: 'skip', reason: 'a name' }, times);
  }
  const billing = defineHandler({
    name: 'billing',
    source: topic('orders'),
    subscription: 'billing',
    idempotent: idempotent({ store, scope: 'charges', key: () => 'unused', ttlMs: days(1) }),
    handle: () => success(),
  });
  const messages = new Messages({ transport: embedded(), handlers: [billing] });
  const spies = [vi.spyOn(String.prototype, 'startsWith'), vi.spyOn(String.prototype, 'slice')];

  const result = await messages.eraseOutcomes({ handler: 'billing', keys: [...keys.slice(100), 'order'] });

  const examined = spies.flatMap(({ mock }) => mock.contexts).filter((text) => String(text).includes('\ttype paid'));
  for (const spy of spies) spy.mockRestore();
  expect(result).toMatchObject({ erased: 100, isComplete: false });
  expect(result.notes.filter((note) => note.includes('no record'))).toEqual([expect.stringContaining('"order"')]);
  expect(examined.length).toBeGreaterThanOrEqual(keys.length);
  expect(examined.length).toBeLessThan(20 * keys.length);
});
