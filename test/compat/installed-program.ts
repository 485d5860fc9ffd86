// The program that `install.npm.test.ts` runs on each install. A handler retries a message, and then starts a workflow.
import { Runtime, consoleLogger, defineHandler, retryAfter, success, topic } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { Workflows, defineWorkflow, memoryWorkflowStore, startOn } from 'pulsework/workflow';
import { z } from 'zod';

const orders = topic('orders', { payload: z.string() });
const receipts = topic('receipts', { payload: z.string() });
const bill = defineHandler({
  name: 'bill',
  source: orders,
  subscription: 'billing',
  handle: ({ payload, attempt }) =>
    attempt === 1 ? retryAfter(20) : success(receipts.message(`${payload} in attempt ${attempt}`)),
});

let onShipped: (text: string) => void;
const shipped = new Promise<string>((resolve) => (onShipped = resolve));
const ship = defineWorkflow({
  name: 'ship',
  version: 1,
  input: z.string(),
  triggers: [startOn(receipts, { id: () => 'only' })],
  run: (flow, receipt) => flow.step('ship', () => onShipped(receipt)),
});

const logger = consoleLogger({ level: 'silent' });
const runtime = await Runtime.start({ transport: embedded(), handlers: [bill], logger });
await Workflows.start({ runtime, store: memoryWorkflowStore(), definitions: [ship] });
await runtime.publisher(orders).publish('tea');
const receipt = await shipped;
const { complete } = await runtime.drain();
console.log(JSON.stringify({ receipt, complete }));
