// `transaction-unloads`: three workers commit transactions at full speed while their topics and coordinators are unloaded.
import { appendFileSync, copyFileSync, mkdtempSync, readFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Runtime, consoleLogger, defineHandler, success, topic } from 'pulsework';
import { wire } from 'pulsework/wire';
import { missingTools } from '../../support/servers/real-pulsar/artifacts.js';
import { PulsarCluster } from '../../support/servers/real-pulsar/cluster/pulsar-cluster.js';
import { PULSAR_VERSIONS, type PulsarVersion } from '../../support/servers/real-pulsar/cluster/versions.js';
import { scattered } from '../../support/seeded.js';
import type { Campaign, Choices } from '../campaign.js';
import { Auditor, numberOf } from '../cluster/auditor.js';
import { Operator } from '../cluster/operator.js';
import { createTopics } from '../cluster/topics.js';
import { eventually, log, retry } from '../cluster/waiting.js';
import { INPUT, NAMESPACES, outputKey, partitionsOf, type Numbered } from '../cluster/workload.js';

const SKIPPED = /endTxn error.*\n.*BrokerMetadataException/gi;
const UNLOADS = 12;
const INPUTS_PER_UNLOAD = 150;
/** Each round unloads one namespace. Deduplication is off in every second round. */
const namespaceOf = (round: number): string => NAMESPACES[round % NAMESPACES.length]!;
const OUTPUT_PARTITIONS = NAMESPACES.flatMap((namespace) => partitionsOf(namespace, 'committed'));

interface WorkerSettings {
  readonly repeatTransactionOutcomes: boolean;
  readonly group: boolean;
}

class Run {
  readonly #cluster: PulsarCluster;
  readonly #auditor: Auditor;
  readonly #folder: string;
  readonly #operator: Operator;
  readonly #workers: Runtime[] = [];
  readonly #unloadAdvised = new Set<string>();
  /** The highest input that a handler has seen, by namespace. */
  readonly #reached = new Map<string, number>();

  constructor(cluster: PulsarCluster, auditor: Auditor, folder: string) {
    this.#cluster = cluster;
    this.#auditor = auditor;
    this.#folder = folder;
    this.#operator = new Operator(cluster, auditor, folder);
  }

