// Workers of the last release obey a wake.
import { minutes, seconds } from 'pulsework';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { LAST_RELEASE } from '../../compat/stored-data.js';
import { skipWithoutCommit } from '../../support/git-history.js';
import { current, twoReleases, type Release } from '../../support/workflow/two-releases.js';

const MINUTE_BY_ID = { now: 1, earlier: 5, later: 20 };

it.for([
  { fleet: 'only workers of the last release', hasNew: false },
  { fleet: 'workers of both releases', hasNew: true },
])('$fleet end each sleep and delay at its new time', async ({ hasNew }, context) => {
  skipWithoutCommit(context, LAST_RELEASE);
  const steps: string[] = [];
  const define = ({ defineWorkflow }: Release) =>
    defineWorkflow({
      name: 'job',
      version: 1,
      input: z.boolean(),
      timeoutMs: minutes(30),
      async run(flow, sleeps) {
        if (sleeps) await flow.sleep('nap', minutes(10));
        await flow.step('work', () => void steps.push(`${flow.id} at ${minute()}`));
      },
    });
  const { old, clock, minute, addWorker, addClient } = await twoReleases((release) => [define(release)], LAST_RELEASE);
  const zeroMs = clock.now();
  const { workflows } = await addWorker(old);
  await addWorker(hasNew ? current : old);
  const client = await addClient();
  const startAt = new Date(zeroMs + minutes(10));
  for (const id of Object.keys(MINUTE_BY_ID)) {
    await workflows.start('job', { id: `sleep ${id}`, input: true });
    await workflows.start('job', { id: `start ${id}`, input: false, startAt, timeoutMs: minutes(2) });
  }
  await clock.advanceBy(minutes(1) + seconds(1));

  for (const [id, dueMinute] of Object.entries(MINUTE_BY_ID)) {
    const options = id === 'now' ? {} : { until: new Date(zeroMs + minutes(dueMinute)) };
    await client.wake('job', `sleep ${id}`, 'nap', options);
    await client.wake('job', `start ${id}`, { start: true }, options);
  }
  await clock.advanceBy(minutes(25));

  const expected = Object.entries(MINUTE_BY_ID).flatMap(([id, at]) => [`sleep ${id} at ${at}`, `start ${id} at ${at}`]);
  expect(steps.toSorted()).toEqual(expected.toSorted());
  expect(await client.list({ name: 'job', status: 'completed' })).toHaveLength(expected.length);
  expect(await client.wake('job', 'sleep now', 'nap')).toBe(false);
  expect(await client.wake('job', 'start now', { start: true })).toBe(false);
});
