// The cost of sending one entry per message: runtime publishers with and without batching.
import { loadEntryPoint, onBothBuilds, type Build } from '../harness/builds.js';
import type { Benchmark, Measurement } from '../harness/variant.js';
import { prepareBroker } from '../wire/wire-broker.js';
import { newTopic } from '../wire/wire-load.js';
import { workerBenchmarkName } from './jobs.js';
import { Order, QUIET, serviceUrlOf } from './setup.js';

const MESSAGES = 10_000;
const BURST = 1_000;
const ORDER = { id: 'o-0000001', cents: 10, note: 'x'.repeat(151) };

interface PublishJob {
  readonly batching: boolean;
  readonly isKeyed: boolean;
}

export const publishBenchmarks: readonly Benchmark[] = [false, true].map((isKeyed) => ({
  name: workerBenchmarkName('publisher', isKeyed),
  processes: 3,
  rounds: 7,
  prepare: prepareBroker,
  variants: [
    ...onBothBuilds((build) => ({
      name: 'batching',
      warmUpRounds: 2,
      measure: () => measure({ batching: true, isKeyed }, build),
    })),
    ...onBothBuilds((build) => ({
      name: 'one entry per message',
      warmUpRounds: 2,
      baseline: 'batching',
      measure: () => measure({ batching: false, isKeyed }, build),
    })),
  ],
}));

async function measure({ batching, isKeyed }: PublishJob, build: Build): Promise<Measurement> {
  const { Runtime, topic } = await loadEntryPoint('index', build);
  const { wire } = await loadEntryPoint('wire', build);
  const runtime = await Runtime.start({
    transport: wire({ serviceUrl: serviceUrlOf(0) }),
    handlers: [],
    logger: QUIET,
  });
  const publisher = runtime.publisher(topic(newTopic(), { payload: Order, producer: { batching } }));
  const publish = (n: number): Promise<unknown> =>
    isKeyed ? publisher.publish(ORDER, { key: `key-${n}` }) : publisher.publish(ORDER);
  // The first publish opens the producer.
  await publisher.publish(ORDER);
  const startedMs = performance.now();
  for (let sent = 0; sent < MESSAGES; sent += BURST) {
    await Promise.all(Array.from({ length: BURST }, (_, n) => publish(sent + n)));
  }
  const elapsedMs = performance.now() - startedMs;
  await runtime.drain();
  return { 'ns/message': (elapsedMs * 1e6) / MESSAGES };
}
