// Which delays and dates count as a mistake of units.
import { expect, it } from 'vitest';
import { days, hours } from '../../../../src/core/base/options.js';
import { describeMistakenTimes } from '../../../../src/core/handler/mistaken-time.js';

const NOW_MS = Date.UTC(2027, 0, 1);
const timestampAsDelay = expect.stringMatching(/^"time" .*looks like a timestamp/);
const secondsAsDate = expect.stringMatching(/^"time" .*looks like epoch seconds/);

it.each([
  { name: 'a timestamp of last month', time: NOW_MS - days(30), problem: timestampAsDelay },
  { name: 'a timestamp of next year', time: NOW_MS + days(400), problem: timestampAsDelay },
  { name: 'a delay just below those', time: NOW_MS - days(31), problem: undefined },
  { name: 'a delay just above those', time: NOW_MS + days(401), problem: undefined },
  { name: 'an infinite delay', time: Infinity, problem: undefined },
  { name: 'epoch seconds as a delay, which look like 21 days', time: NOW_MS / 1_000, problem: undefined },
  { name: 'a date from epoch seconds', time: new Date(NOW_MS / 1_000), problem: secondsAsDate },
  { name: 'the first day of 1970', time: new Date(hours(1)), problem: undefined },
  { name: 'the summer of 1970', time: new Date('1970-07-01'), problem: undefined },
])('classifies $name', ({ time, problem }) => {
  expect(describeMistakenTimes({ time }, NOW_MS)).toEqual(problem);
});

it('finds no mistake while the clock of a test is itself in 1970', () => {
  expect(describeMistakenTimes({ time: new Date(days(14)) }, 0)).toBeUndefined();
  expect(describeMistakenTimes({ time: hours(1) }, hours(1))).toBeUndefined();
});
