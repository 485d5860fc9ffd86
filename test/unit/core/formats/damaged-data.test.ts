// Which errors of a store concern one workflow's data. A preview passes over those, and fails for all others.
import { PulseworkError } from 'pulsework';
import { expect, it } from 'vitest';
import {
  ignoreDamagedOrUnreadable,
  ignoreOutOfReach,
  isDamagedData,
} from '../../../../src/core/formats/damaged-data.js';

const cause = new SyntaxError('Unexpected token');

function isIgnoredBy(ignore: (error: unknown) => void, error: Error): boolean {
  try {
    ignore(error);
    return true;
  } catch (thrown) {
    expect(thrown).toBe(error);
    return false;
  }
}

it.each([
  { name: "the parser's error", error: cause, kind: 'damaged' },
  { name: 'a wrapped parser error', error: new PulseworkError('STORE_FAILED', 'no', { cause }), kind: 'damaged' },
  { name: 'an unknown format', error: new PulseworkError('STORE_FORMAT_UNKNOWN', 'no'), kind: 'unreadable' },
  { name: 'a deleted workflow', error: new PulseworkError('WORKFLOW_NOT_FOUND', 'no'), kind: 'missing' },
  { name: 'a failed statement', error: new PulseworkError('STORE_FAILED', 'no'), kind: 'other' },
  { name: "a proxy's error page", error: new PulseworkError('STORE_UNREACHABLE', 'no', { cause }), kind: 'other' },
  { name: 'a foreign error', error: Object.assign(new Error('no'), { code: 'WORKFLOW_NOT_FOUND' }), kind: 'other' },
])('$name counts as $kind', ({ error, kind }) => {
  expect(isDamagedData(error)).toBe(kind === 'damaged');
  expect(isIgnoredBy(ignoreDamagedOrUnreadable, error)).toBe(kind === 'damaged' || kind === 'unreadable');
  expect(isIgnoredBy(ignoreOutOfReach, error)).toBe(kind !== 'other');
});
