// How the failed attempts of a step add up.
import { expect, it } from 'vitest';
import {
  NO_FAILURES,
  withFailure,
  withNewAttempts,
  withoutLastTimeout,
} from '../../../../../src/workflow/execution/commands/step-failures.js';
import { DECLINED, TIMED_OUT, retried } from '../../../../support/workflow/built-runs.js';

const ENTRIES = {
  error: { spent: true, error: DECLINED },
  timeout: { spent: true, error: TIMED_OUT },
  outage: { spent: false, error: DECLINED },
  stall: { spent: false, error: TIMED_OUT },
  deferral: { spent: false, error: DECLINED, isDeferred: true },
} as const;

type Kind = keyof typeof ENTRIES;

/** The attempts fail at 1 ms, 2 ms and so on. */
function failuresAfter(kinds: readonly Kind[]) {
  const entries = kinds.map((kind, index) => retried(0, { ...ENTRIES[kind], atMs: index + 1 }));
  return entries.reduce(withFailure, NO_FAILURES);
}

it.each<{ kinds: Kind[]; expected: object }>([
  { kinds: ['error', 'timeout'], expected: { counted: 2, lastError: TIMED_OUT, sinceMs: 1, lastKind: 'other' } },
  { kinds: ['error', 'outage', 'stall'], expected: { counted: 1, uncounted: 2, lastError: DECLINED, lastMs: 3 } },
  { kinds: ['outage', 'error'], expected: { counted: 1, uncounted: 0, sinceMs: 1 } },
  { kinds: ['stall'], expected: { counted: 0, lastKind: 'uncounted-timeout' } },
  { kinds: ['error', 'deferral'], expected: { counted: 1, sinceMs: undefined, lastKind: 'deferral' } },
  { kinds: ['error', 'deferral', 'outage'], expected: { sinceMs: 3, lastKind: 'other' } },
])('the failures $kinds add up to $expected', ({ kinds, expected }) => {
  expect(failuresAfter(kinds)).toMatchObject(expected);
});

it('an interruption ends a row of timeouts, but a deferral stays the latest failure', () => {
  expect(withoutLastTimeout(failuresAfter(['stall'])).lastKind).toBe('other');
  expect(withoutLastTimeout(failuresAfter(['deferral'])).lastKind).toBe('deferral');
});

it('a resumed step has all its attempts again, and keeps its last error', () => {
  const resumed = withNewAttempts(failuresAfter(['error', 'stall']));

  expect(resumed).toMatchObject({ counted: 0, sinceMs: undefined, lastKind: 'other', lastError: DECLINED });
});
