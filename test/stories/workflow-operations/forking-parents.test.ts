// A termination leaves children running, and a fork starts its own. It is refused until their work is undone.
import { hours, minutes } from 'pulsework';
import { defineWorkflow } from 'pulsework/workflow';
import { expect, test } from 'vitest';
import { z } from 'zod';
import { requireWorkflowRecord } from '../../../src/tools/operations/workflows/actions.js';
import { describeRerun } from '../../../src/tools/operations/workflows/rerun-warnings.js';
import { running, startFleet } from '../support/story.js';

const pay = defineWorkflow({
  name: 'pay',
  version: 1,
  input: z.number(),
  async run(flow, clearingMs) {
    await flow.step('transfer', () => 'paid', { compensate: () => 'reversed' });
    await flow.sleep('clearing', clearingMs);
  },
});
const payrun = defineWorkflow({
  name: 'payrun',
  version: 1,
  input: z.null(),
  run: (flow) =>
    flow.all([flow.child(pay, 0, { id: 'ann', compensate: 'unnecessary' }), flow.child(pay, hours(1), { id: 'bob' })]),
});

async function stopHalfway(stop: 'cancel' | 'terminate') {
  const fleet = await startFleet(running(payrun, pay));
  const handle = await fleet.workflows.start('payrun', { id: 'may', input: null });
  await fleet.advanceBy(minutes(1));
  await handle[stop]();
  async function warningAfter(waitMs: number, kind: 'fork' | 'retry' = 'fork') {
    await fleet.advanceBy(waitMs);
    return (await fleet.run(describeRerun(fleet.workflows, await requireWorkflowRecord(handle), { kind }))).text;
  }
  return { fleet, warningAfter };
}

test('a fork is refused for a child that has outlived its terminated parent', async () => {
  const { warningAfter } = await stopHalfway('terminate');
  await expect(warningAfter(minutes(1))).rejects.toThrow('child "pay" "bob" is running');
  await expect(warningAfter(hours(1))).rejects.toThrow('step "transfer" of child "pay" "bob" has finished');
});

test('a retry keeps the work of that child', async () => {
  const { fleet, warningAfter } = await stopHalfway('terminate');
  expect(await warningAfter(hours(1), 'retry')).toBeUndefined();
  await fleet.workflows.retry(payrun, 'may');
  await fleet.advanceBy(minutes(1));
  expect(await fleet.workflows.describe(payrun, 'may')).toMatchObject({ status: 'completed' });
});

test('the preview of a fork leaves out a child that the operator has cancelled', async () => {
  const { fleet, warningAfter } = await stopHalfway('terminate');
  await fleet.workflows.cancel(pay, 'bob');
  expect(await warningAfter(minutes(1))).toBeUndefined();
});

test('the preview of a fork leaves out the children of a cancelled parent', async () => {
  const { warningAfter } = await stopHalfway('cancel');
  expect(await warningAfter(minutes(1))).toBeUndefined();
});

test.each([0, minutes(1)])('fork() is refused %d ms after terminate()', async (waitMs) => {
  const { fleet } = await stopHalfway('terminate');
  if (waitMs > 0) await fleet.advanceBy(waitMs);
  await expect(fleet.workflows.fork(payrun, 'may', { id: 'copy' })).rejects.toThrow('child "pay" "bob" is running');
  expect(await fleet.workflows.describe(payrun, 'copy')).toBeUndefined();
});
