import { expect, it } from 'vitest';
import { FILE_HEADER_LINE, formatAttemptLine, parseAttempts } from '../../../../src/stores/file/attempt-lines.js';

it('the attempt file parser reads keys that contain line separators', () => {
  const key = 'a\u2028b\u2029c\r\n';
  const stored = { state: 'closed', attempts: 1, deaths: 0, notBeforeMs: undefined } as const;
  const text = FILE_HEADER_LINE + formatAttemptLine(key, stored);
  expect([...parseAttempts(text, 'attempts.log')]).toEqual([[key, stored]]);
  expect([...parseAttempts(text + formatAttemptLine(key, undefined), 'attempts.log')]).toEqual([]);
});

it('the attempt file stays readable after a huge attempt count or retry time', () => {
  const stored = { state: 'closed', attempts: 2e15, deaths: 0, notBeforeMs: 1e21 } as const;
  const records = parseAttempts(FILE_HEADER_LINE + formatAttemptLine('a', stored), 'attempts.log');
  expect(records.get('a')).toEqual({ ...stored, attempts: 999_999_999_999_999, notBeforeMs: Number.MAX_SAFE_INTEGER });
});
