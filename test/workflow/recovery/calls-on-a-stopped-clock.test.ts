// A test that awaits a call cannot advance its clock, so no call may wait for time after a store outage.
import { seconds } from 'pulsework';
import { testWorkflow } from 'pulsework/testing';
import { defineWorkflow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { publishingClient } from '../../support/workflow/published-calls.js';

const pair = defineWorkflow({
  name: 'pair',
  version: 1,
  input: z.null(),
  run: async (flow) => [await flow.signal('value'), await flow.signal('value')],
});

it.each([0, seconds(30)])('calls %i ms after a store outage end on a stopped clock', async (delayMs) => {
  await using test = await testWorkflow(pair);
  const handle = await test.start(pair, { id: 'a', input: null });
  const endOutage = test.isolateStore();
  await publishingClient(test.broker).signal('pair', 'a', 'value', 'during');
  endOutage();
  await test.advanceBy(delayMs);
  const beforeMs = test.clock.now();

  await handle.signal('value', 'after');
  const other = await test.workflows.start(pair, { id: 'b', input: null });
  expect(await other.describe()).toMatchObject({ status: 'running' });
  await other.cancel();

  expect(test.clock.now()).toBe(beforeMs);
  expect(await test.result(pair, 'a')).toEqual(expect.arrayContaining(['during', 'after']));
  await expect(test.result(pair, 'b')).rejects.toMatchObject({ code: 'WORKFLOW_CANCELLED' });
});

it('a run needs no virtual time after a store outage that has queued no call', async () => {
  await using test = await testWorkflow(pair);
  const handle = await test.start(pair, { id: 'a', input: null });
  const endOutage = test.isolateStore();
  await expect(handle.describe()).rejects.toThrow('outage');
  endOutage();

  for (const value of [1, 2]) await handle.signal('value', value);
  await test.clock.advanceBy(0);

  expect(await handle.describe()).toMatchObject({ status: 'completed' });
});
