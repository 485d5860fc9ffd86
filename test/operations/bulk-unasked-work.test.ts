// A bulk retry or fork leaves out the runs in which it would repeat work that nobody has asked for.
import { minutes, poison, seconds } from 'pulsework';
import { describe, expect, it } from 'vitest';
import { performBulkAction } from '../../src/tools/operations/workflows/bulk-actions.js';
import { selectOriginals } from '../../src/tools/operations/workflows/bulk-forks.js';
import { selectWorkflows, type SelectionFilter } from '../../src/tools/operations/workflows/bulk-selection.js';
import { WorkflowOperations } from '../../src/tools/operations/workflows/workflow-operations.js';
import { running, startFleet } from '../stories/support/story.js';
import { define, withCleanup } from '../support/workflow/fleet-tools.js';

type Code = Parameters<typeof define>[1];
type Flow = Parameters<Code>[0];

const parcel = define('parcel', async (flow, plan) => {
  if (plan === 'nest') return flow.child('parcel', 'wait', { id: 'inner' }).catch(() => null);
  const cleanUp = () => flow.scope('clean up', () => flow.sleep('unpack', minutes(5)), { onCancel: 'finish' });
  return plan === 'slow cleanup' ? withCleanup(flow.signal('go'), cleanUp) : flow.signal('go');
});
const decline = (flow: Flow) => flow.step('ship', () => poison('closed'));
const declineLater = (flow: Flow) => flow.sleep('queue', minutes(1)).then(() => decline(flow));
const FORK = { from: 'charge', withSignals: false };

/** Starts the order "a", which charges and then runs `code`. */
async function withOrder(code: Code) {
  const charges: string[] = [];
  const order = define('order', async (flow, input) => {
    await flow.step('charge', () => charges.push(flow.id), { compensate: () => undefined });
    return code(flow, input);
  });
  const fleet = await startFleet(running(order, parcel), { workers: 1 });
  const operations = new WorkflowOperations(fleet.worker(1).runtime);
  await fleet.workflows.start('order', { id: 'a', input: null });
  await fleet.advanceBy(seconds(2));
  const select = (filter: SelectionFilter = {}) =>
    fleet.run(selectWorkflows(operations, 'retry', { name: 'order', ...filter }));
  async function retryAll(filter?: SelectionFilter) {
    await fleet.advanceBy(minutes(20));
    const selection = await select(filter);
    await fleet.run(performBulkAction(operations, 'retry', selection.workflows));
    await fleet.advanceBy(seconds(2));
    return selection;
  }
  async function selectForks(filter: Parameters<typeof selectOriginals>[1] = {}) {
    await fleet.advanceBy(minutes(20));
    return fleet.run(selectOriginals(operations, { name: 'order', ...filter }, FORK));
  }
  return { fleet, operations, charges, select, retryAll, selectForks };
}

const leftOutFor = (reason: string) => ({ workflows: [], leftOut: [{ id: 'a', reason }] });

describe('a retry from an earlier step', () => {
  const choice = { from: 'charge' };

  it('leaves out an order that has a fork, unless it has its id', async () => {
    const { fleet, charges, retryAll } = await withOrder((flow) =>
      flow.id === 'a' ? decline(flow) : flow.signal('go'),
    );
    await fleet.workflows.fork('order', 'a', { id: 'b' });

    expect(await retryAll({ choice })).toMatchObject(leftOutFor('fork'));
    expect(charges).toEqual(['a', 'b']);

    await retryAll({ choice, id: 'a' });
    expect(charges).toEqual(['a', 'b', 'a']);
  });

  it('selects an order whose own code has cancelled a detached child', async () => {
    const { fleet, select } = await withOrder(async (flow) => {
      await (await flow.startChild('parcel', 'wait')).cancel();
      return declineLater(flow);
    });
    await fleet.advanceBy(minutes(20));

    expect(await select({ choice })).toMatchObject({ workflows: [{ id: 'a' }] });
  });

  it('skips an order that is forked after its selection', async () => {
    const { fleet, operations, select } = await withOrder(decline);
    const { workflows } = await select({ choice });
    await fleet.workflows.fork('order', 'a', { id: 'b' });

    expect(await fleet.run(performBulkAction(operations, 'retry', workflows))).toMatchObject({
      completed: 0,
      skipped: [{ id: 'a', reason: expect.stringContaining('a fork may have done its work') }],
    });
  });

  it('leaves out an order with a step in doubt, which a plain retry repeats with its key', async () => {
    const keys: string[] = [];
    const { fleet, retryAll, selectForks } = await withOrder((flow) =>
      flow.step('ship', ({ idempotencyKey }) => Promise.reject(new Error(`504 after ${keys.push(idempotencyKey)}`))),
    );
    await fleet.workflows.terminate('order', 'a');
    const status = 'terminated';

    expect(await retryAll({ status, choice })).toMatchObject(leftOutFor('step-in-doubt'));
    expect(await selectForks({ status })).toMatchObject({ leftOutUnasked: [{ id: 'a', reason: 'step-in-doubt' }] });
    expect(await retryAll({ status })).toMatchObject({ workflows: [{ id: 'a' }] });
    expect(new Set(keys).size).toBe(1);
  });

  it('selects an order whose finished steps run again', async () => {
    const { charges, retryAll } = await withOrder((flow) => flow.step('mail', () => 1).then(() => decline(flow)));

    expect(await retryAll({ choice })).toMatchObject({ workflows: [{ repeats: expect.stringContaining('mail') }] });
    expect(charges).toEqual(['a', 'a']);
  });
});

