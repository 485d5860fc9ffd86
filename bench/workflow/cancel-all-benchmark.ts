// The selection and the cancellations of `workflows cancel-all`, on a database that is 1 ms away.
import { z } from 'zod';
import { embedded } from '../../src/embedded.js';
import { Runtime } from '../../src/index.js';
import { performAction } from '../../src/tools/operations/workflows/actions.js';
import { performBulkAction } from '../../src/tools/operations/workflows/bulk-actions.js';
import { searchAll, selectWorkflows } from '../../src/tools/operations/workflows/bulk-selection.js';
import { StepsAtRiskFinder } from '../../src/tools/operations/workflows/steps-at-risk.js';
import type { WorkflowOperations } from '../../src/tools/operations/workflows/workflow-operations.js';
import { Workflows, defineWorkflow, type WorkflowStore } from '../../src/workflow.js';
import type { Benchmark, Measurement, Variant } from '../harness/variant.js';
import { silentLogger } from '../runtime/runtime-benchmark.js';
import { measureFromAfar, type Command } from './distant-command.js';
import { untilWaitingFor } from './waiting-workflow.js';
import { inPlace, preparePostgres } from './workflow-places.js';

const RUNS = Number(process.env['PULSEWORK_BENCH_CANCELLED'] ?? 1_000);
const BASELINE = 'one run at a time';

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
      return measureFromAfar({ schema: location, workflow: order, runCount: RUNS }, command);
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
