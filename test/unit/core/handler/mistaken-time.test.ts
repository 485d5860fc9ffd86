// Which delays and dates count as a mistake of units.
import { expect, it } from 'vitest';
import { days, hours } from '../../../../src/core/base/options.js';
import { MISTAKE_WARNINGS } from '../../../../src/core/handler/mistake-warnings.js';
import { describeMistakenTime, warnOfMistakenTimes } from '../../../../src/core/handler/mistaken-time.js';

const NOW_MS = Date.UTC(2027, 0, 1);
const { timestampAsDelay, secondsAsDate } = MISTAKE_WARNINGS;

it.each([
  { name: 'a timestamp of last month', time: NOW_MS - days(30), warning: timestampAsDelay },
  { name: 'a timestamp of next year', time: NOW_MS + days(400), warning: timestampAsDelay },
  { name: 'a delay just below those', time: NOW_MS - days(31), warning: undefined },
  { name: 'a delay just above those', time: NOW_MS + days(401), warning: undefined },
  { name: 'an infinite delay', time: Infinity, warning: undefined },
  { name: 'epoch seconds as a delay, which look like 21 days', time: NOW_MS / 1_000, warning: undefined },
  { name: 'a date from epoch seconds', time: new Date(NOW_MS / 1_000), warning: secondsAsDate },
  { name: 'the first day of 1970', time: new Date(hours(1)), warning: undefined },
  { name: 'the summer of 1970', time: new Date('1970-07-01'), warning: undefined },
])('classifies $name', ({ time, warning }) => {
  expect(describeMistakenTime(time, NOW_MS)).toBe(warning);
});

it('finds no mistake while the clock of a test is itself in 1970', () => {
  expect(describeMistakenTime(new Date(days(14)), 0)).toBeUndefined();
  expect(describeMistakenTime(hours(1), hours(1))).toBeUndefined();
});

it('a warning about one place does not suppress that of another', () => {
  const topics: unknown[] = [];
  const logger = { warn: (_: string, fields: Readonly<Record<string, unknown>>) => void topics.push(fields['topic']) };
  const context = { logger, clock: { now: () => NOW_MS } };
  for (const topic of ['mails', 'notes', 'mails']) warnOfMistakenTimes({ deliverAfterMs: NOW_MS }, { topic }, context);

  expect(topics).toEqual(['mails', 'notes']);
});
