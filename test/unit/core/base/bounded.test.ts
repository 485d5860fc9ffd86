// evictOldest on maps and sets.
import { expect, it } from 'vitest';
import { evictOldest } from '../../../../src/core/base/bounded.js';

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
