// Which values a placeholder in the file of step results accepts, and which values get one.
import { expect, it } from 'vitest';
import { days } from '../../../../src/index.js';
import { findDifferences, toRecorded } from '../../../../src/testing/step-results/recorded-value.js';

const NOW_MS = Date.UTC(2030, 5, 1);

it.each([
  ['<undefined>', [undefined], [null, 0]],
  ['<any number>', [0, -1.5], ['1', undefined]],
  ['<any string>', ['', 'a'], [1, null]],
  ['<time in milliseconds>', [1e11, NOW_MS], [NOW_MS / 1_000, String(NOW_MS)]],
  ['<time in seconds>', [1e9, NOW_MS / 1_000], [60, 1e11, NOW_MS, String(NOW_MS / 1_000)]],
])('%s accepts only values of its kind', (placeholder, accepted, rejected) => {
  const differing = [...accepted, ...rejected].filter((value) => findDifferences(placeholder, value).length > 0);

  expect(differing).toEqual(rejected);
});

it('a number counts as a time from 90 days ago until ten years ahead', () => {
  const oldestMs = NOW_MS - days(90);
  const latestMs = NOW_MS + days(3_660);

  expect(toRecorded([oldestMs, oldestMs + 1, latestMs - 1, latestMs], NOW_MS)).toEqual([
    oldestMs,
    '<time in milliseconds>',
    '<time in milliseconds>',
    latestMs,
  ]);
});

it('a long number in a string is compared by its value unless it is a time', () => {
  expect(toRecorded('card 4111111111111111', NOW_MS)).toBe('card 4111111111111111');
});

it('an object that became a Map differs as a whole', () => {
  const before = { a: 1 };
  const after = { $pulsework: 'Map', value: [['a', 1]] };

  expect(findDifferences({ rows: before }, { rows: after })).toEqual([{ path: ['rows'], before, after }]);
});

it('a Map that became an object differs as a whole', () => {
  const before = { $pulsework: 'Map', value: [['a', 1]] };
  const after = { a: 1 };

  expect(findDifferences(before, after)).toEqual([{ path: [], before, after }]);
});

it('undefined gets a placeholder, because JSON would drop it', () => {
  expect(toRecorded(undefined, NOW_MS)).toBe('<undefined>');
});
