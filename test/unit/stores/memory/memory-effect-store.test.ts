import { expect, it } from 'vitest';
import type { RecordedOutcome } from '../../../../src/core/formats/recorded-outcome.js';
import type { MemoryEffectStore } from '../../../../src/stores/memory/memory-effect-store.js';
import { FakeClock, memoryOutbox } from '../../../../src/testing.js';

const TIMES = { ttlMs: 60_000, waitMs: 0 };
const DONE: RecordedOutcome = { version: 1, kind: 'skip', reason: 'done' };

/** The transaction takes 10 s, which do not count towards the record's lifetime. */
async function storeWithRecord(clock: FakeClock): Promise<MemoryEffectStore> {
  const store = memoryOutbox({ clock }).effects() as MemoryEffectStore;
  const answer = await store.begin('k', TIMES);
  if (answer.kind !== 'begun') expect.unreachable();
  await clock.advanceBy(10_000);
  await answer.transaction.commit(DONE);
  return store;
}

it('a record of the memory effect store expires ttlMs after its commit', async () => {
  const clock = new FakeClock();
  const store = await storeWithRecord(clock);

  await clock.advanceBy(TIMES.ttlMs - 1);
  expect(await store.findRecorded(['k'])).toEqual(['k']);
  expect(await store.begin('k', TIMES)).toEqual({ kind: 'recorded', outcome: DONE });

  await clock.advanceBy(1);
  expect(await store.findRecorded(['k'])).toEqual([]);
  expect(await store.begin('k', TIMES)).toMatchObject({ kind: 'begun' });
});

it('a rewritten outcome keeps the expiry of its record', async () => {
  const clock = new FakeClock();
  const store = await storeWithRecord(clock);
  const erased: RecordedOutcome = { version: 1, kind: 'skip', reason: 'erased' };
  await clock.advanceBy(TIMES.ttlMs - 1);

  await store.rewriteOutcomes({ keys: ['k'], prefixes: [] }, () => erased);

  expect(await store.begin('k', TIMES)).toEqual({ kind: 'recorded', outcome: erased });
  await clock.advanceBy(1);
  expect(await store.findRecorded(['k'])).toEqual([]);
});
