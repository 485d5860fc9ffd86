// Overdue runs are postponed only behind a backlog of their whole type, and return at a bounded rate.
import { expect, it } from 'vitest';
import { BacklogPostponements } from '../../../../src/workflow/intake/backlog-postponements.js';

function setUp() {
  const time = { nowMs: 2_000 };
  return { time, postponements: new BacklogPostponements(() => time.nowMs) };
}

it('a long wait marks its type for as long as the barrier has waited', () => {
  const { time, postponements } = setUp();
  postponements.onLongWait('order', 0);

  time.nowMs = 3_999;
  expect(postponements.hasBacklog('order')).toBe(true);
  expect(postponements.hasBacklog('invoice')).toBe(false);
  time.nowMs = 4_000;
  expect(postponements.hasBacklog('order')).toBe(false);
});

it('a barrier that passes quickly ends the backlog, and an older barrier does not bring it back', () => {
  const { postponements } = setUp();
  postponements.onLongWait('order', 0);
  postponements.onShortWait('order');
  expect(postponements.hasBacklog('order')).toBe(false);

  postponements.onLongWait('order', 0);
  expect(postponements.hasBacklog('order')).toBe(false);
});

it('postponed runs return within ten seconds, but at most 100 a second', () => {
  const { time, postponements } = setUp();
  postponements.onLongWait('order', 0);
  time.nowMs = 60_000;

  const delaysMs = Array.from({ length: 101 }, () => postponements.takeDelayMs());

  expect([delaysMs[0], delaysMs[100]]).toEqual([10_000, 11_000]);
});

it('a postponement endangers a future deadline that is less than an hour after the return', () => {
  const { time, postponements } = setUp();
  postponements.onLongWait('order', 0);
  time.nowMs = 60_000;
  const endangered = () => [60_000, 60_001, 3_669_999, 3_670_000, Infinity].filter((ms) => postponements.endangers(ms));
  expect(endangered()).toEqual([60_001, 3_669_999]);

  postponements.takeDelayMs();
  expect(endangered()).toEqual([60_001, 3_669_999, 3_670_000]);
});
