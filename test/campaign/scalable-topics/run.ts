// One run: Java writes numbered messages for many keys and reads the workers' copies, while segments split and merge.
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { bundledProgram } from '../../support/process/bundled-program.js';
import { scattered } from '../../support/seeded.js';
import type { ClusterBroker } from '../../support/servers/real-pulsar/cluster/cluster-node.js';
import { ScalableTopic } from '../../support/servers/real-pulsar/cluster/scalable-topic.js';
import { PeerError, type Peer } from '../../support/servers/real-pulsar/peer.js';
import type { PulsarAdmin } from '../../support/servers/real-pulsar/pulsar-admin.js';
import { eventually, log, retry } from '../cluster/waiting.js';
import { OutputAudit, type Verdict } from './output-audit.js';
import { WorkerPool, type WorkerSettings } from './worker-pool.js';

const KEYS = Array.from({ length: 16 }, (_, index) => `key-${index}`);
const SEND_INTERVAL_MS = 500;
/** A busy machine commits only a few scalable transactions per second. */
const TRANSACTIONAL_SEND_INTERVAL_MS = 4_000;
const CHANGE_INTERVAL_MS = 1_000;
/** The next change also waits for this many stored messages. A responsive broker stores about 32 in each interval. */
const MIN_MESSAGES_PER_CHANGE = 26;
const MAX_SEGMENTS = 5;
/** Keeps the backlog of a long stop small. */
const STOPPED_SEND_INTERVAL_MS = 5_000;
/** A consumer group lasts 60 s without members, and ZooKeeper removes its two nodes in 60 s each. */
const GROUP_EXPIRY_MS = 180_000;
/** The broker looks for sealed segments to delete every 60 s. */
const SEGMENT_DELETION_MS = 70_000;

export interface RunOptions {
  readonly cluster: { readonly serviceUrl: string; readonly adminUrl: string; readonly admin: PulsarAdmin };
  readonly java: Peer;
  readonly seed: number;
  /** Splits and merges of the input topic. Each third one also changes the output topic and kills a worker. */
  readonly changes: number;
  /** Each is killed once, and restarted. */
  readonly brokersToKill: readonly ClusterBroker[];
  /** Whether the workers use grouped transactions, which must not duplicate an output. */
  readonly isTransactional: boolean;
  /** Whether all workers stop halfway for long enough to lose the backlog of an unregistered subscription. */
  readonly hasLongStop: boolean;
  readonly folder: string;
}

export interface RunResult extends Verdict {
  readonly sent: number;
}

interface Progress {
  /** Stored messages of all keys. */
  sent: number;
  sendIntervalMs: number;
}

export async function runSplitsAndMerges(options: RunOptions): Promise<RunResult> {
  const { cluster, java, isTransactional, folder } = options;
  const create = (name: string): Promise<ScalableTopic> =>
    new ScalableTopic(() => cluster.admin, `public/default/${name}-${randomUUID()}`).create();
  const input = await create('input');
  const output = await create('output');
  const program = await bundledProgram(fileURLToPath(new URL('worker.ts', import.meta.url)));
  const workers = new WorkerPool(program, folder);
  const settings = { serviceUrl: cluster.serviceUrl, input: input.name, output: output.name, isTransactional };
  const stop = new AbortController();
  try {
    // The first workers have no admin URL, so the later ones find a consumer group in the way of their registration.
    workers.start(settings);
    const audit = await OutputAudit.start({ java, input, output, folder, isOrdered: !isTransactional });
    const progress = { sent: 0, sendIntervalMs: isTransactional ? TRANSACTIONAL_SEND_INTERVAL_MS : SEND_INTERVAL_MS };
    const sending = Promise.all(KEYS.map((key) => sendUntil(stop.signal, java, { topic: input.name, key }, progress)));
    sending.catch(() => undefined);
    if (!(await eventually(async () => (await audit.pollStream()) > 0))) {
      throw new Error(`no worker started; see ${folder}`);
    }
    await changeSegments(
      options,
      { input, output, workers, settings: { ...settings, adminUrl: cluster.adminUrl } },
      progress,
    );
    stop.abort();
    await sending;
    const { sent } = progress;
    const verdict = await audit.verdict(sent);
    const repeated =
      isTransactional && verdict.duplicates > 0 ? [`${verdict.duplicates} outputs were committed twice`] : [];
    return { sent, ...verdict, violations: [...verdict.violations, ...repeated] };
  } finally {
    stop.abort();
    await workers.stop();
  }
}

