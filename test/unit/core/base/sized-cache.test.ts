// The cache with a limit in bytes.
import { expect, it } from 'vitest';
import { SizedCache } from '../../../../src/core/base/sized-cache.js';

it.each([
  [
    [4, 6],
    [0, 1],
  ],
  [[4, 7], [1]],
  [[4, 10], [1]],
  [[4, 11], [0]],
])('of values with %j bytes, a cache of 10 bytes keeps %j', (sizes, kept) => {
  const cache = new SizedCache<number>(10);
  for (const [index, bytes] of sizes.entries()) cache.set(String(index), index, bytes);

  expect(['0', '1'].flatMap((key) => cache.get(key) ?? [])).toEqual(kept);
});
