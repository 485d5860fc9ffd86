// One run: starts the workers on a fresh cluster, injects the faults one after another, then reads and judges the results.
import { appendFileSync, copyFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { PostgresServer } from '../../support/servers/postgres/postgres-server.js';
import type { PulsarCluster } from '../../support/servers/real-pulsar/cluster/pulsar-cluster.js';
import { Auditor, numberOf } from './auditor.js';
import type { Evidence, FaultRecord } from './evidence.js';
import { inject, type Fault } from './faults.js';
import { judgeMessages } from './judge-messages.js';
import { Operator } from './operator.js';
import { createTopics, partitionsToRead, spreadTopics, unfinishedSubscriptions } from './topics.js';
import { eventually, log, retry } from './waiting.js';
import { Workers } from './workers.js';
import { KEYS, NAMESPACES, partitionsOf } from './workload.js';

/** Enough consecutive inputs to use every key, partition and output. */
const BURST = KEYS;

export interface RunOptions {
  readonly cluster: PulsarCluster;
  /** The result of `buildWorker`. */
  readonly worker: readonly string[];
  readonly faults: readonly Fault[];
  /** An existing folder for the logs and the evidence. */
  readonly folder: string;
}

export interface RunResult {
  readonly evidence: Evidence;
  /** Violations that do not depend on the machine's speed. `judgeHealth` finds the others in the evidence. */
  readonly violations: readonly string[];
}

export async function runFaults(options: RunOptions): Promise<RunResult> {
  const { cluster, worker, folder } = options;
  const postgres = await PostgresServer.start();
  let auditor: Auditor | undefined;
  let workers: Workers | undefined;
  try {
    auditor = await Auditor.start(cluster.serviceUrl, join(folder, 'auditor.log'));
    await createTopics(cluster.admin);
    await retry(folder, () => spreadTopics(cluster));
    // On Pulsar 4.0.7, a partition gets stuck if its first transactional writes are concurrent; see operator.ts.
    for (const partition of NAMESPACES.flatMap((namespace) => partitionsOf(namespace, 'committed'))) {
      await auditor.tryTransaction(partition);
    }
    await auditor.watchOutputs();
    workers = new Workers(worker, cluster.serviceUrl, postgres.url, folder);
    return await new Run(options, auditor, workers).execute();
  } finally {
    await workers?.stop();
    await auditor?.close();
    await postgres.stop();
    cluster.brokers.forEach((broker, at) => copyFileSync(broker.folder.logFile, join(folder, `broker-${at}.log`)));
  }
}

class Run {
  readonly #options: RunOptions;
  readonly #auditor: Auditor;
  readonly #workers: Workers;
  readonly #operator: Operator;

  constructor(options: RunOptions, auditor: Auditor, workers: Workers) {
    this.#options = options;
    this.#auditor = auditor;
    this.#workers = workers;
    this.#operator = new Operator(options.cluster, auditor, options.folder);
  }

  async execute(): Promise<RunResult> {
    const { cluster, folder } = this.#options;
    if (!(await eventually(() => this.#workers.healthySince(0)))) throw new Error('the workers did not become ready');
    const faults = await this.#auditor.sendDuring(this.#injectAll());

    log(folder, 'waiting for the remaining results');
    const { sent, sightings } = this.#auditor;
    const isFinished = await eventually(
      async () =>
        (await this.#auditor.hasResults(0, sent)) && (await unfinishedSubscriptions(cluster.admin)).length === 0,
    );
    // An idle worker may replace its consumer at any time, so a second look could count one consumer too few.
    const unfinished = isFinished ? [] : await unfinishedSubscriptions(cluster.admin);
    const exits = await this.#workers.stop();

    const evidence: Evidence = {
      sent,
      sightings,
      faults,
      repairs: this.#operator.repairs,
      samples: this.#workers.samples,
      stored: await this.#readAll(),
    };
    writeFileSync(join(folder, 'evidence.json'), JSON.stringify(evidence));
    return { evidence, violations: [...judgeMessages(evidence), ...unfinished, ...exits] };
  }

  async #injectAll(): Promise<readonly FaultRecord[]> {
    const { cluster, faults, folder } = this.#options;
    const records: FaultRecord[] = [];
    for (const fault of faults) {
      await this.#spread();
      await this.#auditor.send(BURST);
      await sleep(fault.delayMs);
      log(folder, `${fault.kind}, broker ${fault.broker}, after input ${this.#auditor.sent - 1}`);
      const startedAtMs = Date.now();
      await inject(cluster, fault);
      await retry(folder, () => cluster.startBrokers());
      const endedAtMs = Date.now();
      log(folder, 'both brokers are running');

      const recovered = await this.#recovers();
      records.push({ ...fault, startedAtMs, endedAtMs, recoveredAtMs: recovered ? Date.now() : undefined });
      if (!recovered) break;
    }
    return records;
  }

  async #spread(): Promise<void> {
    const { cluster, folder } = this.#options;
    const repairsBefore = this.#operator.repairs.length;
    log(folder, 'spreading the topics over both brokers');
    await retry(folder, async () => {
      // A broker may shut itself down after a freeze, when it finds that its ZooKeeper session has expired.
      await cluster.startBrokers();
      await spreadTopics(cluster);
    });
    if (!(await this.#recovers())) throw new Error('the workers did not recover after their topics moved');
    // A repair may have moved the topics again.
    if (this.#operator.repairs.length > repairsBefore) await this.#spread();
  }

  /** Waits until a burst of new inputs has all its results and every worker is healthy. */
  async #recovers(): Promise<boolean> {
    const first = this.#auditor.sent;
    const sinceMs = Date.now();
    await this.#auditor.send(BURST);
    return eventually(async () => {
      await this.#operator.unloadStuckPartitions(this.#workers.unloadAdvised);
      await this.#operator.restartStuckBrokers();
      // The window moves on, so that a lost result is reported as a loss and does not end the run.
      const from = Math.max(first, this.#auditor.sent - 2 * BURST);
      return (await this.#auditor.hasResults(from, from + BURST)) && this.#workers.healthySince(sinceMs);
    });
  }

  async #readAll(): Promise<Evidence['stored']> {
    const stored: Record<string, number[]> = {};
    for (const partition of await partitionsToRead(this.#options.cluster.admin)) {
      const messages = await this.#auditor.read(partition);
      const lines = messages.map((message) => `${JSON.stringify({ partition, ...message })}\n`);
      appendFileSync(join(this.#options.folder, 'messages.ndjson'), lines.join(''));
      (stored[partition.replace(/-partition-\d+$/, '')] ??= []).push(...messages.map(numberOf));
    }
    return stored;
  }
}
