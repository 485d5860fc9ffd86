// The workflow `approval`, whose first release freezes its worker. The input says where the loop is.
import { writeFileSync } from 'node:fs';
import { seconds } from 'pulsework';
import { defineConfig } from 'pulsework/operations';
import { postgresWorkflowStore } from 'pulsework/postgres';
import { defineWorkflow } from 'pulsework/workflow';
import { z } from 'zod';
import { call, effectsOf, pool, RELEASE, SITE_CONFIG } from './outside.js';

/** The file stands in for a failing liveness probe. */
function freeze(): never {
  writeFileSync('frozen', '');
  for (;;);
}

/** A freeze interrupts the steps of healthy runs too, so they ask the provider first. */
async function callOnce(action: string, id: string): Promise<void> {
  if (!(await effectsOf(id)).includes(action)) await call(action, id);
}

const approval = defineWorkflow({
  name: 'approval',
  version: 1,
  input: z.enum(['nowhere', 'after-step', 'after-timer']),
  async run(flow, loop) {
    const act = loop === 'nowhere' ? callOnce : call;
    await flow.step('charge', () => act('charge', flow.id));
    if (loop === 'after-timer') await flow.sleep('wait', seconds(1));
    if (loop !== 'nowhere' && RELEASE === 'first') freeze();
    await flow.step('approve', () => act('approve', flow.id));
  },
});

export default defineConfig({
  ...SITE_CONFIG,
  workflows: {
    store: postgresWorkflowStore({ pool }),
    definitions: [approval],
    scanIntervalMs: 500,
    leaseMs: seconds(6),
  },
});
