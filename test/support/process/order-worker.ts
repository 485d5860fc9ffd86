// The worker of examples/22-other-languages, with short waits. Its code has a bug for the card "bug".
import pg from 'pg';
import { startApplication } from 'pulsework/operations';
import { postgresWorkflowStore } from 'pulsework/postgres';
import { wireFromEnv } from 'pulsework/wire';
import { defineWorkflow } from 'pulsework/workflow';
import { order, orderWorkflow } from '../../../examples/22-other-languages/order.js';

const [schema, chargeTimeoutMs] = process.argv.slice(2);
const example = orderWorkflow({ chargeTimeoutMs: Number(chargeTimeoutMs), coolingOffMs: 1 });
const definition = defineWorkflow({
  ...order,
  triggers: example.options.triggers as never,
  run(flow, input) {
    if (input.card === 'bug') throw new TypeError('a bug');
    return example.run(flow, input as never);
  },
});
const store = postgresWorkflowStore({ pool: new pg.Pool({ connectionString: process.env['DATABASE_URL'] }), schema });
const workflows = { store, definitions: [definition], leaseMs: 3_000, scanIntervalMs: 500 };
await startApplication({ namespace: process.env['PULSEWORK_NAMESPACE'], workflows }, wireFromEnv());
