// A trigger message that waits for a retry still beats a later timeout.
import { PulseworkError, seconds, topic } from 'pulsework';
import { defineWorkflow, memoryWorkflowStore, signalOn } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { storeWith } from '../../support/workflow/store-with.js';
import { VirtualFleet } from '../../support/workflow/virtual-fleet.js';

const payments = topic('payments', { payload: z.string() });
const order = defineWorkflow({
  name: 'order',
  version: 1,
  input: z.null(),
  triggers: [signalOn(payments, { signal: 'paid', id: ({ key }) => key! })],
  run: async (flow) => (await flow.signal('paid', { timeoutMs: seconds(10) })) ?? 'refunded',
});

it("a signal wait does not time out while the topic trigger's message with that signal is being retried after store failures", async () => {
  const inner = memoryWorkflowStore();
  const failuresLeft = new Map([
    ['ann', 8],
    ['bob', 3],
  ]);
  const store = storeWith(inner, {
    append(key, event, times) {
      const left = event.name === 'paid' ? (failuresLeft.get(key.id) ?? 0) : 0;
      if (left === 0) return inner.append(key, event, times);
      failuresLeft.set(key.id, left - 1);
      return Promise.reject(new PulseworkError('STORE_FAILED', 'lock timeout'));
    },
  });
  const fleet = new VirtualFleet(() => store);
  onTestFinished(() => fleet.stopWorkers());
  const workflow = await (await fleet.worker([order])).start(order, { id: 'ann', input: null });
  await fleet.advanceBy(seconds(5));
  for (const key of failuresLeft.keys()) {
    await fleet.broker.publish('payments', { payload: Buffer.from('"paid"'), key, properties: {} });
    await fleet.advanceBy(seconds(40));
  }
  await fleet.advanceBy(seconds(600));

  expect(await workflow.describe()).toMatchObject({ result: 'paid' });
});
