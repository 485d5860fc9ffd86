// A bulk retry selects only root workflows, and leaves out those that somebody has stopped.
import { poison, seconds } from 'pulsework';
import { describe, expect, it } from 'vitest';
import { performBulkAction } from '../../src/tools/operations/workflows/bulk-actions.js';
import { selectWorkflows, type SelectionFilter } from '../../src/tools/operations/workflows/bulk-selection.js';
import { WorkflowOperations } from '../../src/tools/operations/workflows/workflow-operations.js';
import { running, startFleet } from '../stories/support/story.js';
import { define, withCleanup } from '../support/workflow/fleet-tools.js';

type Code = Parameters<typeof define>[1];

/** Starts the order "a", which charges and then runs `code`. */
async function withOrder(code: Code) {
  const ledger: string[] = [];
  const courier = { isDown: true };
  const parcel = define('parcel', async (flow, plan) => {
    if (plan === 'nest') return flow.child('parcel', 'wait', { id: 'inner' });
    if (plan === 'wait') return flow.signal('go');
    if (plan === 'failing cleanup') {
      return withCleanup(flow.signal('go'), () => flow.step('unlock', () => poison('locked'), { onCancel: 'finish' }));
    }
    return flow.step('ship', () => (courier.isDown ? poison('down') : ledger.push('ship')));
  });
  const order = define('order', async (flow, input) => {
    await flow.step('charge', () => ledger.push('charge'), { compensate: () => void ledger.push('refund') });
    return code(flow, input);
  });
  const fleet = await startFleet(running(order, parcel), { workers: 1 });
  const operations = new WorkflowOperations(fleet.worker(1).runtime);
  const after = (call: Promise<unknown>) => fleet.run(call).then(() => fleet.advanceBy(seconds(2)));
  await after(fleet.workflows.start('order', { id: 'a', input: null }));
  courier.isDown = false;
  async function retryAll(filter: SelectionFilter) {
    const selection = await fleet.run(selectWorkflows(operations, 'retry', filter));
    await after(performBulkAction(operations, 'retry', selection.workflows));
    return selection;
  }
  return { fleet, operations, ledger, after, retryAll };
}

const shipsByChild: Code = (flow) => flow.child('parcel', 'ship', { id: 'p' });
const LEFT_OUT_CHILD = { leftOut: [{ id: 'p', reason: 'child' }] };

describe('the failed child of a refunded order', () => {
  it.each([undefined, 'p'])('is left out of a retry of its type (id: %s)', async (id) => {
    const { ledger, retryAll } = await withOrder(shipsByChild);

    expect(await retryAll({ name: 'parcel', id })).toMatchObject({ workflows: [], ...LEFT_OUT_CHILD });
    expect(ledger).toEqual(['charge', 'refund']);
  });

  it('stays left out once the order is deleted', async () => {
    const { fleet, after, retryAll } = await withOrder(shipsByChild);
    await after(fleet.workflows.delete('order', 'a'));

    expect(await retryAll({ name: 'parcel' })).toMatchObject({ workflows: [], ...LEFT_OUT_CHILD });
  });

  it('is skipped if a request names it without a selection', async () => {
    const { fleet, operations } = await withOrder(shipsByChild);

    expect(await fleet.run(performBulkAction(operations, 'retry', [{ name: 'parcel', id: 'p' }]))).toMatchObject({
      completed: 0,
      skipped: [{ reason: expect.stringContaining('it is a child') }],
    });
  });

  it('runs once, after the new charge, in a retry of all types', async () => {
    const { ledger, retryAll } = await withOrder(shipsByChild);

    expect(await retryAll({})).toMatchObject({ workflows: [{ id: 'a' }], ...LEFT_OUT_CHILD });
    expect(ledger).toEqual(['charge', 'refund', 'charge', 'ship']);
  });
});

it('a detached child is a root', async () => {
  const { ledger, retryAll } = await withOrder(async (flow) => {
    await flow.startChild('parcel', 'ship', { id: 'p' });
  });

  expect(await retryAll({ name: 'parcel' })).toMatchObject({ workflows: [{ id: 'p' }] });
  expect(ledger).toEqual(['charge', 'ship']);
});

describe('an order that awaits the result of a detached child', () => {
  const awaitsParcel =
    (plan: string): Code =>
    async (flow) =>
      (await flow.startChild('parcel', plan, { id: 'p' })).result();

  it('has refunded, so a retry of the parcels leaves that child out', async () => {
    const { ledger, retryAll } = await withOrder(awaitsParcel('ship'));

    const selection = await retryAll({ name: 'parcel' });

    expect(ledger).toEqual(['charge', 'refund']);
    expect(selection).toMatchObject({ workflows: [], ...LEFT_OUT_CHILD });
  });

  it.each(['cancel', 'terminate'] as const)('is left out after the %s of that child', async (stop) => {
    const { fleet, ledger, after, retryAll } = await withOrder(awaitsParcel('wait'));
    await after(fleet.workflows[stop]('parcel', 'p'));

    const selection = await retryAll({ name: 'order' });

    expect(ledger).toEqual(['charge', 'refund']);
    expect(selection).toMatchObject({ workflows: [], leftOutCancelled: [{ id: 'a' }] });
  });

  it('does not count as stopped if that child has failed by itself', async () => {
    const { fleet, operations } = await withOrder(awaitsParcel('ship'));

    const selection = await fleet.run(selectWorkflows(operations, 'retry', { name: 'order' }));

    expect(selection.leftOutCancelled).toBeUndefined();
  });
});

it.each([
  { stop: 'cancel', plan: 'wait', id: 'p' },
  { stop: 'terminate', plan: 'wait', id: 'p' },
  { stop: 'cancel', plan: 'failing cleanup', id: 'p' },
  { stop: 'cancel', plan: 'nest', id: 'inner' },
] as const)('an order is left out after the $stop of its descendant $id ($plan)', async ({ stop, plan, id }) => {
  const { fleet, ledger, after, retryAll } = await withOrder((flow) => flow.child('parcel', plan, { id: 'p' }));
  await after(fleet.workflows[stop]('parcel', id));
  // The rollback asks about a terminated child.
  if (stop === 'terminate') await after(fleet.workflows.markDone('order', 'a', 'parcel'));

  expect(await retryAll({ name: 'order' })).toMatchObject({ workflows: [], leftOutCancelled: [{ id: 'a' }] });
  expect(ledger).toEqual(['charge', 'refund']);

  await retryAll({ name: 'order', id: 'a' });
  expect(ledger).toEqual(['charge', 'refund', 'charge']);
});

it('an order is left out if a signal has cancelled its scope', async () => {
  const { fleet, after, retryAll } = await withOrder((flow) => {
    const work = flow.scope('fulfil', () => flow.signal('go'));
    flow.onSignal('withdrawn', () => work.cancel());
    return work;
  });
  await after(fleet.workflows.signal('order', 'a', 'withdrawn', null));

  expect(await retryAll({ name: 'order' })).toMatchObject({ workflows: [], leftOutCancelled: [{ id: 'a' }] });
});

it('an order that has cancelled its other child because of a failure is retried', async () => {
  const { retryAll } = await withOrder((flow) =>
    Promise.all([flow.child('parcel', 'wait', { id: 'other' }), flow.child('parcel', 'ship', { id: 'p' })]),
  );

  expect(await retryAll({ name: 'order' })).toMatchObject({ workflows: [{ id: 'a' }] });
});
