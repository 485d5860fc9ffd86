// `workflows show` and the dashboard name the stuck runs below a workflow's children.
import { seconds } from 'pulsework';
import { memoryWorkflowStore, type ExtendedFlow } from 'pulsework/workflow';
import { expect, it, vi } from 'vitest';
import { relatedView } from '../../src/dashboard/routes/workflow-views.js';
import { findRelatedRuns } from '../../src/operations/workflows/related-runs.js';
import { buildWorkflowSpans } from '../../src/operations/workflows/spans.js';
import { WorkflowOperations } from '../../src/operations/workflows/workflow-operations.js';
import { running, startFleet } from '../stories/story.js';
import { runCli } from '../support/fixtures/run-cli.js';
import { define } from '../support/workflow/fleet-tools.js';

/** A list stands for a run that waits for these children. */
type Tree = 'stuck' | 'waiting' | 'detaching' | readonly Tree[];

async function grow(flow: ExtendedFlow, input: unknown): Promise<unknown> {
  const tree = input as Tree;
  if (typeof tree !== 'string')
    return flow.all(tree.map((each, n) => flow.child('node', each, { id: `${flow.id}.${n}` })));
  if (tree === 'detaching') await flow.startChild('node', 'stuck', { id: 'detached' });
  if (tree !== 'stuck') return flow.signal('go');
  return flow.step('pay', () => Promise.reject(new Error('closed')), {
    redelivery: { maxDeliveries: 1 },
    onExhausted: 'hold',
  });
}

async function withTree(tree: Tree) {
  const [store, node] = [Object.assign(memoryWorkflowStore(), { name: 'shared' }), define('node', grow)];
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

it('names no descendant for which the run does not wait', async () => {
  const { show } = await withTree(['detaching', ['detaching', 'waiting']]);

  expect(await show()).toMatchObject({ code: 0 });
  expect((await show()).stdout + (await show('--json')).stdout).not.toMatch(/descendant/i);
});

it.each<{ shape: string; tree: Tree }>([
  { shape: 'deep', tree: Array.from({ length: 40 }).reduce<Tree>((tree) => [tree], 'stuck') },
  { shape: 'wide', tree: [Array.from({ length: 150 }, () => 'waiting' as const)] },
])('limits its reads of a $shape family, and says so', async ({ tree }) => {
  const { store, show } = await withTree(tree);
  const [histories, records] = [vi.spyOn(store, 'read'), vi.spyOn(store, 'get')];

  expect((await show()).stdout).toContain('\nnot all descendants were checked');
  expect(histories.mock.calls.length).toBeLessThan(25);
  expect(records.mock.calls.length).toBeLessThan(110);
});
