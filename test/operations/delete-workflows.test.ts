// Deleting workflows by attribute, when parents or children have not ended.
import { seconds } from 'pulsework';
import { defineWorkflow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { deleteWorkflows, selectForDeletion } from '../../src/operations/workflows/bulk-delete.js';
import { WorkflowOperations } from '../../src/operations/workflows/workflow-operations.js';
import { running, startFleet } from '../stories/story.js';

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
