// A shutdown returns within its deadline plus 2 s and leaves no timer, whichever part does not answer.
import { expect, it, vi } from 'vitest';
import { z } from 'zod';
import { defineHandler, success, topic } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { memoryAttemptStore, memoryOutbox } from 'pulsework/testing';
import { Workflows, defineWorkflow, memoryWorkflowStore } from 'pulsework/workflow';
import { World } from '../../support/fixtures/runtime-world.js';

const PARTS = ['transport', 'attempt store', 'outbox', 'workflow store', 'plugin'] as const;
const never = (): Promise<never> => new Promise(() => undefined);
const job = defineWorkflow({ name: 'job', version: 1, input: z.null(), run: (flow) => flow.sleep('nap', 50) });

async function busyWorker(silent: readonly (typeof PARTS)[number][]) {
  const world = new World();
  world.endsEarly = true;
  const transport = embedded({ broker: world.broker });
  const destroy = vi.spyOn(transport, 'destroy');
  const attemptStore = memoryAttemptStore();
  const store = memoryWorkflowStore();
  const outbox = memoryOutbox({ clock: world.clock });
  const onClose = vi.fn<() => void>();
  const plugins = [
    { name: 'healthy', onClose },
    { name: 'other', ...(silent.includes('plugin') && { onDrain: never, onClose: never }) },
  ];
  const handle = () => success(topic('receipts').message(1));
  const handlers = [defineHandler({ name: 'billing', source: topic('orders'), subscription: 's', handle })];
  if (silent.includes('outbox')) outbox.store.lead = never;
  const runtime = await world.start({ transport, handlers, attemptStore, outbox, plugins });
  const workflows = await Workflows.start({ runtime, store, definitions: [job] });
  await workflows.start(job, { id: 'a', input: null });
  if (silent.includes('transport')) Object.assign(transport, { publisher: never, close: never });
  if (silent.includes('attempt store')) Object.assign(attemptStore, { begin: never, close: never });
  if (silent.includes('workflow store')) Object.assign(store, { write: never, renew: never, close: never });
  await world.publish('orders', 1);
  await world.clock.advanceBy(100);
  return { clock: world.clock, runtime, onClose, destroy };
}

it.each([...PARTS.map((part) => [[part]]), [[...PARTS]]])(
  'a graceful shutdown with a 2 s deadline closes the runtime within 4 s when %j does not respond',
  async (silent) => {
    const { clock, runtime, onClose } = await busyWorker(silent);
    void runtime.drain({ deadlineMs: 2_000 });
    await clock.advanceBy(4_000);

    expect(runtime.state).toBe('closed');
    expect(onClose).toHaveBeenCalledOnce();
    expect(clock.pendingTimers).toEqual([]);
  },
);

it('close() interrupts a graceful shutdown that has no deadline, and destroys an unresponsive transport', async () => {
  const { clock, runtime, destroy } = await busyWorker(PARTS);
  void runtime.drain({ deadlineMs: Infinity });
  await clock.advanceBy(10_000);
  expect(destroy).not.toHaveBeenCalled();
  void runtime.close();
  await clock.advanceBy(2_000);

  expect(runtime.state).toBe('closed');
  expect(destroy).toHaveBeenCalledOnce();
});

it('a healthy worker closes immediately without destroying its transport', async () => {
  const { clock, runtime, destroy } = await busyWorker([]);
  void runtime.drain();
  await clock.advanceBy(0);

  expect([runtime.state, clock.pendingTimers]).toEqual(['closed', []]);
  expect(destroy).not.toHaveBeenCalled();
});
