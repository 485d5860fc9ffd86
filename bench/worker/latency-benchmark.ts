// Latency at 100 messages per second: from publishing to the start of the handler, or, with `transactional`, to the
// arrival of the handler's committed output. Both builds get their messages from the same publisher.
import { setTimeout as sleep } from 'node:timers/promises';
import type { HandlerOptions } from '../../src/index.js';
import { WireClient } from '../../src/wire.js';
import { loadEntryPoint, otherBuildProblem, type Build } from '../harness/builds.js';
import { quantile } from '../harness/statistics.js';
import type { Benchmark, Measurement, Variant } from '../harness/variant.js';
import { newTopic } from '../wire/wire-load.js';
import { workerBenchmarkName } from './jobs.js';
import { QUIET, prepareLink, serviceUrlOf } from './setup.js';

type Transactional = HandlerOptions['transactional'];

const MESSAGES = 100;
const INTERVAL_MS = 10;

export const latencyBenchmarks: readonly Benchmark[] = [
  {
    name: 'worker/latency/plain',
    processes: 1,
    rounds: 5,
    prepare: () => prepareLink(0),
    variants: [variant('other build', 'other build', false), variant('this build', 'this build', false)],
  },
  ...[false, true].map((isKeyed) => ({
    name: workerBenchmarkName('latency/transactional', isKeyed),
    processes: 1,
    rounds: 5,
    prepare: () => prepareLink(0, { transactions: true }),
    variants: [
      variant('other build', 'other build', true, isKeyed),
      variant('this build', 'this build', true, isKeyed),
      { ...variant('this build, group: false', 'this build', { group: false }, isKeyed), baseline: 'this build' },
    ],
  })),
];

function variant(name: string, build: Build, transactional: Transactional, isKeyed = false): Variant {
  const comparison = build === 'other build' ? { unavailable: otherBuildProblem } : { baseline: 'other build' };
  return { name, ...comparison, warmUpRounds: 1, measure: () => measure(build, transactional, isKeyed) };
}

async function measure(build: Build, transactional: Transactional, isKeyed: boolean): Promise<Measurement> {
  const { Runtime, defineHandler, success, topic } = await loadEntryPoint('index', build);
  const { wire } = await loadEntryPoint('wire', build);
  const serviceUrl = serviceUrlOf(0, { transactions: transactional !== false });
  const input = topic<number>(newTopic());
  const output = topic<number>(newTopic());
  const latenciesUs: number[] = [];
  const timer = defineHandler({
    name: 'timer',
    source: transactional === false ? input : output,
    subscription: 'timer',
    handle: ({ payload: sentMs }) => {
      latenciesUs.push((performance.now() - sentMs) * 1_000);
      return success();
    },
  });
  const forwarder = defineHandler({
    name: 'forwarder',
    source: input,
    subscription: 'forwarder',
    publishes: [output],
    transactional,
    handle: ({ payload }) => success(output.message(payload, { key: isKeyed ? String(payload) : undefined })),
  });
  const handlers = transactional === false ? [timer] : [timer, forwarder];
  const runtime = await Runtime.start({ transport: wire({ serviceUrl }), handlers, logger: QUIET });
  const client = new WireClient({ serviceUrl });
  const publisher = await client.publisher(input.name, { batching: false });
  const publish = (): Promise<unknown> =>
    publisher.publish({ payload: Buffer.from(String(performance.now())), properties: {} });
  const received = async (count: number): Promise<void> => {
    while (latenciesUs.length < count) await sleep(INTERVAL_MS);
  };
  // The first message waits for the output's producer and the broker's transaction state.
  await publish();
  await received(1);
  latenciesUs.length = 0;
  await Promise.all(Array.from({ length: MESSAGES }, (_, n) => sleep(n * INTERVAL_MS).then(publish)));
  await received(MESSAGES);
  await Promise.all([runtime.drain(), client.close()]);
  return { 'p50 µs': quantile(latenciesUs, 0.5), 'p95 µs': quantile(latenciesUs, 0.95) };
}
