// What a step costs if it returns a message, relative to a plain step. One caller runs in the worker's process, and the
// broker is embedded, so the figures are those of the worker and of PostgreSQL. Each "message" of a figure is one step.
import { z } from 'zod';
import { loadEntryPoint, onBothBuilds, type Build } from '../harness/builds.js';
import { newSchemaName, prepareDatabase } from '../harness/database.js';
import { Stopwatch } from '../harness/stopwatch.js';
import type { Benchmark, Measurement, Variant } from '../harness/variant.js';
import { meteredPool } from '../inbox/postgres-meter.js';
import { silentLogger } from '../runtime/runtime-benchmark.js';

const STEPS = 20;
const WORKFLOWS = 25;
/** These open the connections and the producer. */
const UNTIMED_WORKFLOWS = 5;

type StepResult = 'plain step' | 'message' | 'message with a key';

export const stepMessageBenchmark: Benchmark = {
  name: 'workflow/step-message',
  prepare: prepareDatabase,
  processes: 1,
  rounds: 5,
  variants: [
    variant('plain step', 'this build'),
    ...onBothBuilds((build) => variant('message', build)),
    variant('message with a key', 'this build'),
  ],
};

function variant(name: StepResult, build: Build): Variant {
  const baseline = name === 'plain step' ? undefined : 'plain step';
  return { name, baseline, warmUpRounds: 2, measure: () => measure(name, build) };
}

async function measure(result: StepResult, build: Build): Promise<Measurement> {
  const { Runtime, success, topic } = await loadEntryPoint('index', build);
  const { embedded } = await loadEntryPoint('embedded', build);
  const { postgresWorkflowStore } = await loadEntryPoint('postgres', build);
  const { Workflows, defineWorkflow } = await loadEntryPoint('workflow', build);
  const takings = topic('takings', { payload: z.number() });
  const book = defineWorkflow({
    name: 'book',
    version: 1,
    input: z.null(),
    publishes: [takings],
    async run(flow) {
      for (let cents = 0; cents < STEPS; cents++) {
        const options = result === 'message with a key' ? { key: `${flow.id}/${cents}` } : {};
        await flow.step('book', () => (result === 'plain step' ? undefined : success(takings.message(cents, options))));
      }
    },
  });
  const { pool, meter } = meteredPool(STEPS * WORKFLOWS);
  const runtime = await Runtime.start({ transport: embedded(), handlers: [], logger: silentLogger });
  const store = postgresWorkflowStore({ pool, schema: newSchemaName() });
  const workflows = await Workflows.start({ runtime, store, definitions: [book] });
  const runAll = async (prefix: string, count: number): Promise<void> => {
    for (let n = 0; n < count; n++) {
      const handle = await workflows.start(book, { id: `${prefix}-${n}`, input: null });
      await handle.result();
    }
  };
  try {
    await runAll('untimed', UNTIMED_WORKFLOWS);
    const readMeter = await meter();
    const stopwatch = new Stopwatch();
    await runAll('timed', WORKFLOWS);
    // A shutdown waits until the relay has published every message.
    await runtime.drain();
    return { ...stopwatch.perMessage(STEPS * WORKFLOWS), ...(await readMeter()) };
  } finally {
    await pool.end();
  }
}
