// Runs a handler and then a workflow over Pulsar's protocol, and prints what became of each.
import { defineHandler, retry, success, topic } from 'pulsework';
import { startApplication } from 'pulsework/operations';
import { wire } from 'pulsework/wire';
import { defineWorkflow, memoryWorkflowStore } from 'pulsework/workflow';
import { z } from 'zod';

const orders = topic('orders', { payload: z.string() });
const charged = Promise.withResolvers();
const charge = defineHandler({
  name: 'charge',
  source: orders,
  subscription: 'billing',
  handle({ attempt }) {
    if (attempt === 1) return retry();
    charged.resolve(`charged in attempt ${attempt}`);
    return success();
  },
});

const timedOut = Promise.withResolvers();
const shipping = defineWorkflow({
  name: 'shipping',
  version: 1,
  input: z.null(),
  async run(flow) {
    // Without promise hooks, the wait that loses this race would consume the signal.
    await new Promise((resolve) => {
      flow.signal('packed').then(resolve);
      flow.sleep('wait', 10).then(resolve);
    });
    await flow.step('remind', () => timedOut.resolve());
    return `packed by ${await flow.signal('packed', { timeoutMs: 60_000 })}`;
  },
});

const config = {
  logger: { debug() {}, info() {}, warn: console.error, error: console.error },
  handlers: [charge],
  workflows: { store: memoryWorkflowStore(), definitions: [shipping] },
};
const start = (name) => startApplication({ ...config, only: [name] }, wire({ serviceUrl: process.argv[2] }));

const api = await start('charge');
await api.runtime.publisher(orders).publish('A-1');
console.log(await charged.promise);
const handle = await api.workflows.start(shipping, { id: 'A-1', input: null });

const worker = await start('shipping').catch((error) => console.log(`${error.code}: ${error.message}`));
if (worker !== undefined) {
  await timedOut.promise;
  await handle.signal('packed', 'ann');
  console.log(await handle.result());
  await worker.runtime.close();
}
await api.runtime.close();
