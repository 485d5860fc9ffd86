// A fork from an early step needs the signals that its original received after that step.
import { hours, minutes } from 'pulsework';
import { defineWorkflow, type ExtendedFlow } from 'pulsework/workflow';
import { expect, test } from 'vitest';
import { z } from 'zod';
import { forkOriginals, selectOriginals } from '../../../src/tools/operations/workflows/bulk-forks.js';
import { describeRerun } from '../../../src/tools/operations/workflows/rerun-warnings.js';
import { WorkflowOperations } from '../../../src/tools/operations/workflows/workflow-operations.js';
import { running, startFleet } from '../support/story.js';

async function start(run: (flow: ExtendedFlow) => Promise<unknown>) {
  const fleet = await startFleet(running(defineWorkflow({ name: 'job', version: 1, input: z.null(), run })));
  return { fleet, handle: await fleet.workflows.start('job', { id: 'a', input: null }) };
}

test('a fork receives the signals of waits, handlers and batches once each, and so does its own fork', async () => {
  const { fleet, handle } = await start(async (flow) => {
    const seen = [await flow.signal('item')];
    await flow.step('fee', () => 1);
    flow.onSignal('note', (note) => void seen.push(note));
    seen.push(await flow.signal('item'), await flow.collect('reading', { quietMs: minutes(1) }));
    return seen;
  });
  const sent = [
    ['item', 1],
    ['note', 2],
    ['item', 3],
    ['reading', new Date(4)],
    ['reading', undefined],
  ] as const;
  for (const [i, [name, payload]] of sent.entries()) await handle.signal(name, payload, { eventId: String(i) });
  const expected = [1, 2, 3, [new Date(4), undefined]];
  expect(await handle.result()).toEqual(expected);
  expect(await fleet.workflows.previewRetry('job', 'a', { from: 'fee' })).toEqual([
    'step "fee"',
    'wait for signal "note"',
    'wait for signal "item"',
    'wait for signal "reading"',
  ]);

  const plain = await handle.fork({ id: 'plain', from: 'fee' });
  const fork = await handle.fork({ id: 'b', from: 'fee', withSignals: true });
  await fork.signal('reading', new Date(4), { eventId: '3' });

  expect(await fork.result()).toEqual(expected);
  expect(await (await fork.fork({ id: 'c', from: 'fee', withSignals: true })).result()).toEqual(expected);
  expect(await plain.describe()).toMatchObject({ status: 'running', waits: [{ name: 'item' }] });
});

async function payLate(then: (flow: ExtendedFlow) => Promise<unknown>) {
  const { fleet, handle } = await start(async (flow) => {
    await flow.step('fee', () => 1);
    const paid = await flow.signal('paid', { timeoutMs: minutes(1) });
    await then(flow);
    return paid ?? 'late';
  });
  await fleet.advanceBy(minutes(2));
  await handle.signal('paid', 'in time');
  return { fleet, handle };
}

test('a signal that came too late for the original does not reach the fork', async () => {
  const { handle } = await payLate((flow) => flow.sleep('rest', hours(1)));
  await handle.terminate();
  expect(await (await handle.fork({ id: 'b', from: 'fee', withSignals: true })).result()).toBe('late');
});

test('the preview warns of a signal that the original received only after a timeout', async () => {
  const { fleet, handle } = await payLate((flow) => flow.signal('paid'));
  await handle.result();
  const original = { name: 'job', id: 'a', status: 'completed' } as const;
  expect(
    (await fleet.run(describeRerun(fleet.workflows, original, { kind: 'fork', from: 'fee', withSignals: true }))).text,
  ).toContain('The fork has signal "paid" from its start');
});

test('a repeated bulk fork reaches the workflows beyond its limit', async () => {
  const ran: string[] = [];
  const { fleet } = await start((flow) => flow.step('fee', () => ran.push(flow.id)));
  for (const id of ['b', 'c']) await fleet.workflows.start('job', { id, input: null });
  const operations = new WorkflowOperations(fleet.worker(1).runtime);
  const fork = { from: 'fee', withSignals: true };
  for (const expected of [true, false, false]) {
    await fleet.advanceBy(minutes(1));
    const { workflows, hasMore } = await fleet.run(selectOriginals(operations, { name: 'job' }, fork, { limit: 2 }));
    await fleet.run(forkOriginals(operations, workflows, fork));
    expect(hasMore).toBe(expected);
  }
  expect(ran.toSorted()).toEqual(['a', 'a-fork', 'b', 'b-fork', 'c', 'c-fork']);
});

test('a second bulk fork keeps the correction of the first, and a repeat forks nothing', async () => {
  const fees = [999, 100];
  const charged: unknown[] = [];
  const { fleet, handle } = await start(async (flow) => {
    const fee = await flow.step('fee', () => fees.shift());
    await flow.step('charge', () => charged.push(fee));
  });
  await handle.result();
  const operations = new WorkflowOperations(fleet.worker(1).runtime);

  for (const from of ['fee', 'charge', 'charge']) {
    const fork = { from, suffix: `-${from}`, withSignals: true };
    const { workflows } = await selectOriginals(operations, { name: 'job' }, fork);
    expect(await forkOriginals(operations, workflows, fork)).toMatchObject({ skipped: [] });
    await fleet.workflows.handle('job', `a-${from}`).result();
  }

  expect(charged).toEqual([999, 100, 100]);
});

test('a second bulk fork skips a workflow until its first fork has ended', async () => {
  const { fleet, handle } = await start(async (flow) => {
    await flow.step('fee', () => 1);
    await flow.sleep('rest', minutes(1));
    await flow.step('charge', () => 1);
  });
  await handle.result();
  const first = await handle.fork({ id: 'a-fork', from: 'fee' });
  const operations = new WorkflowOperations(fleet.worker(1).runtime);
  const select = () =>
    selectOriginals(operations, { name: 'job' }, { from: 'charge', suffix: '-2', withSignals: true });

  expect(await select()).toMatchObject({
    workflows: [],
    skipped: [{ id: 'a', reason: expect.stringContaining('fork "a-fork" is running') }],
  });
  await first.result();
  expect(await select()).toMatchObject({ workflows: [{ id: 'a-fork' }], skipped: [] });
});

test('the preview of a fork warns of a child whose chosen id is taken', async () => {
  const { fleet, handle } = await start(async (flow) => {
    if (!['a', 'b'].includes(flow.id)) return;
    await flow.step('fee', () => 1);
    await flow.child('job', null, { id: 'invoice' });
    await flow.step('mail', () => 1);
    await flow.child('job', null);
    await flow.step('file', () => 1);
  });
  await handle.result();
  await (await handle.fork({ id: 'b', from: 'file' })).result();

  for (const id of ['a', 'b']) {
    const preview = (from: string) =>
      describeRerun(fleet.workflows, { name: 'job', id, status: 'completed' }, { kind: 'fork', from }).then(
        ({ text }) => text,
      );
    expect(await preview('fee')).toContain('chooses the id of child "job"');
    expect(await preview('mail')).not.toContain('chooses the id');
  }
});
