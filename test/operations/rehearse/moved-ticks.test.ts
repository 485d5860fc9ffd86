// The tick that a schedule gains or loses when a deploy moves its time.
import { hours, minutes } from 'pulsework';
import { expect, test } from 'vitest';
import { describeMovedTick } from '../../../src/tools/operations/rehearse/workflows/moved-ticks.js';
import { scheduleChangeFindings } from '../../../src/tools/operations/rehearse/workflows/schedule-changes.js';

const at = (time: string) => Date.parse(`2030-03-10T${time}Z`);
const CREATED_MS = Date.parse('2030-01-01T00:00Z');
const TWICE = 'would tick twice in one period';
const SKIP = 'would skip a period';

test.each([
  ['0 6 * * *', '0 8 * * *', '07:00', TWICE],
  ['0 8 * * *', '0 6 * * *', '07:00', SKIP],
  ['0 6 * * *', '0 8 * * *', '05:00', TWICE],
  ['0 6 * * *', '0 8 * * *', '04:59', undefined],
  ['0 6 * * *', '0 8 * * *', '09:00', undefined],
  ['0 6 * * *', '0 6 * * *', '05:30', undefined],
  ['0 1 * * *', '0 22 * * *', '12:00', TWICE],
  ['0 22 * * *', '0 1 * * *', '12:00', SKIP],
  ['0 23 * * *', '0 1 * * *', '00:10', TWICE],
  ['0 6 * * *', '0 6,18 * * *', '12:00', undefined],
  ['0 6,18 * * *', '0 18 * * *', '12:00', undefined],
  ['0 0 * * *', '0 0,23 * * *', '12:00', undefined],
  ['0 0,23 * * *', '0 23 * * *', '12:00', undefined],
  ['0 0 1 * *', '0 0 28 * *', '12:00', TWICE],
  ['0,30 * * * *', '10,40 * * * *', '12:05', TWICE],
  ['0,30 * * * *', '15,45 * * * *', '12:05', undefined],
  ['0 6 * * *', '0 8 31 2 *', '07:00', undefined],
  ['0 6 31 2 *', '0 8 * * *', '07:00', undefined],
])('a schedule that moves from "%s" to "%s" at %s: %s', (before, after, time, effect) => {
  const text = describeMovedTick({ cron: before, createdMs: CREATED_MS }, { cron: after }, at(time));

  expect(text?.split(' if ')[0]).toBe(effect);
});

test('the warning names the time in which a deploy does harm', () => {
  expect(describeMovedTick({ cron: '0 6 * * *', createdMs: CREATED_MS }, { cron: '0 8 * * *' }, at('07:00'))).toMatch(
    /between 2030-03-10T06:00:00.000Z and 2030-03-10T08:00:00.000Z: two ticks would be 2 ?h.* apart instead of (1 ?d|24 ?h)/,
  );
});

test.each([
  ['has not ticked yet', at('07:00') - minutes(30), '07:00', undefined],
  ['has ticked once', at('07:00') - hours(2), '07:00', TWICE],
  ['ticks for the first time within the hour', at('05:00'), '05:30', TWICE],
])('a schedule that %s', (_, createdMs, time, effect) => {
  const text = describeMovedTick({ cron: '0 6 * * *', createdMs }, { cron: '0 8 * * *' }, at(time));

  expect(text?.split(' if ')[0]).toBe(effect);
});

test.each([
  ['0 6 31 2 *', '0 6 * * *'],
  ['0 6 * * *', '0 6 31 2 *'],
])('a move from "%s" to "%s" changes no interval, because one of them never ticks', (before, after) => {
  const running = { workflow: 'report', id: 'daily', cron: before, createdMs: CREATED_MS };
  const configured = { workflow: 'report', key: { id: 'daily' }, options: { cron: after } } as never;

  expect(scheduleChangeFindings([running], [configured], at('12:00'), undefined)).toEqual([]);
});
