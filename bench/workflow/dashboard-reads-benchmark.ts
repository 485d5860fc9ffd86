// The reads behind a page of the workflow list and behind the preview of a bulk retry, on a database that is 1 ms away.
import { z } from 'zod';
import { previewBulkAction } from '../../src/tools/dashboard/routes/bulk-preview.js';
import { failureOf, readRequests } from '../../src/tools/dashboard/routes/run-facts.js';
import { listWorkflowRows } from '../../src/tools/dashboard/routes/workflow-list.js';
import { embedded } from '../../src/embedded.js';
import { Runtime } from '../../src/index.js';
import { searchAll } from '../../src/tools/operations/workflows/bulk-selection.js';
import { Workflows, defineWorkflow, type WorkflowStore } from '../../src/workflow.js';
import type { Benchmark, Measurement, Variant } from '../harness/variant.js';
import { silentLogger } from '../runtime/runtime-benchmark.js';
import { measureFromAfar, type Command } from './distant-command.js';
import { untilWaitingFor } from './waiting-workflow.js';
import { inPlace, preparePostgres } from './workflow-places.js';

const BASELINE = 'one run at a time';

interface Orders {
  readonly count: number;
  readonly fail: boolean;
}

const WAITING: Orders = { count: 50, fail: false };
const FAILED: Orders = { count: 1_000, fail: true };
const PAGE = { name: 'order', limit: WAITING.count };

const order = defineWorkflow({
  name: 'order',
  version: 1,
  input: z.object({ fails: z.boolean() }),
  async run(flow, { fails }) {
    await flow.step('quote', () => 1);
    if (fails) throw flow.failure('declined');
    await flow.signal('paid');
  },
});

const listTogether: Command = async (operations) => (await listWorkflowRows(operations, PAGE)).rows.length;

const listOneByOne: Command = async (operations) => {
  const { records } = await operations.search(PAGE);
  await operations.listPausedTypes();
  for (const record of records) {
    await failureOf(operations, record);
    await readRequests(operations, record);
  }
  return records.length;
};

const previewTogether: Command = async (operations) =>
  (await previewBulkAction(operations, 'retry', { name: 'order' })).workflows.length;

/** Makes only the check of each retry, which is the least that a preview needs. */
const previewOneByOne: Command = async (operations) => {
  let count = 0;
  for await (const { name, id } of searchAll(operations, { name: 'order' }, ['failed'])) {
    await operations.clientFor(name).checkRerun(name, id, { kind: 'retry' });
    count += 1;
  }
  return count;
};

export const dashboardReadsBenchmarks: readonly Benchmark[] = [
  benchmark('page', WAITING, listOneByOne, listTogether),
  benchmark('retry-preview', FAILED, previewOneByOne, previewTogether),
];

function benchmark(name: string, orders: Orders, oneByOne: Command, together: Command): Benchmark {
  return {
    name: `workflow/dashboard/${name}`,
    prepare: preparePostgres,
    processes: 1,
    rounds: 3,
    variants: [variant(BASELINE, orders, oneByOne), { ...variant('dashboard', orders, together), baseline: BASELINE }],
  };
}

function variant(name: string, orders: Orders, command: Command): Variant {
  const measure = (): Promise<Measurement> =>
    inPlace('PostgreSQL', async ({ store, location = '' }) => {
      await runOrders(store, orders);
      return measureFromAfar({ schema: location, workflow: order, runCount: orders.count }, command);
    });
  return { name, warmUpRounds: 1, measure };
}

async function runOrders(store: WorkflowStore, { count, fail }: Orders): Promise<void> {
  const runtime = await Runtime.start({ transport: embedded(), handlers: [], logger: silentLogger });
  const workflows = await Workflows.start({ runtime, store, definitions: [order] });
  const start = (_: unknown, index: number) => workflows.start(order, { id: `order-${index}`, input: { fails: fail } });
  for (const handle of await Promise.all(Array.from({ length: count }, start))) {
    await (fail ? handle.result().catch(() => undefined) : untilWaitingFor(handle, 'paid'));
  }
  await runtime.drain();
}
