// A fork leaves its original failed. A retry of the original is refused, because it would do the work too.
import { hours, poison, seconds } from 'pulsework';
import { defineWorkflow, memoryWorkflowStore, type WorkflowStore } from 'pulsework/workflow';
import { expect, test } from 'vitest';
import { z } from 'zod';
import { createFormatVersionEntry } from '../../../src/core/formats/workflow-journal.js';
import { selectWorkflows } from '../../../src/tools/operations/workflows/bulk-selection.js';
import { WorkflowOperations } from '../../../src/tools/operations/workflows/workflow-operations.js';
import { recordKeyOf } from '../../../src/workflow/storage/internal/record-kinds.js';
import { WorkflowRecords } from '../../../src/workflow/storage/workflow-records.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { ids, running, startFleet } from '../support/story.js';

const ship = defineWorkflow({
  name: 'ship',
  version: 1,
  input: z.null(),
  async run(flow) {
    await flow.step('label', () => !['forked', 'other'].includes(flow.id) || poison('no'));
    await flow.signal('collected');
  },
});

const LINKS = recordKeyOf('forks', 'ship', 'forked');

/** Shows the runs in the journal format of release 1.2, which has not recorded its forks. */
function asOldRuns(inner: WorkflowStore, era: { isOld: boolean }): WorkflowStore {
  return storeWith(inner, {
    async read(key, limits) {
      const run = await inner.read(key, limits);
      const [first, ...others] = run?.journal ?? [];
      if (!era.isOld || run === undefined || first === undefined || key.id === 'copy') return run;
      return { ...run, journal: [createFormatVersionEntry(4, first.atMs), ...others] };
    },
  });
}

async function forkFailedRun() {
  const era = { isOld: false };
  const workflowStore = asOldRuns(memoryWorkflowStore(), era);
  const fleet = await startFleet(running(ship), { workflowStore });
  for (const id of ['forked', 'other']) await fleet.workflows.start(ship, { id, input: null });
  await fleet.advanceBy(seconds(10));
  const fork = await fleet.workflows.fork(ship, 'forked', { id: 'copy' });
  await fleet.advanceBy(seconds(10));
  async function select(id?: string) {
    await fleet.advanceBy(seconds(10));
    const operations = new WorkflowOperations(fleet.worker(1).runtime);
    const {
      workflows,
      refused = [],
      mayMissForks,
    } = await fleet.run(selectWorkflows(operations, 'retry', { name: 'ship', id }));
    const selected = Object.fromEntries(workflows.map((each) => [each.id, each.repeats ?? 'no warning']));
    return { mayMissForks, ...selected, ...Object.fromEntries(refused.map((each) => [each.id, each.reason])) };
  }
  return { fleet, fork, select, era, runs: WorkflowRecords.of(workflowStore, fleet).runs };
}

test('a bulk retry names the fork of a failed workflow', async () => {
  const { fork, select } = await forkFailedRun();
  expect(await select()).toEqual({
    forked: expect.stringContaining('may still stand: fork "copy" is running'),
    other: 'no warning',
  });
  await fork.signal('collected');
  expect(await select('forked')).toEqual({
    forked: expect.stringContaining('may still stand: fork "copy" is completed'),
  });
});

test('a bulk retry still names the fork after the original has failed again', async () => {
  const { fleet, select } = await forkFailedRun();
  await fleet.workflows.retry(ship, 'forked', { from: 'label' });
  expect(await select('forked')).toEqual({ forked: expect.stringContaining('may still stand: fork "copy"') });
});

test('a bulk retry names a cancelled fork, whose finished steps may have no compensation', async () => {
  const { fork, select } = await forkFailedRun();
  await fork.cancel();
  expect(await select()).toEqual({
    forked: expect.stringContaining('may still stand: fork "copy" is cancelled'),
    other: 'no warning',
  });
});

test('a retry by id reports that its search for forks has reached its limit', async () => {
  const { fleet, select, era } = await forkFailedRun();
  for (const id of ids('later', 102)) await fleet.workflows.start(ship, { id, input: null });
  expect(await select('other')).toEqual({ other: 'no warning' });
  era.isOld = true;
  expect(await select('other')).toMatchObject({ mayMissForks: true });
});

test('a bulk retry finds a fork that its original does not record, behind any number of later runs', async () => {
  const { fleet, runs, select, era } = await forkFailedRun();
  for (const id of ids('later', 110)) await fleet.workflows.start(ship, { id, input: null });
  await fleet.advanceBy(seconds(10));
  expect(await runs.remove(LINKS)).toBe(true);
  era.isOld = true;
  const forked = expect.stringContaining('may still stand: fork "copy" is running');
  expect(await select()).toEqual({ forked, other: 'no warning' });
});

test('a bulk retry finds such a fork after a retry has replaced the old history', async () => {
  const { fleet, runs, select } = await forkFailedRun();
  expect(await runs.remove(LINKS)).toBe(true);
  await fleet.workflows.retry(ship, 'forked');
  expect(await select('forked')).toEqual({
    forked: expect.stringContaining('may still stand: fork "copy" is running'),
  });
});

test('a single retry names every fork, even one that was retried or deleted', async () => {
  const { fleet, fork } = await forkFailedRun();
  const { workflows } = fleet;
  await fork.terminate();
  await fork.retry();
  await Promise.all(['x', 'x'].map((id) => workflows.fork(ship, 'forked', { id, from: 'label' })));
  await expect(workflows.fork(ship, 'forked', { id: 'other' })).rejects.toThrow('already exists');
  await workflows.purge('ship', 'x');
  await fleet.advanceBy(hours(2));
  const forks = ['fork "copy" is running', 'fork "x" is gone'];
  expect(await workflows.previewRetry(ship, 'forked')).toEqual(forks);
  await expect(workflows.retry(ship, 'forked', { keepFinished: true })).rejects.toThrow(forks.join('; '));
  await workflows.retry(ship, 'forked', { from: 'label' });
  expect(fleet.logs.filter(({ message }) => message.includes('has a fork'))).toMatchObject([{ fields: { forks } }]);
});

test('the record of a fork ends with its original', async () => {
  const { fleet, runs } = await forkFailedRun();
  await fleet.workflows.delete(ship, 'forked');
  await fleet.workflows.start(ship, { id: 'forked', input: null });
  await fleet.advanceBy(seconds(10));
  expect(await fleet.workflows.previewRetry(ship, 'forked')).toEqual([]);
  await fleet.workflows.delete(ship, 'forked');
  await fleet.advanceBy(hours(2));
  expect(await runs.getOutline(LINKS)).toBeUndefined();
});
