// A bulk action works on many workflows at once, and its result, its order and its progress stay true.
import { poison, seconds } from 'pulsework';
import { memoryWorkflowStore } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { sleep } from '../../src/core/base/async/waits.js';
import { previewBulkAction } from '../../src/tools/dashboard/routes/bulk-preview.js';
import { performBulkAction } from '../../src/tools/operations/workflows/bulk-actions.js';
import { selectWorkflows } from '../../src/tools/operations/workflows/bulk-selection.js';
import { WorkflowOperations } from '../../src/tools/operations/workflows/workflow-operations.js';
import type { ReadLimits } from '../../src/ports/workflow/workflow-store.js';
import { ids, running, startFleet } from '../stories/support/story.js';
import { define } from '../support/workflow/fleet-tools.js';
import { storeWith } from '../support/workflow/store-with.js';

const job = define('job', (flow, input) =>
  input === 'fails' ? flow.step('ship', () => poison('closed')) : flow.signal('go'),
);

/** Such a read loads no large inbox. */
function isBounded({ matching, maxInboxBytes = Infinity }: ReadLimits = {}): boolean {
  return matching !== undefined || maxInboxBytes < 300_000;
}

/** The type is paused, so each request stays in its inbox. `onCall` runs before each store call for a job. */
async function startJobs(count: number, input: unknown = null) {
  const inner = memoryWorkflowStore();
  const hooks = { onCall: (_method: string, _id: string): Promise<unknown> => Promise.resolve() };
  const before = async (method: string, key: { name: string; id: string }) =>
    key.name === 'job' && hooks.onCall(method, key.id);
  const workflowStore = storeWith(inner, {
    get: (key) => before('get', key).then(() => inner.get(key)),
    read: (key, limits) => before(isBounded(limits) ? 'bounded read' : 'read', key).then(() => inner.read(key, limits)),
    inbox: (key, afterSeq) => before('inbox', key).then(() => inner.inbox(key, afterSeq)),
    append: (key, event, times) => before('append', key).then(() => inner.append(key, event, times)),
  });
  const fleet = await startFleet(running(job), { workers: 1, workflowStore });
  const jobs = ids('job', count);
  for (const id of jobs) await fleet.workflows.start('job', { id, input });
  await fleet.advanceBy(seconds(10));
  await fleet.workflows.pauseType('job');
  await fleet.advanceBy(seconds(10));
  const operations = new WorkflowOperations(fleet.worker(1).runtime);
  const hasCancellation = async (id: string) =>
    (await inner.inbox({ name: 'job', id }, 0)).some(({ kind }) => kind === 'cancel');
  const cancelledIds = async () => {
    const answers = await Promise.all(jobs.map(hasCancellation));
    return jobs.filter((_, index) => answers[index]);
  };
  return { fleet, hooks, operations, jobs, targets: jobs.map((id) => ({ name: 'job', id })), cancelledIds };
}

it('selects and cancels a hundred workflows in the time of fewer than a hundred store calls', async () => {
  const { fleet, hooks, operations, jobs, cancelledIds } = await startJobs(100);
  hooks.onCall = () => sleep(fleet.clock, 1);
  const cancelAll = async () => {
    const startedMs = fleet.clock.now();
    const { workflows } = await selectWorkflows(operations, 'cancel', { name: 'job' });
    return { ...(await performBulkAction(operations, 'cancel', workflows)), tookMs: fleet.clock.now() - startedMs };
  };

  const { completed, tookMs } = await fleet.run(cancelAll());

  expect([completed, await cancelledIds()]).toEqual([100, jobs]);
  expect(tookMs).toBeLessThan(60);
});

it('previews the delays of a hundred workflows in the time of fewer than a hundred store calls', async () => {
  const { fleet, hooks, operations } = await startJobs(100);
  await fleet.workflows.resumeType('job');
  const { records } = await operations.search({ name: 'job', limit: 100 });
  const pausedId = records[40]?.id ?? '';
  await fleet.workflows.pause('job', pausedId);
  await fleet.advanceBy(seconds(10));
  hooks.onCall = () => sleep(fleet.clock, 1);
  const preview = async () => {
    const startedMs = fleet.clock.now();
    const { workflows } = await previewBulkAction(operations, 'cancel', { name: 'job' });
    return { delays: workflows.map(({ id, delay }) => [id, delay]), tookMs: fleet.clock.now() - startedMs };
  };

  const { delays, tookMs } = await fleet.run(preview());

  expect(delays).toEqual(records.map(({ id }) => [id, id === pausedId ? 'paused' : undefined]));
  expect(tookMs).toBeLessThan(60);
});

