// Loads a million keys from a real broker into a table and into the Java client's TableView, and compares the table's
// heap with a plain Map of the same keys and values.
import { z } from 'zod';
import type { Logger } from '../../src/index.js';
import { WireClient } from '../../src/wire.js';
import { loadEntryPoint, onBothBuilds, type Build } from '../harness/builds.js';
import { Stopwatch } from '../harness/stopwatch.js';
import type { Benchmark, Measurement } from '../harness/variant.js';
import { prepareBroker, requiredVariable } from './wire-broker.js';
import { JavaProgram } from './wire-java.js';
import { newTopic } from './wire-load.js';

const KEYS = 1_000_000;
const PUBLISHES_IN_FLIGHT = 1_000;
const JAVA = 'Java TableView';
const MAP = 'plain Map';

const Price = z.object({ cents: z.int(), currency: z.string() });
const keyOf = (n: number): string => `sku-${String(n).padStart(8, '0')}`;
const jsonOf = (n: number): string => JSON.stringify({ cents: n, currency: 'EUR' });
const ignore = (): undefined => undefined;
const logger: Logger = { debug: ignore, info: ignore, warn: console.error, error: console.error };

export const tableBenchmark: Benchmark = {
  name: 'table',
  processes: 1,
  // Single rounds vary by a fifth.
  rounds: 7,
  prepare: async () => (await prepareBroker()) ?? (await fillTopic()),
  variants: [
    { name: JAVA, warmUpRounds: 1, measure: javaMeasure() },
    ...onBothBuilds((build) => ({
      name: 'table',
      baseline: JAVA,
      warmUpRounds: 1,
      measure: () => withTable(build, startTiming),
    })),
    { name: MAP, warmUpRounds: 0, measure: measureMapHeap },
    { name: 'table heap', baseline: MAP, warmUpRounds: 0, measure: () => withTable('this build', startCountingHeap) },
  ],
};

async function fillTopic(): Promise<undefined> {
  const client = new WireClient({ serviceUrl: requiredVariable('PULSEWORK_BENCH_URL') });
  const name = (process.env['PULSEWORK_BENCH_TABLE'] = newTopic());
  // A subscription that acknowledges nothing keeps the messages.
  await (await client.subscribe({ topics: [name], subscription: 'keeper', prefetch: 1 })).close();
  const publisher = await client.publisher(name);
  const publish = (n: number): Promise<unknown> =>
    publisher.publish({ key: keyOf(n), payload: Buffer.from(jsonOf(n)), properties: {} }, publisher.nextSequenceId());
  for (let first = 0; first < KEYS; first += PUBLISHES_IN_FLIGHT) {
    await Promise.all(Array.from({ length: PUBLISHES_IN_FLIGHT }, (_, offset) => publish(first + offset)));
  }
  await client.close();
  return undefined;
}

function javaMeasure(): () => Promise<Measurement> {
  let program: JavaProgram | undefined;
  return () => {
    program ??= JavaProgram.start(
      'TableBenchmark',
      ['PULSEWORK_BENCH_URL', 'PULSEWORK_BENCH_TABLE'].map(requiredVariable),
    );
    return program.measure(KEYS);
  };
}

/** Measures at the moment when handlers would start. */
async function withTable(build: Build, startMeasuring: () => () => Measurement): Promise<Measurement> {
  const { Runtime, table, topic } = await loadEntryPoint('index', build);
  const { wire } = await loadEntryPoint('wire', build);
  const measure = startMeasuring();
  const prices = table(topic(requiredVariable('PULSEWORK_BENCH_TABLE'), { payload: Price }));
  const transport = wire({ serviceUrl: requiredVariable('PULSEWORK_BENCH_URL') });
  const runtime = await Runtime.start({ transport, logger, handlers: [], tables: [prices] });
  const measurement = measure();
  if (prices.size !== KEYS) throw new Error(`the table has ${prices.size} keys`);
  await runtime.close();
  return measurement;
}

async function measureMapHeap(): Promise<Measurement> {
  const measure = startCountingHeap();
  const prices = new Map<string, unknown>();
  // A decoded key is a flat string, which is smaller than a concatenated one.
  for (let n = 0; n < KEYS; n++) prices.set(Buffer.from(keyOf(n)).toString(), JSON.parse(jsonOf(n)));
  const measurement = measure();
  if (prices.size !== KEYS) throw new Error(`the map has ${prices.size} keys`);
  return measurement;
}

function startTiming(): () => Measurement {
  const stopwatch = new Stopwatch();
  return () => stopwatch.perMessage(KEYS);
}

function startCountingHeap(): () => Measurement {
  const bytes = heapBytes();
  return () => ({ 'bytes/key': (heapBytes() - bytes) / KEYS });
}

function heapBytes(): number {
  if (globalThis.gc === undefined) throw new Error('run the benchmark with --expose-gc');
  globalThis.gc();
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  return heapUsed + arrayBuffers;
}
