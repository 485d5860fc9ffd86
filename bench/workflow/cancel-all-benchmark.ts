// The selection and the cancellations of `workflows cancel-all`, on a database that is 1 ms away.
import { fork } from 'node:child_process';
import { once } from 'node:events';
import pg from 'pg';
import { z } from 'zod';
import { embedded } from '../../src/embedded.js';
import { Runtime } from '../../src/index.js';
import { performAction } from '../../src/operations/workflows/actions.js';
import { performBulkAction } from '../../src/operations/workflows/bulk-actions.js';
import { searchAll, selectWorkflows } from '../../src/operations/workflows/bulk-selection.js';
import { StepsAtRiskFinder } from '../../src/operations/workflows/steps-at-risk.js';
import { WorkflowOperations } from '../../src/operations/workflows/workflow-operations.js';
import { postgresWorkflowStore } from '../../src/postgres.js';
import { WorkflowClient, Workflows, defineWorkflow, type WorkflowStore } from '../../src/workflow.js';
import { Stopwatch } from '../harness/stopwatch.js';
import type { Benchmark, Measurement, Variant } from '../harness/variant.js';
import { silentLogger } from '../runtime/runtime-benchmark.js';
import { requiredVariable } from '../wire/wire-broker.js';
import { untilWaitingFor } from './waiting-workflow.js';
import { inPlace, preparePostgres } from './workflow-places.js';

const RUNS = Number(process.env['PULSEWORK_BENCH_CANCELLED'] ?? 1_000);
const DATABASE_DELAY_MS = 1;
const BASELINE = 'one run at a time';

/** @returns the number of cancelled runs */
type Command = (operations: WorkflowOperations) => Promise<number>;

const order = defineWorkflow({
  name: 'order',
  version: 1,
  input: z.object({ cents: z.number() }),
  async run(flow, { cents }) {
    await flow.step('reserve', () => ({ reservation: flow.id }));
    await flow.step('quote', () => cents);
    await flow.signal('paid');
  },
});

export const cancelAllBenchmark: Benchmark = {
  name: 'workflow/cancel-all',
  prepare: preparePostgres,
  processes: 1,
  rounds: 3,
  variants: [variant(BASELINE, cancelOneByOne), { ...variant('cancel-all', cancelAll), baseline: BASELINE }],
};

/** A command is a new process, so there is no warm-up. */
function variant(name: string, command: Command): Variant {
  const measure = (): Promise<Measurement> =>
    inPlace('PostgreSQL', async ({ store, location = '' }) => {
      await startOrders(store);
      return measureFromAfar(location, command);
    });
  return { name, warmUpRounds: 0, measure };
}

async function cancelAll(operations: WorkflowOperations): Promise<number> {
  const { workflows } = await selectWorkflows(operations, 'cancel', { name: 'order' });
  return (await performBulkAction(operations, 'cancel', workflows)).completed;
}

/** The same checks and the same request for each run. */
async function cancelOneByOne(operations: WorkflowOperations): Promise<number> {
  const finder = new StepsAtRiskFinder(operations);
  let count = 0;
  for await (const record of searchAll(operations, { name: 'order' }, ['running'])) {
    const key = { name: record.name, id: record.id };
    await operations.hasPendingEvent(record, 'cancel');
    await operations.hasCancellation(key);
    await finder.find(key);
    await performAction(operations.clientFor('order'), key, { kind: 'cancel' });
    count += 1;
  }
  return count;
}

async function startOrders(store: WorkflowStore): Promise<void> {
  const runtime = await Runtime.start({ transport: embedded(), handlers: [], logger: silentLogger });
  const workflows = await Workflows.start({ runtime, store, definitions: [order] });
  const start = (_: unknown, cents: number) => workflows.start(order, { id: `order-${cents}`, input: { cents } });
  for (const handle of await Promise.all(Array.from({ length: RUNS }, start))) {
    await untilWaitingFor(handle, 'paid');
  }
  await runtime.drain();
}

async function measureFromAfar(schema: string, command: Command): Promise<Measurement> {
  const link = fork(new URL('distant-database.js', import.meta.url), [
    requiredVariable('POSTGRES_URL'),
    `${DATABASE_DELAY_MS}`,
  ]);
  const [connectionString] = (await once(link, 'message')) as [string];
  const pool = new pg.Pool({ connectionString });
  let statementCount = 0;
  pool.on('acquire', () => (statementCount += 1));
  const runtime = await Runtime.start({ transport: embedded(), handlers: [], logger: silentLogger });
  try {
    await WorkflowClient.connect({ runtime, store: postgresWorkflowStore({ pool, schema }), contracts: [order] });
    statementCount = 0;
    const stopwatch = new Stopwatch();
    const cancelledCount = await command(new WorkflowOperations(runtime));
    if (cancelledCount !== RUNS) throw new Error(`cancelled ${cancelledCount} of ${RUNS} runs`);
    return { ...stopwatch.perMessage(RUNS), 'statements/100 runs': (100 * statementCount) / RUNS };
  } finally {
    await runtime.drain();
    await pool.end();
    link.disconnect();
  }
}
