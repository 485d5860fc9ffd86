// The caches with a limit, and evictOldest on maps and sets.
import { expect, it } from 'vitest';
import { countedCache, evictOldest, sizedCache } from '../../../../src/core/base/bounded.js';

it('a counted cache evicts the least recently used entry beyond its limit', () => {
  const cache = countedCache<number>(2);
  cache.set('a', 1).set('b', 2).get('a');

  cache.set('c', 3);

  expect([...cache.keys()].sort()).toEqual(['a', 'c']);
});

it.each([
  ['keeps two values that fill it exactly', [4, 6], [0, 1]],
  ['evicts the older value if both do not fit', [4, 7], [1]],
  ['keeps a value that fills it alone', [4, 10], [1]],
  ['leaves out a value that is larger than it', [4, 11], [0]],
])('a cache of 10 bytes %s', (_, sizes, kept) => {
  const cache = sizedCache<number>(10);
  for (const [index, size] of sizes.entries()) cache.set(String(index), index, { size });

  expect(['0', '1'].flatMap((key) => cache.get(key) ?? [])).toEqual(kept);
});

it('evictOldest removes the earliest entries until the limit holds', () => {
  const keys = new Set(['a', 'b', 'c', 'd']);

  evictOldest(keys, 2);

  expect([...keys]).toEqual(['c', 'd']);
});

it('evictOldest leaves a collection that is at its limit unchanged', () => {
  const keys = new Set(['a', 'b']);

  evictOldest(keys, 2);

  expect([...keys]).toEqual(['a', 'b']);
});

it('evictOldest passes each evicted key to the cleanup function while its value is still readable', () => {
  const values = new Map(Object.entries({ a: 1, b: 2, c: 3 }));
  const evicted: unknown[] = [];

  evictOldest(values, 1, (key) => {
    evicted.push(values.get(key));
    values.delete(key);
  });

  expect(evicted).toEqual([1, 2]);
  expect([...values.keys()]).toEqual(['c']);
});
