// The CPU time of a client's query and update, for the client and the worker together, after few and after many steps.
import { z } from 'zod';
import { EmbeddedBroker, embedded } from '../../src/embedded.js';
import { Runtime, systemClock } from '../../src/index.js';
import { WorkflowClient, Workflows, defineWorkflow, type WorkflowStore } from '../../src/workflow.js';
import { Stopwatch } from '../harness/stopwatch.js';
import type { Benchmark, Measurement, Variant } from '../harness/variant.js';
import { silentLogger } from '../runtime/runtime-benchmark.js';
import { inPlace, preparePostgres } from './workflow-places.js';

const WARM_UP_CALLS = 20;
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
    const handle = await client.start(importRows, { id: 'march', input: steps });
    let isWaiting = false;
    while (!isWaiting) isWaiting = (await handle.describe())?.waits[0]?.name === 'end';
    return {
      'cpu-ns/query': await cpuNsPerCall(() => client.query('import', 'march', 'progress')),
      'cpu-ns/update': await cpuNsPerCall((count) => handle.update('skip', `DE${count}`)),
    };
  } finally {
    await Promise.all([worker.drain(), caller.drain()]);
  }
}

async function cpuNsPerCall(call: (count: number) => Promise<unknown>): Promise<number> {
  const stopwatch = new Stopwatch();
  for (let count = 0; count < WARM_UP_CALLS + CALLS; count++) {
    if (count === WARM_UP_CALLS) stopwatch.restart();
    await call(count);
  }
  return stopwatch.perMessage(CALLS)['cpu-ns/message'] ?? NaN;
}
