// The retries of a bulk command share their statements.
import { Runtime, poison } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { postgresWorkflowStore } from 'pulsework/postgres';
import { WorkflowClient, Workflows, defineWorkflow } from 'pulsework/workflow';
import { expect } from 'vitest';
import { z } from 'zod';
import { performBulkAction } from '../../../src/tools/operations/workflows/bulk-actions.js';
import { selectWorkflows } from '../../../src/tools/operations/workflows/bulk-selection.js';
import { WorkflowOperations } from '../../../src/tools/operations/workflows/workflow-operations.js';
import { ids } from '../../stories/support/story.js';
import { test } from '../../support/servers/postgres/postgres-test.js';

const RUN_COUNT = 64;
const MAX_STATEMENTS_PER_RUN = 8;
const ignore = (): void => undefined;
const logger = { debug: ignore, info: ignore, warn: ignore, error: ignore };
const startRuntime = () => Runtime.start({ transport: embedded(), handlers: [], logger });

const order = defineWorkflow({
  name: 'order',
  version: 1,
  input: z.enum(['declined', 'refund declined', 'in doubt']),
  async run(flow, plan) {
    await flow.step('charge', () => 1, {
      compensate: () => (plan === 'refund declined' ? poison('closed') : undefined),
    });
    const ship = () => (plan === 'in doubt' ? Promise.reject(new Error('504')) : poison('closed'));
    await flow.step('ship', ship, { redelivery: { maxDeliveries: 1 } });
  },
});

test.for([
  ['declined', 'failed'],
  ['refund declined', 'stuck'],
  ['in doubt', 'stuck'],
] as const)('a bulk retry needs at most eight statements for each run: %s', async ([input, status], { postgres }) => {
  const { schema } = postgres;
  const worker = await startRuntime();
  const store = postgresWorkflowStore({ pool: postgres.pool, schema });
  const workflows = await Workflows.start({ runtime: worker, store, definitions: [order] });
  await Promise.all(ids('order', RUN_COUNT).map((id) => workflows.start(order, { id, input })));
  await expect.poll(() => workflows.list({ name: 'order', status }), { timeout: 30_000 }).toHaveLength(RUN_COUNT);
  await worker.drain();

  const pool = postgres.newPool();
  const runtime = await startRuntime();
  await WorkflowClient.connect({ runtime, store: postgresWorkflowStore({ pool, schema }), contracts: [order] });
  const operations = new WorkflowOperations(runtime);
  let statementCount = 0;
  pool.on('acquire', () => (statementCount += 1));
  const selection = await selectWorkflows(operations, 'retry', { name: 'order', status });
  const result = await performBulkAction(operations, 'retry', selection.workflows);
  await runtime.drain();

  expect(result).toEqual({ completed: RUN_COUNT, skipped: [] });
  expect(statementCount / RUN_COUNT).toBeLessThanOrEqual(MAX_STATEMENTS_PER_RUN);
});
