// The time from publishing to the start of the handler at 100 messages per second. PULSEWORK_BENCH_OTHER_BUILD names the
// folder of another built copy of the package to compare with. Both builds get their messages from the same publisher.
import { createRequire } from 'node:module';
import { resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import * as core from '../../src/index.js';
import { WireClient, wire } from '../../src/wire.js';
import { quantile } from '../harness/statistics.js';
import type { Benchmark, Measurement } from '../harness/variant.js';
import { prepareBroker, requiredVariable } from '../wire/wire-broker.js';
import { newTopic } from '../wire/wire-load.js';
import { QUIET, serviceUrlOf } from './setup.js';

type Build = typeof core & { readonly wire: typeof wire };

const OTHER_BUILD = 'PULSEWORK_BENCH_OTHER_BUILD';
const MESSAGES = 150;
const INTERVAL_MS = 10;

export const latencyBenchmark: Benchmark = {
  name: 'worker/latency',
  processes: 1,
  rounds: 7,
  prepare: prepareBroker,
  variants: [
    {
      name: 'other build',
      warmUpRounds: 1,
      unavailable: () => (process.env[OTHER_BUILD] === undefined ? `${OTHER_BUILD} is not set` : undefined),
      measure: async () => measure(await otherBuild()),
    },
    { name: 'this build', baseline: 'other build', warmUpRounds: 1, measure: () => measure({ ...core, wire }) },
  ],
};

async function otherBuild(): Promise<Build> {
  const require = createRequire(resolve(requiredVariable(OTHER_BUILD), 'package.json'));
  const load = (entry: string): Promise<object> => import(pathToFileURL(require.resolve(entry)).href);
  return { ...(await load('pulsework')), ...(await load('pulsework/wire')) } as Build;
}

async function measure(build: Build): Promise<Measurement> {
  const serviceUrl = serviceUrlOf(0);
  const name = newTopic();
  const latenciesUs: number[] = [];
  const handler = build.defineHandler({
    name: 'worker',
    source: build.topic<number>(name),
    subscription: 'worker',
    handle: ({ payload: sentMs }) => {
      latenciesUs.push((performance.now() - sentMs) * 1_000);
      return build.success();
    },
  });
  const transport = build.wire({ serviceUrl });
  const runtime = await build.Runtime.start({ transport, handlers: [handler], logger: QUIET });
  const client = new WireClient({ serviceUrl });
  const publisher = await client.publisher(name, { batching: false });
  const publish = (): Promise<unknown> =>
    publisher.publish({ payload: Buffer.from(String(performance.now())), properties: {} });
  await Promise.all(Array.from({ length: MESSAGES }, (_, n) => sleep(n * INTERVAL_MS).then(publish)));
  while (latenciesUs.length < MESSAGES) await sleep(INTERVAL_MS);
  await Promise.all([runtime.drain(), client.close()]);
  return { 'p50 µs': quantile(latenciesUs, 0.5), 'p95 µs': quantile(latenciesUs, 0.95) };
}