it('selects in the order of the search, and skips in the order of the selection, whichever call ends first', async () => {
  const { fleet, hooks, operations, jobs, targets } = await startJobs(40);
  const { records } = await operations.search({ name: 'job', limit: 40 });
  hooks.onCall = (_, id) => sleep(fleet.clock, 1 + ((jobs.indexOf(id) * 7) % 11));

  const { workflows } = await fleet.run(selectWorkflows(operations, 'cancel', { name: 'job' }));
  const { completed, skipped } = await fleet.run(performBulkAction(operations, 'resume', targets));

  expect(workflows.map(({ id }) => id)).toEqual(records.map(({ id }) => id));
  expect([completed, skipped.map(({ id }) => id)]).toEqual([0, jobs]);
});

it('an interruption leaves exactly the reported workflows cancelled, and a repeat selects the others', async () => {
  const { fleet, hooks, operations, jobs, targets, cancelledIds } = await startJobs(50);
  hooks.onCall = (_, id) => sleep(fleet.clock, 1 + jobs.indexOf(id));
  const interrupt = (done: number): never => {
    throw new Error(`interrupted after ${done}`);
  };

  const outcome = await fleet.run(performBulkAction(operations, 'cancel', targets, interrupt).catch(String));
  await fleet.advanceBy(seconds(10));

  expect([outcome, await cancelledIds()]).toEqual(['Error: interrupted after 32', jobs.slice(0, 32)]);
  expect((await fleet.run(selectWorkflows(operations, 'cancel', { name: 'job' }))).workflows).toHaveLength(18);
});

it('an error of the store ends the action after its group, and the progress counts what was done', async () => {
  const { fleet, hooks, operations, jobs, targets, cancelledIds } = await startJobs(50);
  hooks.onCall = (method, id) =>
    method === 'get' && id === jobs[3] ? Promise.reject(new Error('the disk is gone')) : sleep(fleet.clock, 5);
  const progress: number[] = [];

  const outcome = await fleet.run(
    performBulkAction(operations, 'cancel', targets, (done) => progress.push(done)).catch(String),
  );
  await fleet.advanceBy(seconds(10));

  expect(outcome).toContain('the disk is gone');
  expect([progress, await cancelledIds()]).toEqual([[31], jobs.slice(0, 32).toSpliced(3, 1)]);
});

it('loads one large workflow at a time', async () => {
  const { fleet, hooks, operations, jobs } = await startJobs(6);
  const large = jobs.slice(1, 5);
  for (const id of large) await fleet.workflows.signal('job', id, 'later', 'x'.repeat(300_000));
  await fleet.advanceBy(seconds(10));
  const loads = { running: 0, most: 0 };
  hooks.onCall = async (method, id) => {
    if (method === 'bounded read' || !large.includes(id)) return;
    loads.running += 1;
    loads.most = Math.max(loads.most, loads.running);
    await sleep(fleet.clock, 1);
    loads.running -= 1;
  };

  const { workflows } = await fleet.run(selectWorkflows(operations, 'cancel', { name: 'job' }));

  expect([workflows.length, loads.most]).toEqual([6, 1]);
});

it('cancels a large workflow before the older ones, which hold the slots that it may wait for', async () => {
  const { fleet, hooks, operations, jobs, targets } = await startJobs(3);
  await fleet.workflows.signal('job', jobs[1] as string, 'later', 'x'.repeat(300_000));
  await fleet.advanceBy(seconds(10));
  const cancelled: string[] = [];
  hooks.onCall = async (method, id) => method === 'append' && cancelled.push(id);

  await fleet.run(performBulkAction(operations, 'cancel', targets.toReversed()));

  expect(cancelled).toEqual(jobs.toReversed());
});

it('a workflow with a large input is a group of its own', async () => {
  const { fleet, operations, targets } = await startJobs(3, 'x'.repeat(300_000));
  const progress: number[] = [];

  await fleet.run(performBulkAction(operations, 'cancel', targets, (done) => progress.push(done)));

  expect(progress).toEqual([1, 2, 3]);
});

it('retries a workflow once if a request names it twice', async () => {
  const { fleet, operations, targets } = await startJobs(1, 'fails');
  const progress: number[] = [];

  const result = await fleet.run(
    performBulkAction(operations, 'retry', [...targets, ...targets], (done) => progress.push(done)),
  );

  expect([result.completed, result.skipped.length, progress]).toEqual([1, 1, [1, 2]]);
});
