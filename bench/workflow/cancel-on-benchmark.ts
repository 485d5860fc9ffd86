// The database requests that it takes to cancel waiting runs from a topic, relative to `cancel()`.
import { setTimeout } from 'node:timers/promises';
import pg from 'pg';
import { z } from 'zod';
import { embedded } from '../../src/embedded.js';
import { Runtime, topic } from '../../src/index.js';
import { postgresWorkflowStore } from '../../src/postgres.js';
import { Workflows, cancelOn, defineWorkflow, type WorkflowStore } from '../../src/workflow.js';
import { Stopwatch } from '../harness/stopwatch.js';
import type { Benchmark, Measurement, Variant } from '../harness/variant.js';
import { silentLogger } from '../runtime/runtime-benchmark.js';
import { requiredVariable } from '../wire/wire-broker.js';
import { untilWaitingFor } from './waiting-workflow.js';
import { inPlace, preparePostgres } from './workflow-places.js';

const RUNS = 1_000;
const CALLERS = 64;
const POLL_INTERVAL_MS = 20;
const BASELINE = 'cancel()';

type Canceller = (runtime: Runtime, workflows: Workflows) => (id: string) => Promise<unknown>;

const cancellations = topic('cancellations', { payload: z.string() });
const order = defineWorkflow({
  name: 'order',
  version: 1,
  input: z.null(),
  triggers: [cancelOn(cancellations, { id: ({ payload }) => payload })],
  async run(flow) {
    await flow.step('reserve', () => flow.id);
    await flow.signal('paid');
  },
});

const byCall: Canceller = (_runtime, workflows) => (id) => workflows.cancel(order, id);
const byTopic: Canceller = (runtime) => {
  const publisher = runtime.publisher(cancellations);
  return (id) => publisher.publish(id, { key: id });
};

export const cancelOnBenchmark: Benchmark = {
  name: 'workflow/cancel-on',
  prepare: preparePostgres,
  processes: 1,
  rounds: 3,
  variants: [variant(BASELINE, byCall), { ...variant('cancelOn', byTopic), baseline: BASELINE }],
};

function variant(name: string, canceller: Canceller): Variant {
  const measure = (): Promise<Measurement> =>
    inPlace('PostgreSQL', ({ store, location = '' }) => measureCancellations(location, store, canceller));
  return { name, warmUpRounds: 0, measure };
}

/** @param observer a store whose requests are not counted */
async function measureCancellations(
  schema: string,
  observer: WorkflowStore,
  canceller: Canceller,
): Promise<Measurement> {
  const pool = new pg.Pool({ connectionString: requiredVariable('POSTGRES_URL') });
  let requestCount = 0;
  pool.on('acquire', () => (requestCount += 1));
  const runtime = await Runtime.start({ transport: embedded(), handlers: [], logger: silentLogger });
  try {
    const store = postgresWorkflowStore({ pool, schema });
    const workflows = await Workflows.start({ runtime, store, definitions: [order] });
    await observer.open();
    const ids = Array.from({ length: RUNS }, (_, index) => `order-${index}`);
    for (const handle of await Promise.all(ids.map((id) => workflows.start(order, { id, input: null })))) {
      await untilWaitingFor(handle, 'paid');
    }
    const cancel = canceller(runtime, workflows);
    const remaining = ids.values();
    const call = async (): Promise<void> => {
      for (const id of remaining) await cancel(id);
    };
    requestCount = 0;
    const stopwatch = new Stopwatch();
    await Promise.all(Array.from({ length: CALLERS }, call));
    while ((await observer.list({ name: 'order', status: 'running', limit: 1 })).length > 0) {
      await setTimeout(POLL_INTERVAL_MS);
    }
    return { ...stopwatch.perMessage(RUNS), 'requests/100 runs': (100 * requestCount) / RUNS };
  } finally {
    await runtime.drain();
    await pool.end();
  }
}