/** Sends a key's next message only after a receipt, so that the input is in order. */
async function sendUntil(
  signal: AbortSignal,
  java: Peer,
  { topic, key }: { topic: string; key: string },
  progress: Progress,
): Promise<void> {
  let n = 0;
  let isStored = true;
  while (!isStored || !signal.aborted) {
    try {
      await java.request('send', { topic, key, value: JSON.stringify({ key, n }) });
      isStored = true;
      n += 1;
      progress.sent += 1;
    } catch (error) {
      if (!(error instanceof PeerError)) throw error;
      isStored = false;
    }
    await sleep(progress.sendIntervalMs);
  }
}

interface RunParts {
  readonly input: ScalableTopic;
  readonly output: ScalableTopic;
  readonly workers: WorkerPool;
  /** For the workers after a stop. */
  readonly settings: WorkerSettings;
}

async function changeSegments(
  { seed, changes, brokersToKill, hasLongStop, folder }: RunOptions,
  { input, output, workers, settings }: RunParts,
  progress: Progress,
): Promise<void> {
  const random = scattered(seed);
  const killEvery = Math.ceil(changes / (brokersToKill.length + 1));
  const splitOrMerge = async (topic: ScalableTopic): Promise<void> => {
    const { length } = await topic.activeSegments();
    const splits = length === 1 || (length < MAX_SEGMENTS && random() < 0.5);
    await (splits ? topic.split(Math.floor(random() * length)) : topic.merge(Math.floor(random() * (length - 1))));
    log(folder, `${splits ? 'split' : 'merged'} ${topic.name}`);
  };
  const changeWhileStopped = async (beforeMs: number, afterMs: number): Promise<void> => {
    // The admin URL may name a broker that was down until a moment ago.
    if (beforeMs > 0 && !(await eventually(() => input.keepsBacklogOf('copy').catch(() => false)))) {
      throw new Error(`the workers did not register their subscription; see ${folder}`);
    }
    log(folder, 'stopping all workers');
    await workers.stop();
    const { sendIntervalMs } = progress;
    if (beforeMs > 0) progress.sendIntervalMs = STOPPED_SEND_INTERVAL_MS;
    await sleep(beforeMs);
    await retry(folder, () => splitOrMerge(input));
    await sleep(afterMs);
    progress.sendIntervalMs = sendIntervalMs;
    workers.start(settings);
  };
  for (let change = 1; change <= changes; change++) {
    const sentBefore = progress.sent;
    if (hasLongStop && change === Math.ceil(changes / 2)) {
      await changeWhileStopped(GROUP_EXPIRY_MS, SEGMENT_DELETION_MS);
    } else if (change === 2) await changeWhileStopped(0, 0);
    else await retry(folder, () => splitOrMerge(input));
    if (change % 3 === 0) {
      workers.kill(random());
      await retry(folder, () => splitOrMerge(output));
    }
    const broker = change % killEvery === 0 ? brokersToKill[change / killEvery - 1] : undefined;
    if (broker !== undefined) {
      log(folder, `killing the broker ${broker.id}`);
      await broker.kill();
      await sleep(30_000); // Its ZooKeeper session must expire first.
      await retry(folder, () => broker.start());
    }
    await sleep(CHANGE_INTERVAL_MS);
    await eventually(() => progress.sent >= sentBefore + MIN_MESSAGES_PER_CHANGE);
  }
}