describe('a child that somebody has cancelled', () => {
  it('keeps its order out of a retry, although another step failed during its cleanup', async () => {
    const { fleet, operations, charges, retryAll } = await withOrder((flow) =>
      flow.all([flow.child(parcel, 'slow cleanup', { id: 'p' }), declineLater(flow)]),
    );
    await fleet.workflows.cancel(parcel, 'p');

    expect(await retryAll()).toMatchObject(leftOutFor('stopped-child'));
    const { skipped } = await fleet.run(performBulkAction(operations, 'retry', [{ name: 'order', id: 'a' }]));
    expect(skipped).toMatchObject([{ reason: expect.stringContaining('a child that somebody has stopped') }]);
    expect(charges).toEqual(['a']);

    await retryAll({ id: 'a' });
    expect(charges).toEqual(['a', 'a']);
  });

  it.each<[string, string, Code]>([
    ['child', 'p', (flow) => flow.child(parcel, 'wait', { id: 'p' }).catch(() => null)],
    ['grandchild', 'inner', (flow) => flow.child(parcel, 'nest', { id: 'p' })],
    ['detached child', 'p', (flow) => flow.startChild(parcel, 'wait', { id: 'p' }).then(() => null)],
  ])('keeps a completed order out of a fork, as its %s', async (_, id, code) => {
    const { fleet, selectForks } = await withOrder(code);
    await fleet.workflows.cancel(parcel, id);

    expect(await selectForks()).toMatchObject({
      workflows: [],
      leftOutUnasked: [{ id: 'a', reason: 'stopped-child' }],
    });
    expect(await selectForks({ id: 'a' })).toMatchObject({ workflows: [{ id: 'a' }] });
  });
});

describe('a child that its own order has stopped', () => {
  const child = (flow: Flow, options = {}) => flow.child(parcel, 'slow cleanup', { id: 'p', ...options });

  it.each<[string, Code]>([
    ['a failure', (flow) => flow.all([child(flow), declineLater(flow)])],
    ['a failure, with a compensation', (flow) => flow.all([child(flow, { compensate: () => 1 }), declineLater(flow)])],
    [
      'the timeout of a scope',
      async (flow) => {
        await flow.scope('try', () => child(flow), { timeoutMs: seconds(30) }).catch(() => null);
        await flow.sleep('queue', minutes(10));
        return decline(flow);
      },
    ],
  ])('does not keep it out of a retry after %s', async (_, code) => {
    const { charges, retryAll } = await withOrder(code);

    expect(await retryAll({ choice: { from: 'charge' } })).toMatchObject({ workflows: [{ id: 'a' }] });
    expect(charges).toEqual(['a', 'a']);
  });

  it.each([
    ['cancelled', 'cancel'],
    ['terminated', 'terminate'],
  ] as const)('does not keep it out of a retry of the %s orders', async (status, stop) => {
    const { fleet, retryAll } = await withOrder((flow) => child(flow));
    await (stop === 'cancel'
      ? fleet.workflows.cancel('order', 'a')
      : fleet.run(fleet.workflows.terminate('order', 'a', { children: true })));

    expect(await retryAll({ status })).toMatchObject({ workflows: [{ id: 'a' }] });
  });
});
