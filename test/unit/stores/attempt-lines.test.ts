import { expect, it } from 'vitest';
import { FILE_HEADER_LINE, formatAttemptLine, parseAttempts } from '../../../src/stores/file/attempt-lines.js';

it('the attempt file parser reads keys that contain line separators', () => {
  const key = 'a\u2028b\u2029c\r\n';
  const stored = { state: 'closed', attempts: 1, deaths: 0, notBeforeMs: undefined } as const;
  const text = FILE_HEADER_LINE + formatAttemptLine(key, stored);
  expect([...parseAttempts(text, 'attempts.log')]).toEqual([[key, stored]]);
  expect([...parseAttempts(text + formatAttemptLine(key, undefined), 'attempts.log')]).toEqual([]);
});
