// Which broker and which Java class path the benchmarks of the wire use. Found out once by the parent and handed to the
// processes of the variants through the environment: these run compiled code in another folder.
import { fileURLToPath } from 'node:url';
import type * as Artifacts from '../../test/support/servers/real-pulsar/artifacts.js';
import type * as Cluster from '../../test/support/servers/real-pulsar/cluster/pulsar-cluster.js';
import type * as Versions from '../../test/support/servers/real-pulsar/cluster/versions.js';
import type * as RealPulsar from '../../test/support/servers/real-pulsar/real-pulsar.js';

const SUPPORT = '../../test/support/servers/real-pulsar';
/** The broker of the tests has 192: gigabytes of messages in a few minutes end it. */
const BROKER_MEMORY_MB = 1_024;
const BATCH_INDEX_ACKS = { acknowledgmentAtBatchIndexLevelEnabled: true };

let javaPrepared: Promise<string | undefined> | undefined;

/** Uses the broker at `PULSAR_URL`, or starts one that ends with this process. Returns the reason if that is impossible. */
export async function prepareBroker(): Promise<string | undefined> {
  const missing = await (javaPrepared ??= prepareJava());
  if (missing === undefined) process.env['PULSEWORK_BENCH_URL'] ??= process.env['PULSAR_URL'] ?? (await ownBroker());
  return missing;
}

/**
 * Like `prepareBroker`, for a broker with transactions and batch index acknowledgement. Set
 * `PULSEWORK_BENCH_TRANSACTIONS_URL` to use an existing one, or `PULSEWORK_BENCH_TRANSACTIONS_PULSAR` to choose its version.
 */
export async function prepareTransactionalBroker(): Promise<string | undefined> {
  const missing = await (javaPrepared ??= prepareJava());
  if (missing === undefined) process.env['PULSEWORK_BENCH_TRANSACTIONS_URL'] ??= await ownTransactionalBroker();
  return missing;
}

async function prepareJava(): Promise<string | undefined> {
  // Loaded here: the compiled code has no such files, and its processes do not prepare.
  const { missingTools, clientPrograms } = (await import(`${SUPPORT}/artifacts.js`)) as typeof Artifacts;
  const missing = await missingTools();
  if (missing !== undefined) return missing;
  process.env['PULSEWORK_BENCH_CLASS_PATH'] = await clientPrograms();
  process.env['PULSEWORK_BENCH_JAVA_LOG'] = fileURLToPath(new URL(`${SUPPORT}/log4j2-peer.xml`, import.meta.url));
  return undefined;
}

async function ownBroker(transactions = false): Promise<string> {
  const { startPulsar } = (await import(`${SUPPORT}/real-pulsar.js`)) as typeof RealPulsar;
  console.error(transactions ? 'starting a broker with transactions' : 'starting a broker');
  const settings = transactions ? BATCH_INDEX_ACKS : {};
  return (await startPulsar({ memoryMb: BROKER_MEMORY_MB, proxies: 0, transactions, settings })).serviceUrl;
}

/** Only the cluster runs other versions. It ends with this process too. */
async function ownTransactionalBroker(): Promise<string> {
  const chosen = process.env['PULSEWORK_BENCH_TRANSACTIONS_PULSAR'];
  if (chosen === undefined) return ownBroker(true);
  const { PULSAR_VERSIONS } = (await import(`${SUPPORT}/cluster/versions.js`)) as typeof Versions;
  const { PulsarCluster } = (await import(`${SUPPORT}/cluster/pulsar-cluster.js`)) as typeof Cluster;
  const version = PULSAR_VERSIONS.find((each) => each === chosen);
  if (version === undefined) {
    throw new RangeError(`PULSEWORK_BENCH_TRANSACTIONS_PULSAR must be one of ${PULSAR_VERSIONS.join(', ')}`);
  }
  console.error(`starting Pulsar ${version} with transactions`);
  return (await PulsarCluster.start(version, 1, BATCH_INDEX_ACKS)).serviceUrl;
}

export function requiredVariable(name: string): string {
  const value = process.env[name];
  if (value === undefined) throw new Error(`${name} is not set: the parent sets it before it starts variants`);
  return value;
}
