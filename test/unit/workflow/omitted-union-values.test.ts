// Three public unions omit values that occur. These functions test for them without a cast.
import { defineHandler, isBroadcast, success } from 'pulsework';
import { testWorkflow } from 'pulsework/testing';
import { defineWorkflow, isCallback, resolveOn, signalOn, startOn } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';

it('isBroadcast recognises a broadcast by the options of its definition', () => {
  const handler = { name: 'clear', source: 'changes', subscription: 'cache', handle: () => success() };

  expect(isBroadcast(defineHandler({ ...handler, type: 'broadcast' }).options)).toBe(true);
  expect(isBroadcast(defineHandler({ ...handler, type: 'exclusive' }).options)).toBe(false);
});

it('isCallback recognises the trigger of resolveOn, and types its options', () => {
  const triggers = [
    startOn('orders', { id: () => 'A-1' }),
    signalOn('changes', { id: () => 'A-1', signal: 'changed' }),
    resolveOn('payments', { callback: 'payment', key: () => 'P-1' }),
  ];

  const names = triggers.map((trigger) => (isCallback(trigger) ? trigger.callback : trigger.kind));

  expect(names).toEqual(['start', 'signal', 'payment']);
});

it('isCallback tells the commands of a callback from a signal wait in a history', async () => {
  const order = defineWorkflow({
    name: 'order',
    version: 1,
    input: z.null(),
    async run(flow) {
      await flow.signal('changed', { timeoutMs: 1 });
      const { result } = await flow.callback('payment', { timeoutMs: 1 });
      await result;
    },
  });
  await using test = await testWorkflow(order);
  await test.start(order, { id: 'A-1', input: null });
  await test.result(order, 'A-1');

  const { journal } = await test.history(order, 'A-1');

  expect(journal.filter((entry) => isCallback(entry))).toMatchObject([{ name: 'payment' }, { name: 'payment' }]);
});
