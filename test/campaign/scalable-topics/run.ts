// One run: Java writes numbered messages for many keys and reads the workers' copies, while segments split and merge.
import { randomUUID } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { bundledProgram } from '../../support/process/bundled-program.js';
import { scattered } from '../../support/seeded.js';
import type { ClusterBroker } from '../../support/servers/real-pulsar/cluster/cluster-node.js';
import { ScalableTopic } from '../../support/servers/real-pulsar/cluster/scalable-topic.js';
import { PeerError, type Peer } from '../../support/servers/real-pulsar/peer.js';
import type { PulsarAdmin } from '../../support/servers/real-pulsar/pulsar-admin.js';
import { eventually, log, retry } from '../cluster/waiting.js';
import { WorkerPool } from './worker-pool.js';

const KEYS = Array.from({ length: 24 }, (_, index) => `key-${index}`);
const SEND_INTERVAL_MS = 250;
const CHANGE_INTERVAL_MS = 1_000;
const MAX_SEGMENTS = 5;

export interface RunOptions {
  readonly cluster: { readonly serviceUrl: string; readonly admin: PulsarAdmin };
  readonly java: Peer;
  readonly seed: number;
  /** Splits and merges of the input topic. Each third one also changes the output topic and kills a worker. */
  readonly changes: number;
  /** Each is killed once, and restarted. */
  readonly brokersToKill: readonly ClusterBroker[];
  readonly folder: string;
}

export interface RunResult {
  readonly sent: number;
  readonly duplicates: number;
  readonly violations: readonly string[];
}

interface Numbered {
  readonly key: string;
  readonly n: number;
}

export async function runSplitsAndMerges(options: RunOptions): Promise<RunResult> {
  const { cluster, java, folder } = options;
  const create = (name: string): Promise<ScalableTopic> =>
    new ScalableTopic(() => cluster.admin, `public/default/${name}-${randomUUID()}`).create();
  const [input, output] = [await create('input'), await create('output')];
  const program = await bundledProgram(fileURLToPath(new URL('worker.ts', import.meta.url)));
  const workers = new WorkerPool([...program, cluster.serviceUrl, input.name, output.name], folder);
  const stop = new AbortController();
  const received: Numbered[] = [];
  const poll = async (): Promise<number> => {
    for (const value of (await java.request('poll')) as readonly string[]) received.push(JSON.parse(value) as Numbered);
    return new Set(received.map(({ key, n }) => `${key} ${n}`)).size;
  };
  try {
    await java.request('watch', { topic: output.name });
    const sending = Promise.all(KEYS.map((key) => sendUntil(stop.signal, java, input.name, key)));
    sending.catch(() => undefined);
    if (!(await eventually(async () => (await poll()) > 0))) throw new Error(`no worker started; see ${folder}`);
    await changeSegments(options, { input, output, workers });
    stop.abort();
    const sent = (await sending).reduce((sum, count) => sum + count, 0);
    await eventually(async () => {
      const arrived = await poll();
      // The backlogs tell a stalled worker from Java's consumer, which can wait minutes for its next segment.
      const backlogs = await Promise.allSettled([input.backlog('copy'), output.backlog('audit')]);
      const [inputs, outputs] = backlogs.map((backlog) => (backlog.status === 'fulfilled' ? backlog.value : 'unknown'));
      log(folder, `${arrived} of ${sent} results arrived; input backlog ${inputs}, output backlog ${outputs}`);
      return arrived >= sent;
    });
    const distinct = await poll();
    writeFileSync(join(folder, 'received.json'), JSON.stringify(received));
    const lost = distinct === sent ? [] : [`${distinct} of ${sent} messages arrived`];
    return { sent, duplicates: received.length - distinct, violations: [...lost, ...orderViolations(received)] };
  } finally {
    stop.abort();
    await workers.stop();
  }
}

/** Sends a key's next message only after a receipt, so that the input is in order. Returns how many were stored. */
async function sendUntil(signal: AbortSignal, java: Peer, topic: string, key: string): Promise<number> {
  let n = 0;
  let isStored = true;
  while (!isStored || !signal.aborted) {
    try {
      await java.request('send', { topic, key, value: JSON.stringify({ key, n }) });
      isStored = true;
      n += 1;
    } catch (error) {
      if (!(error instanceof PeerError)) throw error;
      isStored = false;
    }
    await sleep(SEND_INTERVAL_MS);
  }
  return n;
}

async function changeSegments(
  { seed, changes, brokersToKill, folder }: RunOptions,
  { input, output, workers }: { input: ScalableTopic; output: ScalableTopic; workers: WorkerPool },
): Promise<void> {
  const random = scattered(seed);
  const killEvery = Math.ceil(changes / (brokersToKill.length + 1));
  const splitOrMerge = async (topic: ScalableTopic): Promise<void> => {
    const { length } = await topic.activeSegments();
    const splits = length === 1 || (length < MAX_SEGMENTS && random() < 0.5);
    await (splits ? topic.split(Math.floor(random() * length)) : topic.merge(Math.floor(random() * (length - 1))));
    log(folder, `${splits ? 'split' : 'merged'} ${topic.name}`);
  };
  for (let change = 1; change <= changes; change++) {
    await retry(folder, () => splitOrMerge(input));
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
  }
}

/** A message may be repeated after a crash, but its first copy must follow the first copy of its predecessor. */
function orderViolations(received: readonly Numbered[]): string[] {
  const highest = new Map<string, number>();
  return received.flatMap(({ key, n }) => {
    const last = highest.get(key) ?? -1;
    highest.set(key, Math.max(last, n));
    return n > last + 1 ? [`${key}: message ${n} arrived before message ${last + 1}`] : [];
  });
}
