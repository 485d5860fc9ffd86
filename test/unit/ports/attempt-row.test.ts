import { expect, it } from 'vitest';
import { rowToAttemptRecord } from '../../../src/ports/attempt-row.js';

it.each([
  [5_000, 5_000],
  ['5000', 5_000],
  [null, undefined],
])('an attempt row whose driver returns the retry time as %o has the retry time %o', (column, notBeforeMs) => {
  const row = { state: 'closed', attempts: '1', deaths: '0', not_before_ms: column };
  expect(rowToAttemptRecord(row)).toEqual({ attempts: 1, deaths: 0, suspect: false, notBeforeMs });
});
