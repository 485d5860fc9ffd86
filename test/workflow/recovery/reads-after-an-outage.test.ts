// A signal that has waited for the store is visible to every process as soon as its call resolves.
import { Runtime, seconds } from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { FakeClock } from 'pulsework/testing';
import { WorkflowClient, Workflows, defineWorkflow, memoryWorkflowStore } from 'pulsework/workflow';
import { expect, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';
import { storeIsDown } from '../../support/workflow/memory-records.js';
import { SILENT_LOGGER } from '../../support/workflow/worker-parts.js';

const order = defineWorkflow({
  name: 'order',
  version: 1,
  input: z.null(),
  // A start then returns a handle of that run, and not of the id.
  idReuse: 'after-end',
  async run(flow) {
    const payments: unknown[] = [];
    flow.query('payments', () => payments);
    payments.push(await flow.signal('paid'));
    await flow.signal('shipped');
  },
});

it('a query of a run sees the signal that another process has sent during an outage', async () => {
  const clock = new FakeClock();
  const broker = new EmbeddedBroker({ clock });
  const store = memoryWorkflowStore();
  const within = async <T>(ms: number, call: Promise<T>) => (await Promise.all([call, clock.advanceBy(ms)]))[0];
  const startRuntime = async () => {
    const runtime = await Runtime.start({ transport: embedded({ broker }), handlers: [], logger: SILENT_LOGGER });
    onTestFinished(async () => {
      await within(seconds(1), runtime.close());
    });
    return runtime;
  };
  const reader = await Workflows.start({ runtime: await startRuntime(), store, definitions: [order] });
  const caller = await WorkflowClient.connect({ runtime: await startRuntime(), store, contracts: [order] });
  const handle = await within(seconds(1), reader.start(order, { id: 'a', input: null }));

  const failingCalls = (['get', 'append'] as const).map((name) => vi.spyOn(store, name));
  for (const call of failingCalls) call.mockImplementation(storeIsDown);
  const signalling = caller.signal(order, 'a', 'paid', 4_200);
  await clock.advanceBy(seconds(1));
  await expect(handle.describe()).rejects.toMatchObject({ code: 'STORE_UNREACHABLE' });
  for (const call of failingCalls) call.mockRestore();
  expect(await store.inbox({ name: 'order', id: 'a' }, 0)).toEqual([]);
  await within(seconds(1), signalling);

  expect(await within(seconds(10), handle.query('payments'))).toEqual([4_200]);
});
