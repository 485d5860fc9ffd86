import { expect, it } from 'vitest';
import {
  WHOLE_ENTRY,
  hasIndex,
  indexSetOf,
  withIndex,
  withoutIndex,
  withoutIndexesUpTo,
  type BatchIndexSet,
} from '../../../../../src/pulsar/shared/redelivery/batch-index-set.js';

const scope = (...indexes: number[]): BatchIndexSet => {
  const [first = WHOLE_ENTRY, ...others] = indexes;
  return others.reduce<BatchIndexSet>((all, index) => withIndex(all, index), indexSetOf(first));
};

it('a batch scope (a set of batch indexes) with one index is stored as a plain number', () => {
  expect(scope(3)).toBe(3);
});

it('a batch index set holds its indexes sorted and without duplicates', () => {
  expect(scope(5, 1, 3, 5, 1)).toEqual([1, 3, 5]);
});

it('a batch scope (a set of batch indexes) covers the whole entry once an id without a batch index is added', () => {
  expect(scope(5, 1, -1)).toBe(WHOLE_ENTRY);
});

it('a batch index set that covers the whole entry is unchanged when an index is added', () => {
  expect(scope(-1, 2)).toBe(WHOLE_ENTRY);
});

it.each([
  [[1, 3, 5], 3, [1, 5]],
  [[1, 3], 3, 1],
  [[1], 1, undefined],
  [[1], 2, 1],
  [[-1], 1, WHOLE_ENTRY],
])('the batch index set %j without index %i is %j', (indexes, index, left) => {
  expect(withoutIndex(scope(...indexes), index)).toEqual(left);
});

it.each([
  [[1, 3, 5], 3, 5],
  [[1, 3, 5], 2, [3, 5]],
  [[1, 3, 5], 5, undefined],
  [[4], 4, undefined],
  [[4], 3, 4],
  [[-1], 9, WHOLE_ENTRY],
])('the batch index set %j without the indexes up to %i is %j', (indexes, index, left) => {
  expect(withoutIndexesUpTo(scope(...indexes), index)).toEqual(left);
});

it.each([
  [[1, 3], 3, true],
  [[1, 3], 2, false],
  [[1], 1, true],
  [[-1], 7, true],
])('the batch index set %j contains index %i: %s', (indexes, index, has) => {
  expect(hasIndex(scope(...indexes), index)).toBe(has);
});
