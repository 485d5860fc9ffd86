// The reads of each bulk command and preview grow in proportion to the number of runs.
import { hours, poison, retryAfter, seconds } from 'pulsework';
import { memoryWorkflowStore, type ExtendedFlow } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { performBulkAction, type BulkAction } from '../../src/tools/operations/workflows/bulk-actions.js';
import { selectWorkflows } from '../../src/tools/operations/workflows/bulk-selection.js';
import { deleteWorkflows, selectForDeletion } from '../../src/tools/operations/workflows/bulk-delete.js';
import { forkOriginals, selectOriginals } from '../../src/tools/operations/workflows/bulk-forks.js';
import { WorkflowOperations } from '../../src/tools/operations/workflows/workflow-operations.js';
import { running, startFleet } from '../stories/support/story.js';
import { IS_FULL } from '../support/sample.js';
import { define } from '../support/workflow/fleet-tools.js';
import { storeWith } from '../support/workflow/store-with.js';

type Shape = 'chain' | 'detached chain' | 'chain of two types' | 'wide family';
type End = 'completes' | 'fails' | 'waits';

const SMALL = IS_FULL ? 20 : 10;

/** Run 0 is the root. The runs without children end as `end` says. */
function defineFamily(shape: Shape, end: End, size: number) {
  async function run(flow: ExtendedFlow): Promise<void> {
    const n = Number(flow.id);
    const type = shape === 'chain of two types' && n % 2 === 0 ? 'other' : 'node';
    await flow.step('begin', () => 1);
    if (shape === 'wide family' && n === 0) {
      await flow.all(Array.from({ length: size - 1 }, (_, i) => flow.child(type, null, { id: String(i + 1) })));
    } else if (shape === 'wide family' || n === size - 1) {
      await flow.step('work', () => ({ completes: 1, fails: poison('closed'), waits: retryAfter(hours(1)) })[end]);
    } else if (shape === 'detached chain') await flow.startChild(type, null, { id: String(n + 1) });
    else await flow.child(type, null, { id: String(n + 1) });
  }
  return [define('node', run), define('other', run)];
}

/** Each command selects, and returns the number of selected runs and the action. */
type Command = (operations: WorkflowOperations) => Promise<readonly [number, () => Promise<unknown>]>;

const bulk =
  (action: BulkAction): Command =>
  async (operations) => {
    const { workflows } = await selectWorkflows(operations, action, { name: 'node' });
    return [workflows.length, () => performBulkAction(operations, action, workflows)];
  };
/** Each retry must check that its descendants have ended by now, so only the previews can share their reads. */
const previewRetries: Command = async (operations) => [(await bulk('retry')(operations))[0], () => Promise.resolve()];
const forkAll =
  (status: 'completed' | 'failed'): Command =>
  async (operations) => {
    const fork = { from: 'begin', withSignals: false };
    const { workflows } = await selectOriginals(operations, { name: 'node', status }, fork);
    return [workflows.length, () => forkOriginals(operations, workflows, fork)];
  };
const deleteAll: Command = async (operations) => {
  const { workflows } = await selectForDeletion(operations, { name: 'node' });
  return [workflows.length, () => deleteWorkflows(operations, workflows, () => undefined)];
};

async function countReads(shape: Shape, end: End, size: number, command: Command): Promise<number> {
  const inner = memoryWorkflowStore();
  let reads = 0;
  const workflowStore = storeWith(inner, {
    get: (...args) => (reads++, inner.get(...args)),
    read: (...args) => (reads++, inner.read(...args)),
    inbox: (...args) => (reads++, inner.inbox(...args)),
    list: (...args) => (reads++, inner.list(...args)),
  });
  const fleet = await startFleet(running(...defineFamily(shape, end, size)), { workers: 1, workflowStore });
  await fleet.workflows.start('node', { id: '0', input: null });
  await fleet.advanceBy(seconds(30));
  // The reads of the runs that a command wakes are not its own.
  for (const name of ['node', 'other']) await fleet.workflows.pauseType(name);
  await fleet.advanceBy(seconds(10));
  reads = 0;
  const [selected, act] = await fleet.run(command(new WorkflowOperations(fleet.worker(1).runtime)));
  expect(selected).toBeGreaterThan(0);
  await fleet.run(act());
  return reads;
}

describe.each<{ name: string; end: End; command: Command; shapes: Shape[] }>([
  { name: 'delete-all', end: 'completes', command: deleteAll, shapes: ['chain', 'detached chain', 'wide family'] },
  { name: 'delete-all, if a run is unfinished,', end: 'waits', command: deleteAll, shapes: ['detached chain'] },
  { name: 'cancel-all', end: 'waits', command: bulk('cancel'), shapes: ['chain', 'wide family'] },
  { name: 'run-retries', end: 'waits', command: bulk('retry-now'), shapes: ['chain', 'wide family'] },
  { name: 'retry-all', end: 'fails', command: bulk('retry'), shapes: ['chain', 'wide family'] },
  { name: 'retry-all --dry-run', end: 'fails', command: previewRetries, shapes: ['chain of two types'] },
  { name: 'fork-all', end: 'completes', command: forkAll('completed'), shapes: ['chain', 'wide family'] },
  { name: 'fork-all of failed runs', end: 'fails', command: forkAll('failed'), shapes: ['chain', 'wide family'] },
])('$name', ({ end, command, shapes }) => {
  it.each(shapes)('makes at most eleven times the reads for ten times the runs of a %s', async (shape) => {
    const small = await countReads(shape, end, SMALL, command);
    const large = await countReads(shape, end, SMALL * 10, command);

    expect(large).toBeLessThanOrEqual(small * 11);
  });
});

describe('a bulk retry of the children of one parent', () => {
  const ids = ['a', 'b', 'c', 'd'];
  const item = define('item', (flow) => flow.step('work', () => poison('closed')));

  async function startFamily() {
    const parent = define('parent', async (flow) => {
      const children = ids.map((id) => flow.child('item', null, { id }));
      await flow.all(children.map((child) => child.catch(() => null)));
    });
    const inner = memoryWorkflowStore();
    const reads: string[] = [];
    const workflowStore = storeWith(inner, { read: (key, limits) => (reads.push(key.name), inner.read(key, limits)) });
    const fleet = await startFleet(running(parent, item), { workers: 1, workflowStore });
    await fleet.workflows.start('parent', { id: 'p', input: null });
    await fleet.advanceBy(seconds(30));
    reads.length = 0;
    return { fleet, reads, operations: new WorkflowOperations(fleet.worker(1).runtime) };
  }

  it('reads the history of an ended parent once', async () => {
    const { fleet, reads, operations } = await startFamily();

    const targets = ids.map((id) => ({ name: 'item', id }));
    const { skipped } = await fleet.run(performBulkAction(operations, 'retry', targets));

    expect(skipped.filter(({ reason }) => reason.includes('it is a child'))).toHaveLength(ids.length);
    expect(reads.filter((name) => name === 'parent')).toHaveLength(1);
  });
});
