// A workflow that a topic starts and signals, for the tests of triggers.
import { skip, topic, type Delivery } from 'pulsework';
import type { WorkflowTest } from 'pulsework/testing';
import { defineWorkflow, signalOn, startOn } from 'pulsework/workflow';
import { z } from 'zod';

export const items = topic('items', { payload: z.object({ user: z.string().optional(), item: z.string() }) });
const userOf = ({ payload }: Delivery<{ readonly user?: string | undefined }>) => payload.user ?? skip('no user');
export const cart = defineWorkflow({
  name: 'cart',
  version: 1,
  input: z.object({ user: z.string().optional() }),
  signals: { added: z.string().max(5) },
  triggers: [
    startOn(items, { id: userOf, attributes: ({ payload }) => ({ first: payload.item }) }),
    signalOn(items, { signal: 'added', id: userOf, payload: ({ payload }) => payload.item }),
  ],
  run: async (flow, { user }) => [user, await flow.signal('added'), await flow.signal('added')],
});

export async function add(test: WorkflowTest, user: string | undefined, item: string, properties = {}): Promise<void> {
  await test.broker.publish('items', { payload: Buffer.from(JSON.stringify({ user, item })), key: 'k', properties });
  await test.settled();
}
