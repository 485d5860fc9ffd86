// The application of the rehearsal benchmark: a workflow that runs ten steps, and then waits.
import { createRequire } from 'node:module';
import type pg from 'pg';
import { z } from 'zod';
import type { PulseworkConfig } from '../../src/operations.js';
import { postgresWorkflowStore } from '../../src/postgres.js';
import { sqliteWorkflowStore } from '../../src/sqlite.js';
import { defineWorkflow, type WorkflowStore } from '../../src/workflow.js';

export const tenSteps = defineWorkflow({
  name: 'ten-steps',
  version: 1,
  input: z.object({ customer: z.string() }),
  async run(flow) {
    for (let step = 0; step < 10; step++) await flow.step(`step ${step}`, () => step);
    await flow.signal('paid');
  },
});

export function createPool(): pg.Pool {
  const { Pool } = createRequire(import.meta.url)('pg') as typeof pg;
  return new Pool({ connectionString: process.env['POSTGRES_URL'] });
}

function storeAt(location: string): WorkflowStore {
  return location.endsWith('.db')
    ? sqliteWorkflowStore({ path: location })
    : postgresWorkflowStore({ pool: createPool(), schema: location });
}

const location = process.env['PULSEWORK_BENCH_STORE'];
const config: PulseworkConfig =
  location === undefined ? {} : { workflows: { store: storeAt(location), definitions: [tenSteps] } };
export default config;
