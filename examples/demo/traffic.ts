// Generates the same orders and faults on every run.
import { setTimeout as sleep } from 'node:timers/promises';
import { minutes, type Runtime } from 'pulsework';
import type { Workflows } from 'pulsework/workflow';
import { MAX_ATTEMPTS, orders, stockChanges, type Order } from './handlers.js';
import { planFault, seededRandom } from './services.js';
import { REGIONS, REVIEW_FROM_CENTS, catalogImport, fulfilment, salesReport } from './workflows.js';

const CUSTOMERS = ['amara', 'bo', 'chen', 'dimitra', 'emeka', 'freya', 'goran', 'hana'];
const SKUS = ['kettle', 'grinder', 'filter-papers', 'espresso-beans', 'milk-jug', 'scale'];
/** These orders arrive at once and fail more often, so that every view has content within seconds. */
const OPENING_ORDERS = 120;
const ORDERS_PER_WORKFLOW = 12;

const random = seededRandom(20_260_101);
const pick = (values: readonly string[]): string => values[Math.floor(random() * values.length)] ?? '';

/** Runs until `signal` aborts. */
export async function runTraffic(runtime: Runtime, workflows: Workflows, signal: AbortSignal): Promise<void> {
  await openShop(runtime, workflows);
  for (let number = 0; !signal.aborted; number++) {
    const order = newOrder(number);
    planHandlerFaults(order.orderId, number < OPENING_ORDERS ? 0.2 : 0.004);
    await runtime.publisher(orders).publish(order, { key: order.orderId });
    for (const { sku, quantity } of order.items) {
      await runtime.publisher(stockChanges).publish({ sku, change: -quantity }, { key: sku });
    }
    if (number % ORDERS_PER_WORKFLOW === 0) await fulfil(workflows, order, number / ORDERS_PER_WORKFLOW);
    if (number >= OPENING_ORDERS) await sleep((250 + 120 * Math.sin(number / 40)) * (0.5 + random()));
  }
}

async function openShop(runtime: Runtime, workflows: Workflows): Promise<void> {
  const sku = 'travel-mug';
  planFault('inventory', sku, MAX_ATTEMPTS, `the stock of ${sku} is locked for a recount`);
  for (const change of [-2, -1, 40]) await runtime.publisher(stockChanges).publish({ sku, change }, { key: sku });

  const input = { regions: REGIONS };
  await workflows.schedules.set(salesReport, 'live', { everyMs: minutes(1), overlap: 'skip', input });
  await workflows.schedules.set(salesReport, 'nightly', { cron: '30 2 * * *', timeZone: 'Europe/Berlin', input });

  planFault('supplier', '1204', 2, 'the supplier answered 429 Too Many Requests');
  await workflows.start(catalogImport, { id: 'spring-catalog', input: { pages: 2_000 } });
}

function newOrder(number: number): Order {
  const skus = new Set([pick(SKUS), pick(SKUS)]);
  return {
    orderId: `order-${1_000 + number}`,
    customer: `${pick(CUSTOMERS)}@example.com`,
    region: pick(REGIONS),
    items: [...skus].map((sku) => ({ sku, quantity: 1 + Math.floor(random() * 3) })),
    totalCents: 900 + Math.floor(random() * 200) * 50,
  };
}

function planHandlerFaults(orderId: string, deadLetterShare: number): void {
  const draw = random() / deadLetterShare;
  if (draw < 0.55) planFault('tax', orderId, MAX_ATTEMPTS, 'the tax service answered 503 Service Unavailable');
  else if (draw < 0.7) planFault('tax', orderId, MAX_ATTEMPTS, 'no exchange rate for NOK', 'CurrencyError');
  else if (draw < 1) planFault('mail', orderId, MAX_ATTEMPTS, 'SMTP 452: the mailbox is full');
  else if (random() < 0.06) planFault('tax', orderId, 1, 'the tax service timed out');
  if (random() < 0.04) planFault('search', orderId, 1, 'the search index is being rebuilt');
}

async function fulfil(workflows: Workflows, order: Order, number: number): Promise<void> {
  const { orderId, customer, region } = order;
  const getsStuck = number === 5;
  if (number % 3 === 1) planFault('charge', orderId, 2, 'the payment gateway timed out');
  if (number % 30 === 1 || getsStuck) planFault('courier', orderId, MAX_ATTEMPTS, 'no courier is available');
  if (getsStuck) planFault('refund', orderId, MAX_ATTEMPTS, 'the payment gateway rejected the refund');
  const input = number % 40 === 2 ? { ...order, totalCents: order.totalCents + REVIEW_FROM_CENTS } : order;
  await workflows.start(fulfilment, { id: orderId, input, attributes: { customer, region } });
}
