// The recipes of docs/guides/workflows/workflow-schedules.md on three workers.
import { hours, minutes, seconds } from 'pulsework';
import { defineWorkflow, scheduledTime, type ScheduleOptions } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { SHORT_EVENTS, crashAll, stayDown } from '../support/events.js';
import { running, startFleet } from '../support/story.js';

/** Every worker sets an hourly schedule. `began` lists the hours of the ticks that have run. */
async function hourlyReport(options: Pick<ScheduleOptions, 'overlap' | 'catchUp'>, takesMs = seconds(1)) {
  const began: number[] = [];
  const report = defineWorkflow({
    name: 'report',
    version: 1,
    input: z.null(),
    async run(flow) {
      const hour = new Date(scheduledTime(flow)!).getUTCHours();
      await flow.step('begin', () => began.push(hour));
      await flow.sleep('work', takesMs);
    },
  });
  const fleet = await startFleet(running(report));
  async function setOnEveryWorker() {
    for (const worker of fleet.workers) {
      if (worker.isRunning) {
        await worker.workflows.schedules.set(report, 'hourly', { cron: '0 * * * *', input: null, ...options });
      }
    }
  }
  await setOnEveryWorker();
  return { fleet, began, setOnEveryWorker };
}

it.each(SHORT_EVENTS)('a tick runs once although it falls into %s', async (_, event) => {
  const { fleet, began, setOnEveryWorker } = await hourlyReport({});
  await fleet.advanceBy(hours(1) - 50);
  await event(fleet);
  await setOnEveryWorker();
  await fleet.advanceBy(minutes(70));
  expect(began).toEqual([1, 2]);
});

it.each([
  ['latest', [3, 4]],
  ['all', [1, 2, 3, 4]],
  ['none', [4]],
] as const)('after hours without workers, catchUp "%s" runs the ticks %j', async (catchUp, ticks) => {
  const { fleet, began, setOnEveryWorker } = await hourlyReport({ catchUp, overlap: 'queue' });
  await stayDown(fleet, hours(3.5));
  await setOnEveryWorker();
  await fleet.advanceBy(hours(1));
  expect(began).toEqual(ticks);
});

it.each([
  ['skip', [1, 3]],
  ['queue', [1, 2]],
  ['replace', [1, 2, 3]],
] as const)('overlap "%s" still knows the running report after a crash', async (overlap, ticks) => {
  const { fleet, began, setOnEveryWorker } = await hourlyReport({ overlap }, minutes(90));
  await fleet.advanceBy(minutes(70));
  await crashAll(fleet);
  await setOnEveryWorker();
  await fleet.advanceBy(hours(2));
  expect(began).toEqual(ticks);
});

it('a paused schedule stays paused when restarted workers set it again', async () => {
  const { fleet, began, setOnEveryWorker } = await hourlyReport({});
  await fleet.workflows.schedules.pause('report', 'hourly');
  await fleet.restart();
  await setOnEveryWorker();
  await fleet.advanceBy(hours(2.5));
  await fleet.workflows.schedules.resume('report', 'hourly');
  await fleet.advanceBy(hours(1));
  expect(began).toEqual([3]);
});

it.each(SHORT_EVENTS)('a deleted schedule stays deleted, and a manual tick runs once, through %s', async (_, event) => {
  const { fleet, began } = await hourlyReport({ overlap: 'queue' }, seconds(20));
  await fleet.workflows.schedules.trigger('report', 'hourly');
  await fleet.advanceBy(seconds(1));
  await fleet.workflows.schedules.delete('report', 'hourly');
  await event(fleet);
  await fleet.advanceBy(minutes(70));
  expect([began, await fleet.workflows.list({ name: 'report' })]).toMatchObject([[0], [{ status: 'completed' }]]);
});
