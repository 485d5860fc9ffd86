// Runs the HTTP API and the stand-in bank, in a process beside the worker.
import pg from 'pg';
import { startApplication } from 'pulsework/operations';
import { postgresWorkflowStore } from 'pulsework/postgres';
import { wireFromEnv } from 'pulsework/wire';
import { WorkflowClient } from 'pulsework/workflow';
import { createBank } from './bank.js';
import { listen } from './listen.js';
import { order } from './order.js';
import { workflowRoutes } from './routes.js';

const pool = new pg.Pool({ connectionString: process.env['DATABASE_URL'] }).on('error', console.error);
const namespace = process.env['PULSEWORK_NAMESPACE'] || 'public/default';
const { runtime } = await startApplication({ namespace }, wireFromEnv());
const workflows = await WorkflowClient.connect({ runtime, store: postgresWorkflowStore({ pool }), contracts: [order] });
const api = await listen(workflowRoutes(workflows, order), 3000);
const bank = await listen(createBank(console.log), 3001);
console.log(`orders at ${api.url}/orders, bank at ${bank.url}`);

async function stop(): Promise<void> {
  await Promise.all([api.close(), bank.close()]);
  await runtime.drain();
  await pool.end();
}
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => void stop());
