// The workflow `ship-order`, to which a release adds a step without a patch.
import { fixedBackoff, seconds } from 'pulsework';
import { defineConfig } from 'pulsework/operations';
import { postgresWorkflowStore } from 'pulsework/postgres';
import { defineWorkflow, type ExtendedFlow } from 'pulsework/workflow';
import { z } from 'zod';
import { call, importSample, pool, RELEASE, SITE_CONFIG } from './outside.js';

type ShipOrderClass = new () => { run(flow: ExtendedFlow, orderId: string): Promise<void> };

const shop = { checkAddress: (id: string) => call('check', id), ship: (id: string) => call('ship', id) };
const redelivery = { maxDeliveries: 1_000, backoff: fixedBackoff(seconds(2)) };

const unpatched = defineWorkflow({
  name: 'ship-order',
  version: 1,
  input: z.string(),
  async run(flow, id) {
    if (RELEASE === 'unpatched') await flow.step('check-address', () => shop.checkAddress(id));
    await flow.step('ship', () => shop.ship(id), { redelivery });
  },
});

const invoice = defineWorkflow({
  name: 'invoice',
  version: 1,
  input: z.string(),
  run: (flow, id) => flow.step('bill', () => call('bill', id)),
});

const { ShipOrder } = await importSample<{ ShipOrder: ShipOrderClass }>('ship-order', { shop });

export default defineConfig({
  ...SITE_CONFIG,
  workflows: {
    store: postgresWorkflowStore({ pool }),
    definitions: [RELEASE === 'patched' ? ShipOrder : unpatched, invoice],
    scanIntervalMs: 500,
  },
});
