// A schedule of a config can be deleted only when no running worker has that config.
import { days, minutes } from 'pulsework';
import { WorkflowClient } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { define } from '../../support/workflow/fleet-tools.js';
import { oneWorker } from '../../support/workflow/one-worker.js';

const job = define('job', async () => 1);

it('a deletion is rejected while a worker has the schedule in its config, and accepted afterwards', async () => {
  const schedules = [{ workflow: job, id: 'daily', everyMs: days(1), input: null }];
  const { fleet, store, workflows, outcomeOf } = await oneWorker([job], { schedules, scanIntervalMs: minutes(1) });
  await fleet.advanceBy(100);
  expect(await outcomeOf(workflows.schedules.delete(job, 'daily'))).toContain('is in the config of running workers');
  await fleet.stopWorkers();
  await fleet.advanceBy(days(1));
  const client = await WorkflowClient.connect({ runtime: await fleet.runtime(), store, contracts: [job] });

  expect(await outcomeOf(client.schedules.delete(job, 'daily'))).toBe(true);
});
