// The limits of the idempotency store in memory.
import { memoryIdempotencyStore, type MemoryIdempotencyStore, type RecordedOutcome } from 'pulsework';
import { expect, it, onTestFinished, vi } from 'vitest';

const LEASE = { leaseMs: 1_000 };
const skipped: RecordedOutcome = { version: 1, kind: 'skip', reason: 'done' };

function success(payloadBytes: number): RecordedOutcome {
  const payload = 'A'.repeat(payloadBytes);
  return { version: 1, kind: 'success', messages: [{ topic: 't', payload, properties: {} }] };
}

async function recordAt(store: MemoryIdempotencyStore, key: string, nowMs: number, outcome = skipped): Promise<void> {
  await store.claim(key, key, { nowMs, ...LEASE });
  await store.record(key, key, outcome, { nowMs, ttlMs: 10_000 });
}

async function knows(store: MemoryIdempotencyStore, key: string, nowMs: number): Promise<boolean> {
  const { kind } = await store.claim(key, 'asks', { nowMs, ...LEASE });
  await store.release(key, 'asks');
  return kind === 'recorded';
}

it('the memory idempotency store evicts the oldest outcome beyond maxEntries, and increments its eviction counter', async () => {
  const store = memoryIdempotencyStore({ maxEntries: 3 });
  for (const key of ['a', 'b', 'c', 'd']) await recordAt(store, key, 0);

  expect(store.size).toBe(3);
  expect(store.forgotten).toBe(1);
  expect(await knows(store, 'd', 1)).toBe(true);
  expect(await knows(store, 'a', 1)).toBe(false);
});

it('the memory idempotency store evicts the oldest outcome, even if a duplicate has just read it', async () => {
  const store = memoryIdempotencyStore({ maxEntries: 2 });
  for (const key of ['a', 'b']) await recordAt(store, key, 0);
  expect(await knows(store, 'a', 1)).toBe(true);

  await recordAt(store, 'c', 2);

  expect(await store.findRecorded?.(['a', 'b', 'c'], { nowMs: 3 })).toEqual(['b', 'c']);
});

it('the memory idempotency store drops expired outcomes first, without counting them as evicted', async () => {
  const store = memoryIdempotencyStore({ maxEntries: 3 });
  for (const key of ['a', 'b', 'c']) await recordAt(store, key, 0);
  await recordAt(store, 'd', 10_000);

  expect(store.size).toBe(1);
  expect(store.forgotten).toBe(0);
});

it('the memory idempotency store reports that it is full instead of evicting a live claim', async () => {
  const store = memoryIdempotencyStore({ maxEntries: 2 });
  await store.claim('a', 'one', { nowMs: 0, ...LEASE });
  await store.claim('b', 'two', { nowMs: 500, ...LEASE });

  await expect(store.claim('c', 'three', { nowMs: 999, ...LEASE })).rejects.toMatchObject({
    code: 'STORE_FULL',
    message: expect.stringContaining('maxEntries') as string,
  });
  expect(await store.claim('c', 'three', { nowMs: 1_000, ...LEASE })).toEqual({ kind: 'claimed' });
  expect(await store.renew('a', 'one', { nowMs: 1_001, ...LEASE })).toBe(false);
});

it('the memory idempotency store evicts the oldest outcomes beyond maxBytes', async () => {
  const store = memoryIdempotencyStore({ maxBytes: 25_000 });
  for (const key of ['a', 'b', 'c', 'd']) await recordAt(store, key, 0, success(10_000));

  expect(store.forgotten).toBe(2);
  expect(await knows(store, 'c', 1)).toBe(true);
  expect(await knows(store, 'b', 1)).toBe(false);
});

it('the memory idempotency store rejects an outcome above maxBytes with STORE_FULL, and the key stays claimed', async () => {
  const store = memoryIdempotencyStore({ maxBytes: 5_000 });
  await store.claim('a', 'one', { nowMs: 0, ...LEASE });

  await expect(store.record('a', 'one', success(10_000), { nowMs: 0, ttlMs: 10_000 })).rejects.toMatchObject({
    code: 'STORE_FULL',
  });
  expect(await store.renew('a', 'one', { nowMs: 1, ...LEASE })).toBe(true);
});

it('the memory idempotency store validates its options', () => {
  expect(() => memoryIdempotencyStore({ maxEntries: 0, maxByte: 1 } as never)).toThrow(
    expect.objectContaining({
      problems: [
        'memoryIdempotencyStore: unknown option "maxByte", did you mean "maxBytes"?',
        'memoryIdempotencyStore: "maxEntries" must be a positive integer, got 0',
      ],
    }) as Error,
  );
});

it('a memory idempotency store that was once large does not clear its old slots for each new key', async () => {
  const store = memoryIdempotencyStore();
  for (let index = 0; index < 1_000; index++) await recordAt(store, `early ${index}`, 0);
  await recordAt(store, 'a', 20_000);
  const fill = vi.spyOn(Array.prototype, 'fill');
  onTestFinished(() => fill.mockRestore());

  for (const [index, key] of ['b', 'b', 'c'].entries()) await recordAt(store, key, 40_000 + 20_000 * index);

  expect(fill.mock.contexts.filter((list) => Array.isArray(list) && list.length >= 1_000)).toHaveLength(0);
  expect([store.size, store.forgotten, await knows(store, 'c', 80_001)]).toEqual([1, 0, true]);
});
