import { expect, it } from 'vitest';
import {
  WHOLE_ENTRY,
  scopeHas,
  scopeOf,
  withIndex,
  withoutIndex,
  withoutIndexesUpTo,
  type BatchScope,
} from '../../../src/redelivery/batch-scope.js';

const scope = (...indexes: number[]): BatchScope => {
  const [first = WHOLE_ENTRY, ...others] = indexes;
  return others.reduce<BatchScope>((all, index) => withIndex(all, index), scopeOf(first));
};

it('a batch scope of one message is a plain number', () => {
  expect(scope(3)).toBe(3);
});

it('a batch scope holds its indexes sorted and without duplicates', () => {
  expect(scope(5, 1, 3, 5, 1)).toEqual([1, 3, 5]);
});

it('a batch scope becomes the whole entry when an id without a batch index is added', () => {
  expect(scope(5, 1, -1)).toBe(WHOLE_ENTRY);
});

it('a whole-entry batch scope is unchanged when an index is added', () => {
  expect(scope(-1, 2)).toBe(WHOLE_ENTRY);
});

it.each([
  [[1, 3, 5], 3, [1, 5]],
  [[1, 3], 3, 1],
  [[1], 1, undefined],
  [[1], 2, 1],
  [[-1], 1, WHOLE_ENTRY],
])('the batch scope %j without index %i is %j', (indexes, index, left) => {
  expect(withoutIndex(scope(...indexes), index)).toEqual(left);
});

it.each([
  [[1, 3, 5], 3, 5],
  [[1, 3, 5], 2, [3, 5]],
  [[1, 3, 5], 5, undefined],
  [[4], 4, undefined],
  [[4], 3, 4],
  [[-1], 9, WHOLE_ENTRY],
])('the batch scope %j without the indexes up to %i is %j', (indexes, index, left) => {
  expect(withoutIndexesUpTo(scope(...indexes), index)).toEqual(left);
});

it.each([
  [[1, 3], 3, true],
  [[1, 3], 2, false],
  [[1], 1, true],
  [[-1], 7, true],
])('the batch scope %j contains index %i: %s', (indexes, index, has) => {
  expect(scopeHas(scope(...indexes), index)).toBe(has);
});
