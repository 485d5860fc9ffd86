// A signal is data for the workflow's code. No name lets a caller send one of the engine's own events.
import { ConfigurationError, seconds, topic } from 'pulsework';
import { defineWorkflow, memoryWorkflowStore, signalOn } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { VirtualFleet } from '../../support/workflow/virtual-fleet.js';

const RESERVED = [
  'pulsework/cancel',
  'pulsework/pause',
  'pulsework/retry-now',
  'pulsework/permit',
  'pulsework/start',
  'pulsework/start/paid',
  'pulsework/next',
  'pulsework/update/add',
];

const listener = defineWorkflow({
  name: 'listener',
  version: 1,
  input: z.string(),
  run: (flow, name) => flow.signal(name),
});

const sender = defineWorkflow({
  name: 'sender',
  version: 1,
  input: z.string(),
  run: (flow, name) =>
    flow
      .handle(listener, 'a')
      .signal(name, 1)
      .then(
        () => 'sent',
        (error: unknown) => String(error),
      ),
});

async function startListener(name: string) {
  const store = memoryWorkflowStore();
  const fleet = new VirtualFleet(() => store);
  onTestFinished(() => fleet.stopWorkers());
  const workflows = await fleet.worker([listener, sender]);
  const handle = await workflows.start(listener, { id: 'a', input: name });
  await fleet.advanceBy(seconds(1));
  return { fleet, store, workflows, handle };
}

it.each(RESERVED)('every signal call rejects the name %s, and stores nothing', async (name) => {
  const { fleet, store, workflows, handle } = await startListener('paid');
  const reserved = `the signal name "${name}" is reserved`;

  await expect(workflows.signal(listener, 'a', name)).rejects.toThrow(ConfigurationError);
  await expect(handle.signal(name)).rejects.toThrow(reserved);
  await expect(workflows.signalWithStart(listener, { id: 'b', input: 'paid', signal: name })).rejects.toThrow(reserved);
  const sending = await workflows.start(sender, { id: 's', input: name });
  await fleet.advanceBy(seconds(10));

  expect((await sending.describe())?.result).toContain(reserved);
  expect(await workflows.describe(listener, 'b')).toBeUndefined();
  expect(await store.inbox({ name: 'listener', id: 'a' }, 0)).toEqual([]);
  expect(await handle.describe()).toMatchObject({ status: 'running', waits: [{ name: 'paid' }] });
});

it.each(RESERVED)('a trigger cannot send the signal %s', async (signal) => {
  const options = { signal, id: () => 'a' };
  const triggers = [{ ...options, kind: 'signal', topic: topic('payments') } as const];
  const order = defineWorkflow({ name: 'order', version: 1, input: z.null(), triggers, run: async () => 1 });
  const fleet = new VirtualFleet(memoryWorkflowStore);
  onTestFinished(() => fleet.stopWorkers());

  expect(() => signalOn('payments', options)).toThrow('is reserved');
  await expect(fleet.worker([order])).rejects.toThrow('is reserved');
});

it.each(['pulsework/paid', 'pulsework/cancelled', 'pulsework/answers', 'pulsework/update'])(
  'the similar name %s reaches the code as an ordinary signal',
  async (name) => {
    const { fleet, handle } = await startListener(name);

    await handle.signal(name, 7);
    await fleet.advanceBy(seconds(1));

    expect(await handle.describe()).toMatchObject({ status: 'completed', result: 7 });
  },
);

it('the event topic accepts a reserved name, as earlier releases publish them', async () => {
  const { fleet, handle } = await startListener('paid');
  const event = { v: 1, id: 'a', kind: 'signal', name: 'pulsework/cancel', eventId: 'e' };

  await fleet.broker.publish('pulsework-workflow-listener', {
    payload: Buffer.from(JSON.stringify(event)),
    key: 'a',
    properties: {},
  });
  await fleet.advanceBy(seconds(1));

  expect(await handle.describe()).toMatchObject({ status: 'cancelled' });
});
