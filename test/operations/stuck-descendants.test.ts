// `workflows show` and the dashboard name the stuck runs below a workflow's children.
import { hours, seconds } from 'pulsework';
import { memoryWorkflowStore, type ExtendedFlow } from 'pulsework/workflow';
import { expect, it, vi } from 'vitest';
import { relatedView } from '../../src/tools/dashboard/routes/workflow-views.js';
import { findRelatedRuns } from '../../src/tools/operations/workflows/related-runs.js';
import { buildWorkflowSpans } from '../../src/tools/operations/workflows/spans.js';
import { WorkflowOperations } from '../../src/tools/operations/workflows/workflow-operations.js';
import type { WorkflowKey, WorkflowRecord } from '../../src/ports/workflow/workflow-store.js';
import { running, startFleet } from '../stories/support/story.js';
import { runCli } from '../support/fixtures/run-cli.js';
import { define } from '../support/workflow/fleet-tools.js';

/** A list stands for a run that waits for these children. */
type Tree = 'stuck' | 'waiting' | 'detaching' | 'busy' | 'late parent' | 'stuck parent' | readonly Tree[];

async function grow(flow: ExtendedFlow, input: unknown): Promise<unknown> {
  const tree = input as Tree;
  if (typeof tree !== 'string') {
    return flow.all(tree.map((each, n) => flow.child('node', each, { id: `${flow.id}.${n}` })));
  }
  if (tree === 'detaching') await flow.startChild('node', 'stuck', { id: 'detached' });
  if (tree === 'busy') {
    // It waits for one healthy child, and for many operations that are no children.
    await flow.startChild('node', 'stuck', { id: `${flow.id}.detached` });
    await flow.startChild('node', ['stuck'], { id: `${flow.id}.detached parent` });
    const child = grow(flow, ['waiting']);
    return flow.all([child, ...Array.from({ length: 101 }, (_, n) => flow.sleep(`sleep ${n}`, hours(1)))]);
  }
  if (tree === 'late parent') {
    const sleeps = Array.from({ length: 100 }, (_, n) => flow.sleep(`sleep ${n}`, hours(1)));
    return flow.all([...sleeps, grow(flow, ['stuck'])]);
  }
  if (tree === 'stuck parent') return flow.all([grow(flow, ['stuck']), grow(flow, 'stuck')]);
  if (tree !== 'stuck') return flow.signal('go');
  return flow.step('pay', () => Promise.reject(new Error('closed')), {
    redelivery: { maxDeliveries: 1 },
    onExhausted: 'hold',
  });
}

async function withTree(tree: Tree) {
  const store = Object.assign(memoryWorkflowStore(), { name: 'shared' });
  const node = define('node', grow);
  const fleet = await startFleet(running(node), { workers: 1, workflowStore: store });
  await fleet.workflows.start('node', { id: 'r', input: tree });
  await fleet.advanceBy(seconds(10));
  const show = (...flags: string[]) =>
    runCli(['workflows', 'show', 'node', 'r', ...flags], { config: { workflows: { store, definitions: [node] } } });
  return { fleet, store, show };
}

it('names stuck descendants of any level, nearest first', async () => {
  const { fleet, show } = await withTree([[[['stuck']]], ['waiting', 'stuck'], 'stuck']);
  const stuckDescendants = ['r.1.1', 'r.0.0.0.0'].map((id) => ({ name: 'node', id, status: 'stuck' }));
  const history = await fleet.workflows.history('node', 'r');
  const operations = new WorkflowOperations(fleet.worker(1).runtime);

  expect((await show()).stdout.split('\n').filter((line) => /^status of.*stuck$|checked/.test(line))).toEqual([
    'status of child node "r.2": stuck',
    'status of descendant node "r.1.1": stuck',
    'status of descendant node "r.0.0.0.0": stuck',
  ]);
  expect((await show('--json')).json()).toMatchObject([{ stuckDescendants }]);
  const related = await fleet.run(findRelatedRuns(operations, history.record, buildWorkflowSpans(history)));
  expect(relatedView(related, undefined)).toMatchObject({ stuckDescendants });
});

