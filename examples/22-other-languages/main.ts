// Follows three orders over HTTP. It needs only Node, because a handler stands in for the payment service.
import { consoleLogger, defineHandler } from 'pulsework';
import { startApplication } from 'pulsework/operations';
import { memoryWorkflowStore, stepResult, workflowEvents } from 'pulsework/workflow';
import { startFailed, topics, transport } from '../broker.js';
import { listen } from './listen.js';
import { cancellations, order, orderWorkflow, payments } from './order.js';
import { workflowRoutes } from './routes.js';

let reportCharge = (): void => undefined;
const pay = defineHandler({
  name: 'pay',
  subscription: 'payments',
  source: payments,
  publishes: [workflowEvents(order)],
  handle(delivery) {
    const { payload } = delivery;
    if ('charge' in payload) reportCharge();
    else console.log(`refunded ${payload.refund}`);
    return stepResult(delivery, `payment-${delivery.key}`);
  },
});

const store = memoryWorkflowStore();
const definitions = [orderWorkflow({ coolingOffMs: 100 })];
const config = {
  topics,
  logger: consoleLogger({ level: 'silent' }),
  handlers: [pay],
  workflows: { store, definitions },
};
const { runtime, workflows } = await startApplication(config, transport).catch(startFailed);
const api = await listen(workflowRoutes(workflows!, order));

async function call(method: string, path: string, body?: object): Promise<string> {
  const response = await fetch(api.url + path, { method, ...(body && { body: JSON.stringify(body) }) });
  return `${response.status} ${await response.text()}`;
}

console.log('an order is packed');
await call('PUT', '/orders/A-1', { card: 'visa', cents: 4200 });
console.log(await call('POST', '/orders/A-1/signals/packed?waitMs=30000', { parcel: 'T-77' }));

console.log('an order is invalid');
console.log(await call('PUT', '/orders/A-2', { card: 'visa', cents: -1 }));

console.log('an order is cancelled by an event');
const charged = new Promise<void>((resolve) => (reportCharge = resolve));
await call('PUT', '/orders/A-3', { card: 'visa', cents: 900 });
await charged;
await runtime.publisher(cancellations).publish({ orderId: 'A-3' }, { key: 'A-3' });
console.log(await call('GET', '/orders/A-3?waitMs=30000'));

await api.close();
await runtime.drain();
