// A replay must find the records of a minified class under its stable scope, and under the scope of an earlier release.
import { expect, it } from 'vitest';
import { toRecordedOutcome } from '../../../../src/core/records/recorded-outcome.js';
import { memoryIdempotencyStore, success } from '../../../../src/index.js';
import { rescopeIdempotencyStore } from '../../../../src/runtime/effects/stable-scope.js';
import { memoryOutbox } from 'pulsework/testing';

const DONE = toRecordedOutcome(success(), []);
const TIMES = { nowMs: 0, leaseMs: 1_000, ttlMs: 1_000, waitMs: 0 };

it('finds the records of both scopes', async () => {
  const inner = memoryIdempotencyStore();
  const store = rescopeIdempotencyStore(inner, 'stable');
  for (const [writer, key] of [
    [inner, 'a\told'],
    [store, 'a\tnew'],
  ] as const) {
    await writer.claim(key, 'owner', TIMES);
    await writer.record(key, 'owner', DONE, TIMES);
  }

  expect(await store.findRecorded?.(['a\told', 'a\tnew', 'a\tnone'], TIMES)).toEqual(['a\told', 'a\tnew']);
});

it('offers no optional method that the store lacks', () => {
  const lacking: object = { findRecorded: undefined, rewriteOutcomes: undefined };
  const inner = Object.assign(memoryIdempotencyStore(), lacking);

  expect(Object.keys(rescopeIdempotencyStore(inner, 'stable')).filter((name) => /^(find|rewrite)/.test(name))).toEqual(
    [],
  );
});

it('the memory effect store rewrites only the outcomes that match', async () => {
  const store = memoryOutbox().effects();
  for (const key of ['a\t1', 'a\t2', 'b\t1']) {
    const answer = await store.begin(key, TIMES);
    if (answer.kind === 'begun') await answer.transaction.commit(DONE);
  }
  const seen: string[] = [];
  await store.rewriteOutcomes!({ keys: ['a\t1'], prefixes: ['b\t'] }, (_, key) => void seen.push(key));

  expect(seen).toEqual(['a\t1', 'b\t1']);
});
