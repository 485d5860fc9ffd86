// A call other than `start` resolves only once it is in the store.
import { defineHandler, hours, minutes, seconds, success, topic, type Plugin } from 'pulsework';
import { testFleet, testWorkflow } from 'pulsework/testing';
import { defineWorkflow, memoryWorkflowStore, type WorkflowClient } from 'pulsework/workflow';
import { describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { withOutage } from '../../support/workflow/fleet-tools.js';
import { VirtualFleet } from '../../support/workflow/virtual-fleet.js';
import { running } from '../../stories/support/story.js';

const order = defineWorkflow({ name: 'order', version: 1, input: z.null(), run: (flow) => flow.signal('paid') });
const START = { id: 'a', input: null };
const passing: Plugin = { name: 'passing', aroundPublish: (request, next) => next(request) };

const CALLS: [string, (api: WorkflowClient) => Promise<unknown>, string][] = [
  ['signal', (api) => api.signal(order, 'a', 'paid', 1), 'completed'],
  ['signal with requireRunning', (api) => api.signal(order, 'a', 'paid', 1, { requireRunning: true }), 'completed'],
  ['signalWithStart', (api) => api.signalWithStart(order, { ...START, signal: 'paid', payload: 1 }), 'completed'],
  ['cancel', (api) => api.cancel(order, 'a'), 'cancelled'],
  ['terminate', (api) => api.terminate(order, 'a'), 'terminated'],
  ['terminate with children', (api) => api.terminate(order, 'a', { children: true }), 'terminated'],
];

async function duringOutage(plugins: Plugin[] = []) {
  const fleet = await testFleet({ ...running(order), plugins }, { workers: 1 });
  const api = fleet.workflows;
  await api.start(order, START);
  const endOutage = fleet.isolateDatabase();
  /** Notes when and how a call ends, without advancing the clock. */
  const watch = (call: (api: WorkflowClient) => Promise<unknown>) => {
    const startMs = fleet.clock.now();
    const end: { afterMs?: number; code?: string } = {};
    const settled = call(api).catch((error: unknown) => void (end.code = (error as { code: string }).code));
    return settled.then(() => ({ ...end, afterMs: fleet.clock.now() - startMs }));
  };
  return Object.assign(fleet, { endOutage, watch, status: async () => (await api.describe(order, 'a'))?.status });
}

describe.each([
  ['without plugins', []],
  ['with a plugin', [passing]],
])('%s', (_, plugins) => {
  it.each(CALLS)('%s waits for a store that returns in time', async (_name, call, status) => {
    await using fleet = await duringOutage(plugins);
    fleet.clock.setTimer(seconds(20), fleet.endOutage);

    const { code, afterMs } = await fleet.watch(call);
    await fleet.advanceBy(minutes(1));

    expect([code, await fleet.status()]).toEqual([undefined, status]);
    expect(afterMs).toBeGreaterThanOrEqual(seconds(20));
  });

  it.each(CALLS)('%s rejects after the call timeout, and then has no effect', async (_name, call) => {
    await using fleet = await duringOutage(plugins);

    expect(await fleet.watch(call)).toEqual({ code: 'STORE_FAILED', afterMs: seconds(30) });
    fleet.endOutage();
    await fleet.advanceBy(minutes(5));

    expect(await fleet.status()).toBe('running');
  });
});

it('later calls of a long outage fail at once, and the next outage has its own time', async () => {
  await using fleet = await duringOutage();
  const cancel = (api: WorkflowClient) => api.cancel(order, 'a');
  await fleet.watch(cancel);

  expect(await fleet.watch(cancel)).toEqual({ code: 'STORE_FAILED', afterMs: 0 });
  fleet.endOutage();
  await fleet.advanceBy(hours(1));
  fleet.isolateDatabase();
  expect(await fleet.watch(cancel)).toEqual({ code: 'STORE_FAILED', afterMs: seconds(30) });
});

it('a call follows the start that its own process has published', async () => {
  await using fleet = await duringOutage();
  const endBrokerOutage = await fleet.workflows
    .start(order, { id: 'b', input: null })
    .then(() => fleet.isolateBroker());
  fleet.endOutage();

  await fleet.workflows.cancel(order, 'b', { requireRunning: true });
  endBrokerOutage();
  await fleet.advanceBy(minutes(5));

  expect(await fleet.workflows.describe(order, 'b')).toMatchObject({ status: 'cancelled' });
});

it.each([
  ['no timeout', {}],
  ['a timeout that ends the wait', { timeoutMs: seconds(2), abandonAfterMs: seconds(1) }],
])('a handler with %s uses no attempt while its signal waits for the store', async (_, options) => {
  const payments = topic('payments', { payload: z.string() });
  const fleet = new VirtualFleet(memoryWorkflowStore);
  onTestFinished(() => fleet.stopWorkers());
  const handler = defineHandler({
    ...{ name: 'pay', source: payments, subscription: 'pay', redelivery: { maxDeliveries: 1 }, ...options },
    handle: async ({ payload }) => (await workflows.signal(order, payload, 'paid', 1, { eventId: 'e' }), success()),
  });
  const runtime = await fleet.runtime([handler]);
  const outage = withOutage(memoryWorkflowStore());
  const workflows = await fleet.worker([order], { runtime, store: outage.store });
  await fleet.during(workflows.start(order, START), 0);

  outage.isDown = true;
  await fleet.during(runtime.publisher(payments).publish('a'), 0);
  const stallKinds = new Set<string>();
  for (let count = 0; count < 180; count++) {
    await fleet.advanceBy(seconds(10));
    for (const stall of runtime.stalls()) if (stall.handler === 'pay') stallKinds.add(stall.kind);
  }
  outage.isDown = false;
  await fleet.advanceBy(minutes(5));

  expect(stallKinds).toContain('storage');
  expect(stallKinds).not.toContain('connection');
  expect(await workflows.describe(order, 'a')).toMatchObject({ status: 'completed' });
});

it('a handler whose signal is stored after its timeout uses no attempt', async () => {
  const payments = topic('payments', { payload: z.string() });
  const fleet = new VirtualFleet(memoryWorkflowStore);
  onTestFinished(() => fleet.stopWorkers());
  const handler = defineHandler({
    ...{ name: 'pay', source: payments, subscription: 'pay', redelivery: { maxDeliveries: 1 }, timeoutMs: seconds(5) },
    handle: async ({ payload }) => (await workflows.signal(order, payload, 'paid', 1, { eventId: 'e' }), success()),
  });
  const runtime = await fleet.runtime([handler]);
  const outage = withOutage(memoryWorkflowStore());
  const workflows = await fleet.worker([order], { runtime, store: outage.store });
  await fleet.during(workflows.start(order, START), 0);

  outage.isDown = true;
  await fleet.during(runtime.publisher(payments).publish('a'), seconds(8));
  outage.isDown = false;
  await fleet.advanceBy(minutes(5));

  expect(fleet.logs).not.toContain('delivery dead-lettered');
  expect(await workflows.describe(order, 'a')).toMatchObject({ status: 'completed' });
});

it('a test that awaits a call during an outage gets the rejection without advancing its clock', async () => {
  await using test = await testWorkflow(order);
  const handle = await test.start(order, START);
  const endOutage = test.isolateStore();

  await expect(handle.cancel()).rejects.toMatchObject({ code: 'STORE_FAILED' });
  endOutage();
});
