// One handler with default options drains a four-partition topic and a four-segment topic on the same Pulsar 5 broker.
// Set PULSAR5_URL and PULSAR5_ADMIN_URL to use a running cluster.
import { randomUUID } from 'node:crypto';
import { jsonCodec } from '../../src/index.js';
import { WireClient } from '../../src/wire.js';
import type * as Cluster from '../../test/support/servers/real-pulsar/cluster/pulsar-cluster.js';
import type * as Artifacts from '../../test/support/servers/real-pulsar/artifacts.js';
import { loadEntryPoint, onBothBuilds, type Build } from '../harness/builds.js';
import type { Benchmark, Measurement } from '../harness/variant.js';
import { requiredVariable } from '../wire/wire-broker.js';
import { Round } from './round.js';
import { Order, QUIET } from './setup.js';

const SUPPORT = '../../test/support/servers/real-pulsar/cluster';
const MESSAGES = 40_000;
const BURST = 2_000;
const KEYS = 1_000;

export const segmentsBenchmark: Benchmark = {
  name: 'worker/segments',
  processes: 2,
  rounds: 5,
  prepare,
  variants: [
    { name: 'four partitions', warmUpRounds: 2, measure: () => measure(classicTopic(), 'this build') },
    ...onBothBuilds((build) => ({
      name: 'four segments',
      warmUpRounds: 2,
      baseline: 'four partitions',
      measure: () => measure(scalableTopic(), build),
    })),
  ],
};

const pathOf = (kind: string): string => `public/default/${kind}-${requiredVariable('PULSEWORK_BENCH_SEGMENTS_RUN')}`;
const classicTopic = (): string => `persistent://${pathOf('partitions')}`;
const scalableTopic = (): string => `topic://${pathOf('segments')}`;
const connection = () => ({
  serviceUrl: requiredVariable('PULSAR5_URL'),
  adminUrl: requiredVariable('PULSAR5_ADMIN_URL'),
});

async function prepare(): Promise<string | undefined> {
  const missing = process.env['PULSAR5_URL'] === undefined ? await startCluster() : undefined;
  if (missing !== undefined) return missing;
  process.env['PULSEWORK_BENCH_SEGMENTS_RUN'] = randomUUID();
  const client = new WireClient(connection());
  const write = (method: 'PUT' | 'POST', path: string, json: string): Promise<unknown> =>
    client.inspector.adminRequest(path, undefined, { method, json });
  await write('PUT', `persistent/${pathOf('partitions')}/partitions`, '4');
  await write('PUT', `scalable/${pathOf('segments')}?numInitialSegments=4`, '{}');
  await write('POST', `scalable/${pathOf('segments')}/autoScalePolicy`, '{"enabled":false}');
  for (const name of [classicTopic(), scalableTopic()]) await publishBacklog(client, name);
  await client.close();
  return undefined;
}

async function startCluster(): Promise<string | undefined> {
  // The compiled code of the variants has no such files.
  const { missingTools } = (await import(`${SUPPORT}/../artifacts.js`)) as typeof Artifacts;
  const { PulsarCluster } = (await import(`${SUPPORT}/pulsar-cluster.js`)) as typeof Cluster;
  const missing = await missingTools();
  if (missing !== undefined) return missing;
  const { serviceUrl, brokers } = await PulsarCluster.start('5.0.2', 1);
  process.env['PULSAR5_URL'] = serviceUrl;
  process.env['PULSAR5_ADMIN_URL'] = `http://${brokers[0]?.id}`;
  return undefined;
}

/** Publishes unbatched orders, and retains them for later subscriptions. */
async function publishBacklog(client: WireClient, name: string): Promise<void> {
  await (await client.subscribe({ topics: [name], subscription: 'keeper', prefetch: 1 })).close();
  const publisher = await client.publisher(name, { batching: false });
  const publish = (n: number): Promise<unknown> => {
    const payload = jsonCodec.encode({ id: `o-${n}`, cents: 10 + (n % 90), note: 'x'.repeat(151) });
    return publisher.publish({ payload, key: `key-${n % KEYS}`, properties: {} });
  };
  for (let first = 0; first < MESSAGES; first += BURST) {
    await Promise.all(Array.from({ length: BURST }, (_, n) => publish(first + n)));
  }
}

async function measure(name: string, build: Build): Promise<Measurement> {
  const { Runtime, defineHandler, success, topic } = await loadEntryPoint('index', build);
  const { wire } = await loadEntryPoint('wire', build);
  const round = new Round(MESSAGES);
  const handler = defineHandler({
    name: 'worker',
    source: topic(name, { payload: Order }),
    subscription: `round-${randomUUID()}`,
    initialPosition: 'earliest',
    handle: () => {
      round.count();
      return success();
    },
  });
  const runtime = await Runtime.start({ transport: wire(connection()), handlers: [handler], logger: QUIET });
  const measurement = await round.result;
  await runtime.drain();
  return measurement;
}
