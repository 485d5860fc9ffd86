// With `requireRunning`, `signal` and `cancel` tell a running workflow from one that has ended or is unknown.
import { poison } from 'pulsework';
import { testWorkflow, type WorkflowTest } from 'pulsework/testing';
import { defineWorkflow } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';

const options = { requireRunning: true };
const expense = defineWorkflow({
  name: 'expense',
  version: 1,
  input: z.null(),
  idReuse: 'after-end',
  async run(flow) {
    if (flow.id === 'blocked') throw new TypeError('a bug');
    if (flow.id === 'stuck') {
      await flow.step('book', () => 1, { compensate: () => poison('no refund') });
      throw new Error('rejected');
    }
    if (flow.id !== 'completed') await flow.signal('approved');
  },
});

describe.each<[string, (test: WorkflowTest, id: string) => Promise<void>]>([
  ['signal', (test, id) => test.signal(expense, id, 'approved', null, options)],
  ['cancel', (test, id) => test.cancel(expense, id, options)],
])('%s', (_, call) => {
  it.each(['running', 'paused', 'blocked', 'stuck'])('is accepted by a %s workflow', async (id) => {
    await using test = await testWorkflow(expense);
    await test.start(expense, { id, input: null });
    if (id === 'paused') await test.workflows.pause(expense, id);
    else expect((await test.describe(expense, id))?.status).toBe(id);

    await expect(call(test, id)).resolves.toBeUndefined();
  });

  it('takes effect, and throws ILLEGAL_STATE once the workflow has ended', async () => {
    await using test = await testWorkflow(expense);
    await test.start(expense, { id: 'a', input: null });
    await call(test, 'a');

    await expect(call(test, 'a')).rejects.toMatchObject({ code: 'ILLEGAL_STATE' });
  });

  it('throws for an unknown workflow and while the store is down, and leaves no event behind', async () => {
    await using test = await testWorkflow(expense);
    await expect(call(test, 'a')).rejects.toMatchObject({ code: 'WORKFLOW_NOT_FOUND' });
    const restore = test.isolateStore();
    await expect(call(test, 'a')).rejects.toMatchObject({ code: 'STORE_FAILED' });
    restore();
    await test.start(expense, { id: 'a', input: null });

    await expect(test.result(expense, 'a')).rejects.toThrow('waits for signal "approved"');
  });

  it('finds a workflow that the caller started during an outage of the store', async () => {
    await using test = await testWorkflow(expense);
    const restore = test.isolateStore();
    await test.start(expense, { id: 'a', input: null });
    restore();

    await expect(call(test, 'a')).resolves.toBeUndefined();
  });
});

it('the handles of a run and of an id accept the option', async () => {
  await using test = await testWorkflow(expense);
  const ofRun = await test.start(expense, { id: 'completed', input: null });

  for (const handle of [ofRun, test.workflows.handle(expense, 'completed')]) {
    await expect(handle.signal('approved', null, options)).rejects.toMatchObject({ code: 'ILLEGAL_STATE' });
    await expect(handle.cancel(options)).rejects.toMatchObject({ code: 'ILLEGAL_STATE' });
  }
});

it('a repeat of the signal that ended the workflow is accepted', async () => {
  await using test = await testWorkflow(expense);
  await test.start(expense, { id: 'a', input: null });
  const approve = () => test.signal(expense, 'a', 'approved', null, { ...options, eventId: 'request-1' });
  await approve();
  await test.result(expense, 'a');

  await expect(approve()).resolves.toBeUndefined();
});
