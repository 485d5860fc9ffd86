// What an operator learns about schedules from their list and from the log.
import { days, minutes } from 'pulsework';
import { expect, it } from 'vitest';
import { define } from '../../support/workflow/fleet-tools.js';
import { oneWorker } from '../../support/workflow/one-worker.js';

const report = define('report', (flow) => flow.signal('never'));
const backup = define('backup', async () => 1);

it('the list of one workflow leaves out the schedules of the others', async () => {
  const { workflows, outcomeOf } = await oneWorker([report, backup]);
  for (const workflow of [report, backup]) {
    await outcomeOf(workflows.schedules.set(workflow, 'daily', { everyMs: days(1), input: null }));
  }

  expect(await workflows.schedules.list(backup)).toMatchObject([{ workflow: 'backup', id: 'daily' }]);
});

it('a tick that is skipped for an unfinished workflow causes a warning', async () => {
  const { workflows, fleet, outcomeOf } = await oneWorker([report], { scanIntervalMs: minutes(1) });
  await outcomeOf(workflows.schedules.set(report, 'often', { everyMs: minutes(1), input: null, overlap: 'skip' }));
  await fleet.advanceBy(minutes(3));

  expect(fleet.logs).toContain('schedule skipped ticks: its previous workflow has not ended');
});
