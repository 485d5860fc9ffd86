// The worker's config, for `pulsework run`.
import pg from 'pg';
import { seconds } from 'pulsework';
import { defineConfig } from 'pulsework/operations';
import { postgresWorkflowStore } from 'pulsework/postgres';
import { orderWorkflow } from './order.js';

const pool = new pg.Pool({ connectionString: process.env['DATABASE_URL'] }).on('error', console.error);

export default defineConfig({
  namespace: process.env['PULSEWORK_NAMESPACE'] || 'public/default',
  workflows: { store: postgresWorkflowStore({ pool }), definitions: [orderWorkflow({ coolingOffMs: seconds(5) })] },
  onStop: () => pool.end(),
});
