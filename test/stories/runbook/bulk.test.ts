// A bulk action that is repeated reaches the workflows beyond its limit, although the first ones match again.
import { hours, minutes, poison, retryAfter } from 'pulsework';
import { defineWorkflow, type ExtendedFlow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { performBulkAction, type BulkAction } from '../../../src/tools/operations/workflows/bulk-actions.js';
import { selectWorkflows } from '../../../src/tools/operations/workflows/bulk-selection.js';
import { WorkflowOperations } from '../../../src/tools/operations/workflows/workflow-operations.js';
import { distinct } from '../support/shop.js';
import { ids, running, startFleet } from '../support/story.js';

const LIMIT = 4;
const JOBS = ids('job', 10);

async function start(run: (flow: ExtendedFlow, input: unknown) => Promise<unknown>, options = {}) {
  const fleet = await startFleet(running(defineWorkflow({ name: 'job', version: 1, input: z.any(), ...options, run })));
  const operations = new WorkflowOperations(fleet.worker(1).runtime);
  const select = (action: BulkAction, filter = {}) =>
    fleet.run(selectWorkflows(operations, action, filter, { limit: LIMIT }));
  async function startJobs(started: readonly string[], input: unknown = null) {
    for (const id of started) await fleet.workflows.start('job', { id, input });
    await fleet.advanceBy(minutes(1));
  }
  async function perform(action: BulkAction) {
    const { workflows } = await select(action);
    await fleet.run(performBulkAction(operations, action, workflows));
    await fleet.advanceBy(minutes(1));
    return workflows.map(({ id }) => id);
  }
  return { fleet, select, startJobs, perform };
}

it.each<[string, BulkAction, (flow: ExtendedFlow) => Promise<unknown>, object?]>([
  ['fail again', 'retry', (flow) => flow.step('ship', () => poison('closed'))],
  ['are held again', 'resume', (flow) => flow.step('ship', () => retryAfter(10)), { onStepExhausted: 'hold' }],
  ['wait again', 'retry-now', (flow) => flow.step('ship', () => retryAfter(hours(1)))],
  ['are slow to clean up', 'cancel', (flow) => flow.signal('go').catch(() => flow.sleep('clean up', hours(1)))],
])('workflows that %s do not keep a repeated %s from the others', async (_, action, run, options) => {
  const { startJobs, perform } = await start(run, options);
  await startJobs(JOBS);

  const rounds = [await perform(action), await perform(action), await perform(action)];

  expect(rounds.map(({ length }) => length)).toEqual([4, 4, 4]);
  expect(distinct(rounds.flat())).toEqual(JOBS);
});

it('refused workflows do not keep a repeated retry from the others', async () => {
  const { startJobs, perform } = await start(async (flow, cleansUp) => {
    try {
      await flow.step('ship', () => poison('closed'));
    } finally {
      if (cleansUp === true) await flow.step('unlock', () => 1);
    }
  });
  await startJobs(JOBS.slice(0, 6), true);
  await startJobs(JOBS.slice(6));

  expect((await perform('retry')).toSorted()).toEqual(JOBS.slice(6).toSorted());
});

it('a request to run the waiting steps that no worker has read is not repeated', async () => {
  const { fleet, startJobs, perform } = await start((flow) => flow.step('ship', () => retryAfter(hours(1))));
  await startJobs(JOBS.slice(0, 6));
  await fleet.workflows.pauseType('job');
  await fleet.advanceBy(minutes(1));

  expect([...(await perform('retry-now')), ...(await perform('retry-now'))].sort()).toEqual(JOBS.slice(0, 6));
});

it('children that a retry skips do not use up its limit', async () => {
  const { select, startJobs } = await start(async (flow, input) => {
    if (input !== 'parent') return flow.step('ship', () => poison('closed'));
    return flow.child('job', null, { id: `child of ${flow.id}` }).catch(() => flow.step('note', () => 1));
  });
  await startJobs(['old']);
  await startJobs(JOBS, 'parent');

  expect((await select('retry')).workflows.map(({ id }) => id)).toContain('old');
});

it('a selection by id obeys the time range', async () => {
  const { fleet, select, startJobs } = await start((flow) => flow.step('ship', () => poison('closed')));
  await startJobs(['a']);

  expect((await select('retry', { id: 'a', createdFromMs: fleet.clock.now() })).workflows).toEqual([]);
  expect((await select('retry', { id: 'a', createdBeforeMs: fleet.clock.now() })).workflows).toHaveLength(1);
});
