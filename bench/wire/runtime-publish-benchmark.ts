// The cost of one entry per message: `runtime.publisher()` on a real broker, with and without batching.
import { Runtime, consoleLogger, topic } from '../../src/index.js';
import { wire } from '../../src/wire.js';
import { Stopwatch } from '../harness/stopwatch.js';
import type { Benchmark, Measurement } from '../harness/variant.js';
import { prepareBroker, requiredVariable } from './wire-broker.js';
import { newTopic } from './wire-load.js';

const MESSAGES = 20_000;
const BURST = 1_000;
const PAYLOAD = 'x'.repeat(100);

export const runtimePublishBenchmark: Benchmark = {
  name: 'runtime-publish',
  processes: 1,
  rounds: 7,
  prepare: prepareBroker,
  variants: [
    { name: 'batching', warmUpRounds: 3, measure: () => measure(true) },
    { name: 'default', warmUpRounds: 3, baseline: 'batching', measure: () => measure(false) },
  ],
};

async function measure(batching: boolean): Promise<Measurement> {
  const transport = wire({ serviceUrl: requiredVariable('PULSEWORK_BENCH_URL') });
  const runtime = await Runtime.start({ transport, handlers: [], logger: consoleLogger({ level: 'error' }) });
  const publisher = runtime.publisher(topic(newTopic(), { producer: { batching } }));
  await publisher.publish(PAYLOAD);
  const stopwatch = new Stopwatch();
  for (let sent = 0; sent < MESSAGES; sent += BURST)
    await Promise.all(Array.from({ length: BURST }, () => publisher.publish(PAYLOAD)));
  const measurement = stopwatch.perMessage(MESSAGES);
  await runtime.drain();
  return measurement;
}
