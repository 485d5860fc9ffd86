// What a repair leaves out, repeats or leaves behind, and how it says so.
import { hours, poison, seconds } from 'pulsework';
import type { TestFleet } from 'pulsework/testing';
import { defineWorkflow, memoryWorkflowStore, type ExtendedFlow } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { performBulkAction } from '../../src/tools/operations/workflows/bulk-actions.js';
import { selectWorkflows } from '../../src/tools/operations/workflows/bulk-selection.js';
import { WorkflowOperations } from '../../src/tools/operations/workflows/workflow-operations.js';
import { outage, running, startFleet } from '../stories/support/story.js';
import { define, withCleanup } from '../support/workflow/fleet-tools.js';
import { publishingClient } from '../support/workflow/published-calls.js';

const operationsOf = (fleet: TestFleet) => new WorkflowOperations(fleet.worker(1).runtime);
const select = (fleet: TestFleet, name: string) => fleet.run(selectWorkflows(operationsOf(fleet), 'retry', { name }));
const logged = (fleet: TestFleet, text: string) =>
  fleet.logs.filter(({ message }) => message.includes(text)).map(({ fields }) => fields);

async function startAll(fleet: TestFleet, name: string, ...ids: string[]) {
  for (const id of ids) await fleet.workflows.start(name, { id, input: null });
  await fleet.advanceBy(seconds(5));
}

describe('the cancellation of a failed run', () => {
  const order = define('order', (flow) => flow.step('ship', () => poison('bug')));

  async function failOrders() {
    const workflowStore = memoryWorkflowStore();
    const fleet = await startFleet(running(order), { workers: 1, workflowStore });
    await startAll(fleet, 'order', 'a', 'b');
    const selected = async () => (await select(fleet, 'order')).workflows.map(({ id }) => id).toSorted();
    return { fleet, workflowStore, selected };
  }

  it('keeps the run out of a bulk retry', async () => {
    const { fleet } = await failOrders();
    await fleet.workflows.cancel(order, 'a');

    expect(await select(fleet, 'order')).toMatchObject({ workflows: [{ id: 'b' }], leftOutCancelled: [{ id: 'a' }] });
  });

  it('counts if it arrives through the topic', async () => {
    const { fleet, selected } = await failOrders();
    const reconnect = fleet.isolateDatabase();
    await publishingClient(fleet.broker).cancel('order', 'a');
    await outage(fleet, reconnect);
    await fleet.advanceBy(hours(1));

    expect(await selected()).toEqual(['b']);
  });

  it('counts if it arrives after the selection', async () => {
    const { fleet } = await failOrders();
    const { workflows } = await select(fleet, 'order');
    await fleet.workflows.cancel(order, 'a');

    const result = await fleet.run(performBulkAction(operationsOf(fleet), 'retry', workflows));
    expect(result).toMatchObject({ completed: 1, skipped: [{ id: 'a' }] });
  });

  it('does not count if its caller is told that the run has ended', async () => {
    const { fleet, selected } = await failOrders();
    const cancelling = fleet.workflows.cancel(order, 'a', { requireRunning: true });

    await expect(cancelling).rejects.toMatchObject({ code: 'ILLEGAL_STATE' });
    expect(await selected()).toEqual(['a', 'b']);
  });

  it('allows a single retry, and does not apply to the new run', async () => {
    const { fleet, selected } = await failOrders();
    await fleet.workflows.cancel(order, 'a');
    await fleet.workflows.retry(order, 'a');
    await fleet.advanceBy(seconds(5));

    expect(await fleet.workflows.describe(order, 'a')).toMatchObject({ status: 'failed', run: 2 });
    expect(await selected()).toEqual(['a', 'b']);
  });

  it('does not apply to a retry if its event is redelivered', async () => {
    const { fleet, selected } = await failOrders();
    for (const eventId of ['first', 'second']) await fleet.workflows.cancel(order, 'a', { eventId });
    await fleet.workflows.retry(order, 'a');
    await fleet.advanceBy(seconds(5));

    for (const eventId of ['first', 'second']) await fleet.workflows.cancel(order, 'a', { eventId });
    expect(await selected()).toEqual(['a', 'b']);
    await fleet.workflows.cancel(order, 'a', { eventId: 'third' });
    expect(await selected()).toEqual(['b']);
  });

  it("counts if another workflow sends it, but not if the cleanup of the run's parent does", async () => {
    const checkout = define('checkout', async (flow) => {
      const child = await flow.startChild(order, null, { id: flow.id });
      return withCleanup(flow.sleep('wait', 100), () => child.cancel());
    });
    const revocation = define('revocation', (flow) => flow.handle(order, flow.id).cancel());
    const fleet = await startFleet(running(order, checkout, revocation), { workers: 1 });
    await startAll(fleet, 'checkout', 'a', 'b');
    await startAll(fleet, 'revocation', 'a');

    expect(await select(fleet, 'order')).toMatchObject({ workflows: [{ id: 'b' }], leftOutCancelled: [{ id: 'a' }] });
  });

  it('is deleted with the run', async () => {
    const { fleet, workflowStore } = await failOrders();
    const notes = () => workflowStore.list({ name: 'pulsework/forks/order', limit: 10 });
    await fleet.workflows.cancel(order, 'a');
    expect(await notes()).toHaveLength(1);
    await fleet.workflows.delete(order, 'a');

    expect(await notes()).toEqual([]);
  });
});

