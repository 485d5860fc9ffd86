// The incidents of the runbook that concern workflows.
import { hours, minutes, poison, retryAfter } from 'pulsework';
import { defineWorkflow, type ExtendedFlow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { WorkflowOperations } from '../../../src/tools/operations/workflows/workflow-operations.js';
import { performBulkAction } from '../../../src/tools/operations/workflows/bulk-actions.js';
import { selectWorkflows } from '../../../src/tools/operations/workflows/bulk-selection.js';
import { running, startFleet } from '../support/story.js';

const JOB = { name: 'job', version: 1, input: z.any() };
type Sleep = (ms: number) => Promise<void>;

async function start(run: (flow: ExtendedFlow, sleep: Sleep, input: unknown) => Promise<unknown>, options = {}) {
  const fleet = await startFleet((process) =>
    running(defineWorkflow({ ...JOB, ...options, run: (flow, input) => run(flow, (ms) => process.sleep(ms), input) })),
  );
  await fleet.workflows.start('job', { id: 'a', input: null });
  await fleet.advanceBy(30_000);
  const later = (id = 'a') => fleet.advanceBy(minutes(1)).then(() => fleet.workflows.describe('job', id));
  const stalls = () => fleet.workers.flatMap(({ runtime }) => runtime.stalls().map(({ reason }) => reason)).join();
  return { fleet, later, stalls, client: fleet.workflows };
}

it.each(['workflow', 'type'])(
  'a paused %s finishes its step, keeps signals and stays paused through a restart',
  async (scope) => {
    const ran: string[] = [];
    const { fleet, client, later } = await start(async (flow, sleep) => {
      await flow.step('pack', () => sleep(minutes(1)).then(() => ran.push('pack')));
      await flow.step('ship', () => ran.push('ship'));
      return flow.signal('paid');
    });
    await (scope === 'type' ? client.pauseType('job') : client.pause('job', 'a'));
    await later();
    await fleet.restart();
    await fleet.workflows.signal('job', 'a', 'paid', 5);
    expect((await later())?.error?.message).toContain('paused');
    expect(ran).toEqual(['pack']);

    await (scope === 'type' ? fleet.workflows.resumeType('job') : fleet.workflows.unpause('job', 'a'));

    expect(await later()).toMatchObject({ status: 'completed', result: 5 });
    expect(ran).toEqual(['pack', 'ship']);
  },
);

it.each([
  ['resume', ['charge', 'ship']],
  ['retry', ['charge', 'ship']],
  ['cancel', ['charge', 'refund']],
] as const)('an exhausted step holds its run until %s', async (action, expected) => {
  const ran: string[] = [];
  let isBroken = true;
  const { client, later, stalls } = await start(
    async (flow) => {
      await flow.step('charge', () => ran.push('charge'), { compensate: () => void ran.push('refund') });
      await flow.step('ship', () => (isBroken ? retryAfter(100) : ran.push('ship')), { compensate: 'unnecessary' });
    },
    { onStepExhausted: 'hold' },
  );
  expect(await later()).toMatchObject({ status: 'stuck' });
  expect(stalls()).toContain('keeps failing');
  isBroken = false;

  await client[action]('job', 'a');
  await later();

  expect(ran).toEqual(expected);
});

it('a hanging step and the queue behind it are reported', async () => {
  const { fleet, client, stalls } = await start((flow, sleep) => flow.step('read', () => sleep(hours(1))), {
    limits: { concurrency: 1 },
  });
  await client.start('job', { id: 'b', input: null });
  await fleet.advanceBy(minutes(22));

  expect(stalls()).toContain('without a heartbeat');
  expect(stalls()).toContain('waited for their limit');
});

it('a retry of a pool gives no item the result of another, and names the repeated work', async () => {
  let isBroken = true;
  const { client, later } = await start(async (flow, sleep) => {
    const queue = [0, 1, 2, 3, 4, 5];
    const results = [] as unknown[];
    const errors = [] as unknown[];
    const print = (n: number) =>
      flow.step('print', () => sleep(1_000 + n).then(() => (n === 0 && isBroken ? poison('jam') : n)));
    const lane = async () => {
      for (let n; (n = queue.shift()) !== undefined;) {
        results[n] = await print(n).catch((error: unknown) => errors.push(error));
      }
    };
    await flow.all([lane(), lane()]);
    if (errors.length > 0) throw new Error('some failed', { cause: errors[0] });
    return results;
  });
  expect(await client.previewRetry('job', 'a')).toHaveLength(4);
  isBroken = false;
  await client.retry('job', 'a', { from: 'print' });

  expect(await later()).toMatchObject({ result: [0, 1, 2, 3, 4, 5] });
});

it('a retry of a terminated stuck workflow is refused until a forced "from" repeats the step that was not undone', async () => {
  let isBroken = true;
  const { client, later } = await start(async (flow) => {
    await flow.step('charge', () => 1, { compensate: () => poison('not refundable') });
    return flow.step('ship', () => (isBroken ? poison('bad address') : 'shipped'));
  });
  await client.terminate('job', 'a');
  await later();
  await expect(client.retry('job', 'a')).rejects.toThrow('step "charge" has an unfinished compensation');
  isBroken = false;
  await expect(client.retry('job', 'a', { from: 'charge' })).rejects.toThrow('confirm that with "force"');
  await client.retry('job', 'a', { from: 'charge', force: true });

  expect(await later()).toMatchObject({ result: 'shipped' });
});

it.each([
  [undefined, 'completed'],
  ['copy', 'failed'],
])('a step that needs its progress, retried from %s, ends %s', async (from, status) => {
  const { client, later } = await start((flow) =>
    flow.step('copy', ({ progress, heartbeat }) => {
      heartbeat(900);
      return progress === 900 || poison('503');
    }),
  );
  await client.retry('job', 'a', { from });

  expect(await later()).toMatchObject({ status });
});

it('a fork receives unread and early signals', async () => {
  const { client, later } = await start(async (flow) => [await flow.signal('early'), await flow.signal('unread')]);
  await client.signal('job', 'a', 'unread', 2);
  await client.signal('job', 'b', 'early', 1);
  await client.terminate('job', 'a');
  await client.fork('job', 'a', { id: 'b' });

  expect(await later('b')).toMatchObject({ result: [1, 2] });
});

it('a bulk retry reports a child whose failure its parent handled', async () => {
  const { fleet } = await start(async (flow, _, input) => {
    if (input === null) await flow.child('job', 'child', { id: 'b' }).catch(() => flow.step('note', () => 1));
    await flow.step('ship', () => poison('closed'));
  });
  const operations = new WorkflowOperations(fleet.worker(1).runtime);
  const { workflows, leftOut } = await fleet.run(selectWorkflows(operations, 'retry', {}));

  expect(leftOut).toEqual([{ name: 'job', id: 'b', reason: 'child' }]);
  expect(await fleet.run(performBulkAction(operations, 'retry', workflows))).toMatchObject({
    completed: 1,
    skipped: [],
  });
});
