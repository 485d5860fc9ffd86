// A trigger ignores a message only if its function says so.
import { skip, topic, type Outcome, type Plugin } from 'pulsework';
import { testRuntime } from 'pulsework/testing';
import { defineWorkflow, memoryWorkflowStore, resolveOn, signalOn, startOn } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';

interface Order {
  readonly orderId: string;
  readonly isTest?: boolean;
}

const orders = topic<Order>('orders');
const address = ({ payload }: { readonly payload: Order }) => (payload.isTest ? skip('a test order') : payload.orderId);

describe.each([
  { name: 'startOn', option: 'id', trigger: startOn(orders, { id: address }) },
  { name: 'signalOn', option: 'id', trigger: signalOn(orders, { signal: 'paid', id: address }) },
  { name: 'resolveOn', option: 'key', trigger: resolveOn(orders, { callback: 'paid', key: address }) },
])('$name', ({ option, trigger }) => {
  async function handle(payload: object) {
    const outcomes: Outcome[] = [];
    const recorder: Plugin = {
      name: 'recorder',
      async aroundHandler(_delivery, next) {
        const outcome = await next();
        outcomes.push(outcome);
        return outcome;
      },
    };
    const run = async (): Promise<void> => undefined;
    const order = defineWorkflow({ name: 'order', version: 1, input: z.unknown(), triggers: [trigger], run });
    const workflows = { store: memoryWorkflowStore(), definitions: [order] };
    await using kit = await testRuntime({ workflows, plugins: [recorder] });
    await kit.publish('orders', payload);
    await kit.settled();
    return { outcomes, letters: kit.deadLetters(orders) };
  }

  it('acknowledges a message for which it returns skip(), with that reason', async () => {
    const { outcomes, letters } = await handle({ orderId: 'A', isTest: true });

    expect(outcomes).toEqual([skip('a test order')]);
    expect(letters).toEqual([]);
  });

  it('dead-letters a message whose id field was renamed, and names the remedy', async () => {
    const { letters } = await handle({ order_id: 'A' });

    const reason = `the "${option}" function of a trigger must return a non-empty string, got undefined; to ignore a message, return skip()`;
    expect(letters).toMatchObject([{ reason }]);
  });
});