it('a bulk retry selects a run whose scope a signal has cancelled only by its id, and warns', async () => {
  const order = define('order', (flow) => {
    const work = flow.scope('fulfil', () => flow.sleep('wait', hours(1)));
    flow.onSignal('cancelled', () => work.cancel());
    return work;
  });
  const fleet = await startFleet(running(order), { workers: 1 });
  await fleet.workflows.signal(order, 'a', 'cancelled', null);
  await startAll(fleet, 'order', 'a');

  expect((await select(fleet, 'order')).workflows).toEqual([]);
  const operations = new WorkflowOperations(fleet.worker(1).runtime);
  const { workflows } = await fleet.run(selectWorkflows(operations, 'retry', { name: 'order', id: 'a' }));
  expect(workflows).toMatchObject([{ id: 'a', repeats: expect.stringContaining('a scope was cancelled') }]);
});

describe('the retry of a parent', () => {
  const payout = defineWorkflow({
    name: 'payout',
    version: 1,
    input: z.null(),
    async run(flow) {
      await flow.step('pay', () => 1);
      await flow.step('notify', () => poison('bug'));
    },
  });
  const month = define('month', (flow) => {
    if (flow.id !== 'invalid') return flow.child('payout', null, { id: 'P' });
    // Without the catch, an invalid input blocks the run.
    return flow.child('payout', 1, { id: 'P' }).catch(() => Promise.reject(flow.failure('invalid payout')));
  });
  const year = define('year', (flow) => flow.child(month, null, { id: 'M' }));
  const start = () => startFleet(running(payout, month, year), { workers: 1 });
  const PAYOUT = expect.stringMatching(/child .*payout.*P/);

  it.each([
    { name: 'child', parent: 'month', isReused: false },
    { name: 'grandchild', parent: 'year', isReused: false },
    { name: 'child whose id another run has taken', parent: 'month', isReused: true },
  ])('is refused for a deleted $name', async ({ parent, isReused }) => {
    const fleet = await start();
    await startAll(fleet, parent, 'a');
    expect(await fleet.workflows.previewRetry(parent, 'a')).toEqual([]);
    await fleet.workflows.delete(payout, 'P');
    if (isReused) await startAll(fleet, 'payout', 'P');

    expect(await fleet.workflows.previewRetry(parent, 'a')).toEqual([PAYOUT]);
    expect(await select(fleet, parent)).toMatchObject({ workflows: [], refused: [{ reason: PAYOUT }] });
    await expect(fleet.workflows.retry(parent, 'a')).rejects.toThrow('but its history is gone');
  });

  it.each(['invalid', 'taken'])('names no child whose start was rejected as %s', async (id) => {
    const fleet = await start();
    if (id === 'taken') await startAll(fleet, 'payout', 'P');
    await startAll(fleet, 'month', id);

    expect(await fleet.workflows.describe(month, id)).toMatchObject({ status: 'failed' });
    expect(await fleet.workflows.previewRetry(month, id)).toEqual([]);
  });

  it('names no child whose taken id is redacted', async () => {
    const workflows = { ...running(payout, month).workflows, redact: (text: string) => text.replaceAll('"P"', '#') };
    const fleet = await startFleet({ workflows }, { workers: 1 });
    await startAll(fleet, 'payout', 'P');
    await startAll(fleet, 'month', 'a');

    expect((await fleet.workflows.describe(month, 'a'))?.error?.message).toContain('# already exists');
    expect(await fleet.workflows.previewRetry(month, 'a')).toEqual([]);
  });

  it('names a deleted child that failed because the id of its own child was taken', async () => {
    const fleet = await start();
    await startAll(fleet, 'payout', 'P');
    await startAll(fleet, 'year', 'a');
    await fleet.workflows.delete(month, 'M');

    expect(await fleet.workflows.previewRetry(year, 'a')).toEqual([expect.stringMatching(/child .*month.*M/)]);
  });
});

describe('a termination', () => {
  /** It catches a cancellation, and goes on for an hour. */
  const linger = (flow: ExtendedFlow) => flow.signal('label').catch(() => flow.sleep('linger', hours(1)));

  it('names the children that an ended run has left, and does not stop them', async () => {
    const parcel = define('parcel', linger);
    const order = define('order', (flow) => flow.child(parcel, null, { id: 'P' }));
    const fleet = await startFleet(running(order, parcel), { workers: 1 });
    await startAll(fleet, 'order', 'a');
    await fleet.workflows.cancel(order, 'a');
    await fleet.advanceBy(seconds(5));
    await fleet.workflows.terminate(order, 'a', { children: true });
    await fleet.advanceBy(hours(2));
    await fleet.workflows.terminate(order, 'a', { children: true });

    expect(logged(fleet, 'leaves the children')).toMatchObject([{ id: 'a', status: 'cancelled', count: 1 }]);
    expect(await fleet.workflows.describe(parcel, 'P')).toMatchObject({ status: 'completed' });
  });

  it.each([
    { name: 'warns of an accepted start that it drops', isCancelled: true, warnings: [{ id: 'a', count: 1 }] },
    { name: 'does not warn of a start that has joined the run', isCancelled: false, warnings: [] },
  ])('$name', async ({ isCancelled, warnings }) => {
    const run = (flow: ExtendedFlow) => linger(flow);
    const job = defineWorkflow({ name: 'job', version: 1, input: z.null(), idReuse: 'after-end', run });
    const fleet = await startFleet(running(job), { workers: 1 });
    await startAll(fleet, 'job', 'a');
    if (isCancelled) await fleet.workflows.cancel(job, 'a');
    await startAll(fleet, 'job', 'a');
    await fleet.workflows.terminate(job, 'a');
    await fleet.advanceBy(seconds(5));

    expect(logged(fleet, 'drops an accepted start')).toMatchObject(warnings);
    expect(await fleet.workflows.describe(job, 'a')).toMatchObject({ status: 'terminated', run: 1 });
  });
});