it("names a stuck descendant that its parent's full list of waits omits", async () => {
  const { show } = await withTree(['late parent']);

  expect((await show()).stdout).toContain('status of descendant node "r.0.0": stuck');
});

it('shows a run whose child has a history that is too large for the command', async () => {
  const { store, show } = await withTree([['stuck']]);
  const read = store.read.bind(store);
  vi.spyOn(store, 'read').mockImplementation(async (key, limits) => {
    const run = await read(key, limits);
    return run && key.id === 'r.0' ? { ...run, journal: [], omittedJournalBytes: 2 ** 40 } : run;
  });

  expect(await show()).toMatchObject({ code: 0, stdout: expect.stringContaining('not all descendants were checked') });
});

it("fails if the store fails while it reads a child's history", async () => {
  const { store, show } = await withTree([['stuck']]);
  const read = store.read.bind(store);
  vi.spyOn(store, 'read').mockImplementation((key, limits) =>
    key.id === 'r.0' ? Promise.reject(new Error('disk error')) : read(key, limits),
  );

  expect(await show()).toMatchObject({ code: 1, stderr: expect.stringContaining('disk error') });
});

const chainOf = (length: number, end: Tree) => Array.from({ length }).reduce<Tree>((tree) => [tree], end);
const LEAVES = Array.from({ length: 21 }, () => 'waiting' as const);

it.each<{ name: string; tree: Tree }>([
  { name: 'that a child has detached', tree: ['detaching', ['detaching', 'waiting']] },
  { name: 'that a child has detached while it waits for another', tree: ['busy'] },
  { name: 'below a detached child', tree: 'busy' },
  { name: 'below a child that is stuck itself', tree: ['stuck parent'] },
  { name: 'in a healthy family with many leaves', tree: [...LEAVES, LEAVES] },
  { name: 'in a healthy family of the greatest depth that it reads', tree: chainOf(21, 'waiting') },
])('names no descendant $name', async ({ tree }) => {
  const { show } = await withTree(tree);

  expect(await show()).toMatchObject({ code: 0 });
  expect((await show()).stdout + (await show('--json')).stdout).not.toMatch(/descendant/i);
});

it.each<{ name: string; id: string; change: Partial<WorkflowRecord> | undefined }>([
  { name: 'the run has ended', id: 'r', change: { status: 'terminated' } },
  { name: 'its child is deleted', id: 'r.0', change: undefined },
  { name: "another workflow has taken the descendant's id", id: 'r.0.0', change: { parent: undefined } },
])('names no descendant if $name', async ({ id, change }) => {
  const { fleet, store } = await withTree([['stuck']]);
  const history = await fleet.workflows.history('node', 'r');
  const get = store.get.bind(store);
  const read = async (key: WorkflowKey) => (key.id === id ? change && { ...(await get(key))!, ...change } : get(key));
  vi.spyOn(store, 'get').mockImplementation(read);
  const operations = new WorkflowOperations(fleet.worker(1).runtime);

  const related = findRelatedRuns(operations, (await read(history.record))!, buildWorkflowSpans(history));

  expect((await fleet.run(related)).stuckDescendants).toBeUndefined();
});

it.each<{ shape: string; tree: Tree }>([
  { shape: 'deep', tree: chainOf(40, 'stuck') },
  { shape: 'wide', tree: [Array.from({ length: 150 }, () => 'waiting' as const)] },
])('limits its reads of a $shape family, and says so', async ({ tree }) => {
  const { store, show } = await withTree(tree);
  const histories = vi.spyOn(store, 'read');
  const records = vi.spyOn(store, 'get');

  expect((await show()).stdout).toContain('\nnot all descendants were checked');
  expect(histories.mock.calls.length).toBeLessThan(25);
  expect(records.mock.calls.length).toBeLessThan(110);
});

it("limits its reads of the run's own children", async () => {
  const { store, show } = await withTree(Array.from({ length: 150 }, () => 'waiting' as const));
  const records = vi.spyOn(store, 'get');

  expect(await show()).toMatchObject({ code: 0 });
  expect(records.mock.calls.length).toBeLessThan(110);
});
