// Which broker and which Java class path the benchmarks of the wire use. Found out once by the parent and handed to the
// processes of the variants through the environment: these run compiled code in another folder.
import { fileURLToPath } from 'node:url';
import type * as Artifacts from '../../test/support/servers/real-pulsar/artifacts.js';
import type * as RealPulsar from '../../test/support/servers/real-pulsar/real-pulsar.js';

const SUPPORT = '../../test/support/servers/real-pulsar';
/** The broker of the tests has 192: gigabytes of messages in a few minutes end it. */
const BROKER_MEMORY_MB = 1_024;

let javaPrepared: Promise<string | undefined> | undefined;

/** Uses the broker at `PULSAR_URL`, or starts one that ends with this process. Returns the reason if that is impossible. */
export async function prepareBroker(): Promise<string | undefined> {
  const missing = await (javaPrepared ??= prepareJava());
  if (missing === undefined) process.env['PULSEWORK_BENCH_URL'] ??= process.env['PULSAR_URL'] ?? (await ownBroker());
  return missing;
}

/**
 * Like `prepareBroker`, for a broker with transactions and batch index acknowledgement. Set
 * `PULSEWORK_BENCH_TRANSACTIONS_URL` to use an existing one.
 */
export async function prepareTransactionalBroker(): Promise<string | undefined> {
  const missing = await (javaPrepared ??= prepareJava());
  if (missing === undefined) process.env['PULSEWORK_BENCH_TRANSACTIONS_URL'] ??= await ownBroker(true);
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
  const settings = transactions ? { acknowledgmentAtBatchIndexLevelEnabled: true } : {};
  return (await startPulsar({ memoryMb: BROKER_MEMORY_MB, proxies: 0, transactions, settings })).serviceUrl;
}

export function requiredVariable(name: string): string {
  const value = process.env[name];
  if (value === undefined) throw new Error(`${name} is not set: the parent sets it before it starts variants`);
  return value;
}
