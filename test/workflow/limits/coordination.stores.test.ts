// Schedules, triggers, limits and heartbeats with two workers on each store.
import { retryAfter, seconds, topic } from 'pulsework';
import { defineWorkflow, scheduledTime, startOn } from 'pulsework/workflow';
import { expect } from 'vitest';
import { z } from 'zod';
import { eventually, onEveryStore } from '../../support/workflow/every-store.js';
import { define, gate } from '../../support/workflow/fleet-tools.js';
import { inVirtualTime } from '../../support/workflow/virtual-fleet.js';

inVirtualTime('two workers start one workflow for each tick', async (fleet) => {
  const report = define('report', async () => undefined);
  const workers = [await fleet.worker([report]), await fleet.worker([report])] as const;
  const startMs = fleet.clock.now();
  for (const workflows of workers) {
    await workflows.schedules.set(report, 's', { everyMs: seconds(1), input: new Date(5), catchUp: 'all' });
  }
  const [workflows] = workers;
  await fleet.advanceBy(3_500);
  await workflows.schedules.pause(report, 's');
  await fleet.advanceBy(seconds(2));

  expect(await workers[1].schedules.list()).toMatchObject([{ id: 's', paused: true, input: new Date(5) }]);
  const runs = (await workflows.list()).map((record) => `${Number(scheduledTime(record)) - startMs} ${record.status}`);
  expect(runs.toSorted()).toEqual(['1000 completed', '2000 completed', '3000 completed']);
});

onEveryStore('two workers share the limits of workflows that a topic starts', async (fleet) => {
  const jobs = topic('jobs', { payload: z.number() });
  const { opened, open } = gate();
  const running = new Set<number>();
  let peak = 0;
  const job = defineWorkflow({
    name: 'job',
    version: 1,
    input: z.number(),
    triggers: [startOn(jobs, { id: ({ payload }) => String(payload) })],
    limits: { concurrency: 10, rate: { limit: 50, perMs: 100 }, perKey: { key: () => 'tenant', concurrency: 12 } },
    run: (flow, n) =>
      flow.step('work', async ({ progress, heartbeat }) => {
        peak = Math.max(peak, running.add(n).size);
        await opened;
        heartbeat(n);
        if (progress === undefined) return retryAfter(1);
        running.delete(n);
        return progress;
      }),
  });
  const { runtime, workflows } = await fleet.worker([job]);
  await fleet.worker([job]);
  // Enough to move a part of the queue to a page record.
  const numbers = Array.from({ length: 115 }, (_, n) => n);
  await Promise.all(numbers.map((n) => runtime.publisher(jobs).publish(n, { key: String(n) })));
  const queued = async () => (await workflows.list({ limit: 200 })).filter(({ waits }) => waits[0]?.limiter);
  await eventually(() => running.size).toBe(10);
  await expect.poll(queued, { timeout: 150_000, interval: 50 }).toHaveLength(105);
  open();
  expect(await Promise.all(numbers.map((n) => workflows.handle(job, String(n)).result()))).toEqual(numbers);
  expect(peak).toBe(10);
});
