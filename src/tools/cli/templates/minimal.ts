// The project of `pulsework init --template minimal`: one function handler and its test.
import { SAMPLE_ORDERS, TEST_COMMAND, TSCONFIG, type Template } from './template.js';

const SOURCE_TEXT_BY_PATH = {
  'pulsework.config.ts': `import { defineConfig } from 'pulsework/operations';
import { charge } from './src/billing.js';

export default defineConfig({
  namespace: process.env.PULSEWORK_NAMESPACE || 'public/default',
  handlers: [charge],
  status: true,
});
`,
  'src/billing.ts': `import { ServiceOutage, defineHandler, poison, success, topic } from 'pulsework';
import { z } from 'zod';

export const orders = topic('orders', {
  payload: z.object({ id: z.string(), cents: z.int(), currency: z.string() }),
});
export const receipts = topic('receipts', { payload: z.object({ orderId: z.string() }) });

const CURRENCIES = ['USD'];

export const charge = defineHandler({
  name: 'charge',
  source: orders,
  subscription: 'billing',
  publishes: [receipts],
  // While the bank is unreachable, orders wait instead of becoming dead letters.
  outage: [{ dependency: 'bank', errors: [ServiceOutage] }],
  handle: ({ payload: order }) => {
    if (!CURRENCIES.includes(order.currency)) return poison(\`unsupported currency \${order.currency}\`);
    console.log(\`charged \${order.id}\`);
    return success(receipts.message({ orderId: order.id }));
  },
});
`,
  'src/billing.test.ts': `import assert from 'node:assert/strict';
import { test } from 'node:test';
import { testRuntime } from 'pulsework/testing';
import { charge, orders, receipts } from './billing.js';

test('charges an order and dead-letters an unknown currency', async (t) => {
  const kit = await testRuntime([charge]);
  t.after(() => kit.close());

  await kit.publish(orders, { id: 'A-1', cents: 4200, currency: 'USD' });
  await kit.publish(orders, { id: 'A-2', cents: 1500, currency: 'XXX' });
  await kit.settled();

  assert.deepEqual(kit.published(receipts)[0]?.payload, { orderId: 'A-1' });
  assert.equal(kit.deadLetters(orders)[0]?.reason, 'unsupported currency XXX');
});
`,
  'orders.ndjson': SAMPLE_ORDERS,
};

export const MINIMAL_TEMPLATE: Template = {
  scripts: () => ({ dev: 'pulsework dev', start: 'pulsework run', test: TEST_COMMAND, check: 'tsc' }),
  dependencies: { tsx: '4.23.18', zod: '4.7.4' },
  devDependencies: { '@types/node': '26.6.13', typescript: '7.1.2' },
  sourceFiles: SOURCE_TEXT_BY_PATH,
  settingsFiles: () => ({
    '.gitignore': 'node_modules\n.env\n.pulsework\n',
    'tsconfig.json': TSCONFIG,
  }),
};