  async execute(seed: number, settings: WorkerSettings): Promise<readonly string[]> {
    await createTopics(this.#cluster.admin);
    for (const partition of OUTPUT_PARTITIONS) await this.#auditor.tryTransaction(partition);
    try {
      for (const namespace of NAMESPACES) {
        for (let worker = 0; worker < 3; worker++) await this.#startWorker(namespace, settings);
      }
      const random = scattered(seed);
      for (let round = 0; round < UNLOADS; round++) await this.#unloadDuringCommits(round, random());
      // A topic aborts a skipped transaction only when a later one ends.
      await eventually(async () => {
        await this.#auditor.send(16);
        await sleep(5_000);
        await this.#operator.unloadStuckPartitions(this.#unloadAdvised);
        return (await this.#backlog()) === 0;
      });
      await eventually(async () => (await this.#backlog()) === 0);
    } finally {
      await Promise.all(this.#workers.map((worker) => worker.drain()));
    }
    return this.#judge();
  }

  async #startWorker(namespace: string, { repeatTransactionOutcomes, group }: WorkerSettings): Promise<void> {
    const handler = defineHandler({
      name: 'commit',
      subscription: 'commit',
      source: topic<Numbered>(INPUT),
      transactional: { group },
      handle: ({ payload: { n } }) => {
        this.#reached.set(namespace, Math.max(n, this.#reached.get(namespace) ?? 0));
        return success(topic<Numbered>('committed').message({ n }, { key: outputKey(n) }));
      },
    });
    const write = (line: string): void => {
      appendFileSync(join(this.#folder, 'workers.log'), `${line}\n`);
      const partition = /unload ([\w:/-]+) with \W+pulsar-admin/.exec(line)?.[1];
      if (partition !== undefined) this.#unloadAdvised.add(partition);
    };
    const transport = wire({ serviceUrl: this.#cluster.serviceUrl, repeatTransactionOutcomes });
    const logger = consoleLogger({ write });
    this.#workers.push(await Runtime.start({ transport, namespace, handlers: [handler], logger }));
  }

  async #unloadDuringCommits(round: number, position: number): Promise<void> {
    const namespace = namespaceOf(round);
    const trigger = this.#auditor.sent + INPUTS_PER_UNLOAD * (0.4 + 0.4 * position);
    await this.#auditor.send(INPUTS_PER_UNLOAD);
    // A stuck partition never reaches the trigger, and the unload repairs it.
    const deadlineMs = Date.now() + 20_000;
    while ((this.#reached.get(namespace) ?? 0) < trigger && Date.now() < deadlineMs) await sleep(10);
    const unloaded = round % 3 === 2 ? [namespace, 'pulsar/system'] : [namespace];
    log(this.#folder, `unloading ${unloaded.join(' and ')}`);
    await Promise.all(
      unloaded.map((name) => retry(this.#folder, () => this.#cluster.admin.call('PUT', `/namespaces/${name}/unload`))),
    );
  }

  async #backlog(): Promise<number> {
    let backlog = 0;
    for (const partition of NAMESPACES.flatMap((namespace) => partitionsOf(namespace, INPUT))) {
      backlog += (await this.#cluster.admin.stats(partition)).subscriptions['commit']!.msgBacklog;
    }
    return backlog;
  }

  async #judge(): Promise<readonly string[]> {
    const backlog = await this.#backlog();
    const violations = backlog === 0 ? [] : [`${backlog} inputs remain in the backlog`];
    for (const namespace of NAMESPACES) {
      // Positive where an input lacks its result. The Java client may have stored an input twice.
      const missing = new Map<number, number>();
      for (const name of [INPUT, 'committed'] as const) {
        for (const partition of partitionsOf(namespace, name)) {
          for (const n of (await this.#auditor.read(partition)).map(numberOf)) {
            missing.set(n, (missing.get(n) ?? 0) + (name === INPUT ? 1 : -1));
          }
        }
      }
      for (const [kind, sign] of Object.entries({ lost: 1, duplicated: -1 })) {
        const inputs = [...missing].filter(([, count]) => Math.sign(count) === sign).map(([n]) => n);
        if (inputs.length > 0) violations.push(`${namespace}: ${inputs.length} results ${kind}: ${inputs.join(', ')}`);
      }
    }
    return violations;
  }
}

const versionOf = (choices: Choices): PulsarVersion => choices['pulsar'] as PulsarVersion;
const summaries: string[] = [];

export const transactionUnloadsCampaign: Campaign = {
  name: 'transaction-unloads',
  says: 'topics and coordinators are unloaded during commits: every input has exactly one result',
  defaultRuns: 1,
  runLimitMs: 1_200_000,
  choices: { pulsar: PULSAR_VERSIONS, repeat: ['on', 'off'], group: ['off', 'on'] },
  setUp: missingTools,
  summary: () => summaries.join('; '),
  async run(seed, _minutes, choices) {
    const folder = mkdtempSync(join(tmpdir(), `pulsework-transaction-unloads-${seed}-`));
    const cluster = await PulsarCluster.start(versionOf(choices));
    let auditor: Auditor | undefined;
    try {
      auditor = await Auditor.start(cluster.serviceUrl, join(folder, 'auditor.log'));
      const settings = { repeatTransactionOutcomes: choices['repeat'] === 'on', group: choices['group'] === 'on' };
      return await new Run(cluster, auditor, folder).execute(seed, settings);
    } finally {
      await auditor?.close();
      const logs = cluster.brokers.map((broker) => broker.folder.logFile);
      logs.forEach((file, at) => copyFileSync(file, join(folder, `broker-${at}.log`)));
      const skips = logs.flatMap((file) => readFileSync(file, 'latin1').match(SKIPPED) ?? []).length;
      const inputs = (auditor?.sent ?? 0) * NAMESPACES.length;
      summaries.push(
        `${UNLOADS} unloads, ${inputs} inputs, ${skips} topics skipped by coordinators, logs in ${folder}`,
      );
      await cluster.stop();
    }
  },
};
