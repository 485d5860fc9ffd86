// A worker's peak memory while it drains a small and a large backlog, each in a new process.
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { Runtime, defineHandler, success, topic } from '../../src/index.js';
import { wire } from '../../src/wire.js';
import type { Benchmark, Measurement } from '../harness/variant.js';
import { prepareBroker } from '../wire/wire-broker.js';
import { Order, QUIET, prepareBacklog, serviceUrlOf, topicOf, type Backlog } from './setup.js';

const SMALL: Backlog = { messages: 100_000, batched: true, keyed: false };
const LARGE: Backlog = { ...SMALL, messages: 1_000_000 };
const SAMPLES = 10;

export const memoryBenchmark: Benchmark = {
  name: 'worker/memory',
  processes: 1,
  rounds: 1,
  prepare: async () => {
    const missing = await prepareBroker();
    if (missing === undefined) await Promise.all([SMALL, LARGE].map(prepareBacklog));
    return missing;
  },
  variants: [
    { name: 'backlog of 100,000', warmUpRounds: 0, measure: () => measure(SMALL) },
    { name: 'backlog of 1,000,000', baseline: 'backlog of 100,000', warmUpRounds: 0, measure: () => measure(LARGE) },
  ],
};

async function measure(backlog: Backlog): Promise<Measurement> {
  const samples: NodeJS.MemoryUsage[] = [];
  let seen = 0;
  const handler = defineHandler({
    name: 'worker',
    source: topic(topicOf(backlog), { payload: Order }),
    subscription: randomUUID(),
    handle: () => {
      seen += 1;
      if (seen % (backlog.messages / SAMPLES) === 0) samples.push(usageAfterCollection());
      return success();
    },
  });
  const transport = wire({ serviceUrl: serviceUrlOf(0) });
  const runtime = await Runtime.start({ transport, handlers: [handler], logger: QUIET });
  while (samples.length < SAMPLES) await sleep(100);
  await runtime.drain();
  return {
    'live KiB': Math.max(...samples.map(({ heapUsed, arrayBuffers }) => heapUsed + arrayBuffers)) / 1_024,
    'resident KiB': Math.max(...samples.map(({ rss }) => rss)) / 1_024,
  };
}

function usageAfterCollection(): NodeJS.MemoryUsage {
  if (gc === undefined) throw new Error('start Node with --expose-gc');
  gc();
  // Buffers are freed in the background. The second collection waits for that.
  gc();
  return process.memoryUsage();
}
