// The CPU time of a client's query and update, for the client and the worker together, after few and after many steps.
import { z } from 'zod';
import { EmbeddedBroker, embedded } from '../../src/embedded.js';
import { Runtime, systemClock } from '../../src/index.js';
import { WorkflowClient, Workflows, defineWorkflow, type WorkflowStore } from '../../src/workflow.js';
import { Stopwatch } from '../harness/stopwatch.js';
import type { Benchmark, Measurement, Variant } from '../harness/variant.js';
import { silentLogger } from '../runtime/runtime-benchmark.js';
import { untilWaitingFor } from './waiting-workflow.js';
import { inPlace, preparePostgres } from './workflow-places.js';

/** Another workflow receives these calls first, so that V8 has compiled the same code in both variants. */
const WARM_UP = { id: 'warm-up', steps: 300, calls: 150 };
/** The first calls for a workflow fill the caches. */
const UNTIMED_CALLS = 5;
const CALLS = 40;
const STEPS_AT_ONCE = 3;
const BASELINE = 'after 3 steps';

const importRows = defineWorkflow({
  name: 'import',
  version: 1,
  input: z.number(),
  updates: { skip: { input: z.string(), result: z.number() } },
  async run(flow, steps) {
    const rows: { readonly account: string; readonly cents: number }[] = [];
    const skipped = new Set<string>();
    flow.query('progress', () => ({ done: rows.length, latest: rows.slice(-3) }));
    flow.onUpdate('skip', (account) => skipped.add(account).size);
    while (rows.length < steps) {
      const indexes = Array.from({ length: STEPS_AT_ONCE }, (_, offset) => rows.length + offset);
      rows.push(
        ...(await flow.all(indexes.map((at) => flow.step(`row ${at}`, () => ({ account: `DE${at}`, cents: 7 * at }))))),
      );
    }
    await flow.signal('end');
  },
});

export const longHistoryBenchmark: Benchmark = {
  name: 'workflow/long-history',
  prepare: preparePostgres,
  processes: 1,
  rounds: 3,
  variants: [variant(BASELINE, 3), { ...variant('after 3,000 steps', 3_000), baseline: BASELINE }],
};

function variant(name: string, steps: number): Variant {
  return { name, warmUpRounds: 0, measure: () => inPlace('PostgreSQL', ({ store }) => measure(store, steps)) };
}

async function measure(store: WorkflowStore, steps: number): Promise<Measurement> {
  const broker = new EmbeddedBroker({ clock: systemClock });
  const startRuntime = (): Promise<Runtime> =>
    Runtime.start({ transport: embedded({ broker }), handlers: [], logger: silentLogger });
  const [worker, caller] = await Promise.all([startRuntime(), startRuntime()]);
  try {
    await Workflows.start({ runtime: worker, store, definitions: [importRows] });
    const client = await WorkflowClient.connect({ runtime: caller, store, contracts: [importRows] });
    await measureCalls(client, WARM_UP);
    return await measureCalls(client, { id: 'march', steps, calls: CALLS });
  } finally {
    await Promise.all([worker.drain(), caller.drain()]);
  }
}

async function measureCalls(client: WorkflowClient, { id, steps, calls }: typeof WARM_UP): Promise<Measurement> {
  const handle = await client.start(importRows, { id, input: steps });
  await untilWaitingFor(handle, 'end');
  return {
    'cpu-ns/query': await cpuNsPerCall(calls, () => client.query('import', id, 'progress')),
    'cpu-ns/update': await cpuNsPerCall(calls, (count) => handle.update('skip', `DE${count}`)),
  };
}

async function cpuNsPerCall(calls: number, call: (count: number) => Promise<unknown>): Promise<number> {
  const stopwatch = new Stopwatch();
  for (let count = 0; count < UNTIMED_CALLS + calls; count++) {
    if (count === UNTIMED_CALLS) stopwatch.restart();
    await call(count);
  }
  return stopwatch.perMessage(calls)['cpu-ns/message'] ?? NaN;
}
