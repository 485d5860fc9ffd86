// The cost of sending one entry per message: runtime publishers with and without batching.
import { Runtime, topic } from '../../src/index.js';
import { wire } from '../../src/wire.js';
import type { Benchmark, Measurement } from '../harness/variant.js';
import { prepareBroker } from '../wire/wire-broker.js';
import { newTopic } from '../wire/wire-load.js';
import { Order, QUIET, serviceUrlOf } from './setup.js';

const MESSAGES = 10_000;
const BURST = 1_000;
const ORDER = { id: 'o-0000001', cents: 10, note: 'x'.repeat(151) };

export const publishBenchmark: Benchmark = {
  name: 'worker/publisher',
  processes: 1,
  rounds: 5,
  prepare: prepareBroker,
  variants: [
    { name: 'batching', warmUpRounds: 2, measure: () => measure(true) },
    { name: 'one entry per message', warmUpRounds: 2, baseline: 'batching', measure: () => measure(false) },
  ],
};

async function measure(batching: boolean): Promise<Measurement> {
  const runtime = await Runtime.start({
    transport: wire({ serviceUrl: serviceUrlOf(0) }),
    handlers: [],
    logger: QUIET,
  });
  const publisher = runtime.publisher(topic(newTopic(), { payload: Order, producer: { batching } }));
  // The first publish opens the producer.
  await publisher.publish(ORDER);
  const startedMs = performance.now();
  for (let sent = 0; sent < MESSAGES; sent += BURST)
    await Promise.all(Array.from({ length: BURST }, () => publisher.publish(ORDER)));
  const elapsedMs = performance.now() - startedMs;
  await runtime.drain();
  return { 'ns/message': (elapsedMs * 1e6) / MESSAGES };
}
