// How evenly four workers with a 100 ms handler share 400 unbatched jobs.
import { setTimeout as sleep } from 'node:timers/promises';
import { Runtime, defineHandler, success, topic } from '../../src/index.js';
import { wire } from '../../src/wire.js';
import type { Benchmark, Measurement } from '../harness/variant.js';
import { prepareBroker } from '../wire/wire-broker.js';
import { newTopic } from '../wire/wire-load.js';
import { Order, QUIET, publishOrders, serviceUrlOf } from './setup.js';

const WORKERS = 4;
const JOBS = { messages: 400, batched: false, keyed: false };
const HANDLER_MS = 100;

export const shareBenchmark: Benchmark = {
  name: 'worker/share',
  processes: 1,
  rounds: 5,
  prepare: prepareBroker,
  variants: [
    { name: 'workers start first', warmUpRounds: 1, measure: () => measure(false) },
    { name: 'jobs are published first', warmUpRounds: 1, measure: () => measure(true) },
  ],
};

async function measure(publishesFirst: boolean): Promise<Measurement> {
  const name = newTopic();
  const workers = Array.from({ length: WORKERS }, () => ({ jobs: 0 }));
  if (publishesFirst) await publishOrders(name, JOBS);
  const runtimes = await Promise.all(workers.map((worker) => start(name, worker)));
  if (!publishesFirst) await publishOrders(name, JOBS);
  while (workers.reduce((sum, { jobs }) => sum + jobs, 0) < JOBS.messages) await sleep(HANDLER_MS);
  await Promise.all(runtimes.map((runtime) => runtime.drain()));
  const even = JOBS.messages / WORKERS;
  return { 'largest deviation, %': (100 * Math.max(...workers.map(({ jobs }) => Math.abs(jobs - even)))) / even };
}

function start(topicName: string, worker: { jobs: number }): Promise<Runtime> {
  const handler = defineHandler({
    name: 'worker',
    source: topic(topicName, { payload: Order }),
    subscription: 'workers',
    handle: async () => {
      await sleep(HANDLER_MS);
      worker.jobs += 1;
      return success();
    },
  });
  return Runtime.start({ transport: wire({ serviceUrl: serviceUrlOf(0) }), handlers: [handler], logger: QUIET });
}
