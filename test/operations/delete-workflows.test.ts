// Deleting workflows by attribute, when parents or children have not ended.
import { seconds } from 'pulsework';
import { defineWorkflow, memoryWorkflowStore } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { MAX_SELECTED_WORKFLOWS } from '../../src/tools/operations/workflows/bulk-selection.js';
import { deleteWorkflows, selectForDeletion } from '../../src/tools/operations/workflows/bulk-delete.js';
import { WorkflowOperations } from '../../src/tools/operations/workflows/workflow-operations.js';
import { running, startFleet } from '../stories/support/story.js';

const child = defineWorkflow({ name: 'child', version: 1, input: z.null(), run: (flow) => flow.signal('end') });
const parent = defineWorkflow({
  name: 'parent',
  version: 1,
  input: z.string(),
  async run(flow, id) {
    await flow.startChild(child, null, { id });
    await flow.signal('end');
  },
});

it.each([
  ['parent', 'child'],
  ['child', 'parent'],
])('an ended %s is kept until its %s has ended, and a repeat deletes both', async (first, second) => {
  const fleet = await startFleet(running(parent, child));
  const operations = new WorkflowOperations(fleet.worker(1).runtime);
  const customers = ['42', '421'];
  for (const id of customers) await fleet.workflows.start('parent', { id, input: id, attributes: { customer: id } });
  const endAndDelete = async (name: string) => {
    for (const id of customers) await fleet.workflows.signal(name, id, 'end', null);
    await fleet.advanceBy(seconds(10));
    const { workflows } = await selectForDeletion(operations, { attributes: { customer: '42' } });
    return deleteWorkflows(operations, workflows, () => undefined);
  };

  expect(await endAndDelete(first)).toMatchObject({ completed: 0, skipped: [{ name: 'child' }, { name: 'parent' }] });
  expect(await endAndDelete(second)).toEqual({ completed: 2, skipped: [] });
  expect(await fleet.workflows.list({})).toMatchObject([{ id: '421' }, { id: '421' }]);
});

it("a deletion reaches the fork of a child, and keeps another customer's child", async () => {
  const referral = defineWorkflow({
    name: 'referral',
    version: 1,
    input: z.null(),
    async run(flow) {
      await flow.child(child, null, { id: 'own' });
      await flow.child(child, null, { id: 'friend', attributes: { customer: '43' } });
    },
  });
  const fleet = await startFleet(running(referral, child));
  const operations = new WorkflowOperations(fleet.worker(1).runtime);
  const erase = async () => {
    await fleet.advanceBy(seconds(2));
    const { workflows } = await selectForDeletion(operations, { attributes: { customer: '42' } });
    return deleteWorkflows(operations, workflows, () => undefined);
  };
  for (const id of ['own', 'friend']) await fleet.workflows.signal('child', id, 'end', null);
  await (await fleet.workflows.start('referral', { id: 'a', input: null, attributes: { customer: '42' } })).result();
  const fork = await fleet.workflows.fork('child', 'own', { id: 'copy', from: 'end' });

  expect(await erase()).toMatchObject({ completed: 0 });
  await fork.signal('end', null);
  expect(await erase()).toEqual({ completed: 3, skipped: [] });
  expect(await fleet.workflows.list({})).toMatchObject([{ id: 'friend' }]);
});

it.each([
  { name: 'by age spares a detached child that is newer', isOld: false, attributes: undefined, left: ['child'] },
  { name: 'by age takes a detached child that is old too', isOld: true, attributes: undefined, left: [] },
  { name: 'by attribute takes a detached child of any age', isOld: false, attributes: { customer: '42' }, left: [] },
])('a deletion $name', async ({ isOld, attributes, left }) => {
  const order = defineWorkflow({
    name: 'order',
    version: 1,
    input: z.null(),
    run: (flow) =>
      flow.sleep('wait', seconds(10)).then(() => flow.startChild(child, null, { id: 'a' }).then(() => null)),
  });
  const fleet = await startFleet(running(order, child), { workers: 1 });
  const operations = new WorkflowOperations(fleet.worker(1).runtime);
  const createdBeforeMs = fleet.clock.now() + seconds(isOld ? 15 : 5);
  await fleet.workflows.signal('child', 'a', 'end', null);
  await fleet.workflows.start(order, { id: 'a', input: null, attributes: { customer: '42' } });
  await fleet.advanceBy(seconds(20));

  const { workflows, warnings, spared } = await selectForDeletion(operations, { createdBeforeMs, attributes });
  await deleteWorkflows(operations, workflows, () => undefined);

  expect((await fleet.workflows.list({})).map(({ name }) => name)).toEqual(left);
  expect(warnings).toEqual([]);
  expect(spared.map((note) => note.includes('started after --until'))).toEqual(left.map(() => true));
});

it('a deletion by age spares the newer fork of an old child, and takes an old fork', async () => {
  const fleet = await startFleet(running(parent, child), { workers: 1 });
  const operations = new WorkflowOperations(fleet.worker(1).runtime);
  const forkChild = async (id: string) => {
    await fleet.advanceBy(seconds(5));
    await fleet.workflows.fork('child', 'a', { id, ...(id === 'new' && { from: 'end', withSignals: true }) });
    await fleet.advanceBy(seconds(5));
  };
  for (const name of ['parent', 'child']) await fleet.workflows.signal(name, 'a', 'end', null);
  await fleet.workflows.start(parent, { id: 'a', input: 'a' });
  await forkChild('old');
  const createdBeforeMs = fleet.clock.now();
  await forkChild('new');

  const { workflows, spared } = await selectForDeletion(operations, { name: 'parent', createdBeforeMs });
  await deleteWorkflows(operations, workflows, () => undefined);

  expect(await fleet.workflows.list({})).toMatchObject([{ id: 'new', status: 'completed' }]);
  expect(spared).toEqual(['The fork "child" "new" started after --until, and is kept.']);
});

it('a deletion gets past more kept children than it lists', async () => {
  const store = memoryWorkflowStore();
  const fleet = await startFleet(running(parent, child), { workers: 1, workflowStore: store });
  const operations = new WorkflowOperations(fleet.worker(1).runtime);
  await fleet.workflows.start(parent, { id: 'live', input: 'live' });
  await fleet.workflows.signal('child', 'live', 'end', null);
  await fleet.workflows.signal('child', 'old', 'end', null);
  await fleet.workflows.start(child, { id: 'old', input: null });
  await fleet.advanceBy(seconds(5));
  const kept = (await store.read({ name: 'child', id: 'live' }))!;
  for (let n = 0; n < MAX_SELECTED_WORKFLOWS + 4; n++) {
    await store.restore({ ...kept, record: { ...kept.record, id: `copy ${n}`, createdMs: fleet.clock.now() } });
  }

  const { workflows, hasMore, warnings } = await selectForDeletion(operations, { createdBeforeMs: Infinity });

  expect([hasMore, warnings]).toEqual([false, [expect.stringContaining('5 more matches are kept')]]);
  expect(await deleteWorkflows(operations, workflows, () => undefined)).toMatchObject({ completed: 1 });
  expect(await fleet.workflows.describe(child, 'old')).toBeUndefined();
});
