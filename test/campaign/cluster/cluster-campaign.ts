// `cluster`: three workers with default options run through broker faults on a two-broker Pulsar cluster.
// Set PULSEWORK_PACKAGE to the folder of another Pulsework build to test that build instead of this checkout.
import { mkdirSync, mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { postgresMissing } from '../../support/servers/postgres/postgres-server.js';
import { missingTools } from '../../support/servers/real-pulsar/artifacts.js';
import { PulsarCluster } from '../../support/servers/real-pulsar/cluster/pulsar-cluster.js';
import { PULSAR_VERSIONS, install, type PulsarVersion } from '../../support/servers/real-pulsar/cluster/versions.js';
import type { Campaign, Choices } from '../campaign.js';
import type { Evidence, Repair } from './evidence.js';
import { FAULT_KINDS, planFaults } from './faults.js';
import { judgeHealth, reportDelays } from './judge-health.js';
import { runFaults } from './run.js';
import { buildWorker } from './workers.js';
import { NAMESPACES } from './workload.js';

/** Each run keeps its logs, stored messages and health samples in a folder below this one. */
const LOG_FOLDER = join(tmpdir(), 'pulsework-cluster-campaign');

class ClusterCampaign implements Campaign {
  readonly name = 'cluster';
  readonly says =
    'three workers survive ten broker faults per run: no loss, no transactional duplicate, no unreported stall';
  readonly defaultRuns = 4;
  readonly runLimitMs = 3_600_000;
  readonly choices = { pulsar: PULSAR_VERSIONS, fault: ['all', ...FAULT_KINDS], group: ['off', 'on'] };
  readonly #runs: Evidence[] = [];
  #worker: readonly string[] = [];

  async setUp(choices: Choices): Promise<string | undefined> {
    const missing = postgresMissing() ?? (await missingTools());
    if (missing !== undefined) return missing;
    const program = await buildWorker(process.env['PULSEWORK_PACKAGE']);
    this.#worker = choices['group'] === 'on' ? [...program, '--group'] : program;
    await install(versionOf(choices));
    mkdirSync(LOG_FOLDER, { recursive: true });
    return undefined;
  }

  async run(seed: number, _minutes: number, choices: Choices): Promise<readonly string[]> {
    const folder = mkdtempSync(join(LOG_FOLDER, `${versionOf(choices)}-seed-${seed}-`));
    const faults = [2 * seed, 2 * seed + 1]
      .flatMap(planFaults)
      .filter(({ kind }) => choices['fault'] === 'all' || choices['fault'] === kind);
    const cluster = await PulsarCluster.start(versionOf(choices));
    try {
      const { evidence, violations } = await runFaults({ cluster, worker: this.#worker, faults, folder });
      this.#runs.push(evidence);
      return [...violations, ...judgeHealth(evidence)];
    } finally {
      await cluster.stop();
    }
  }

  summary(): string {
    const faults = this.#runs.flatMap((run) => run.faults);
    const inputs = this.#runs.reduce((sum, { sent }) => sum + sent * NAMESPACES.length, 0);
    const reports = this.#runs.flatMap((run) =>
      run.faults.flatMap((fault) => [...reportDelays(fault, run.samples).values()]),
    );
    const recoveries = faults.map(({ endedAtMs, recoveredAtMs = Infinity }) => recoveredAtMs - endedAtMs);
    const repairs = (kind: Repair): number =>
      this.#runs.flatMap((run) => run.repairs).filter((each) => each === kind).length;
    return [
      `${faults.length} faults`,
      `${inputs} inputs`,
      `slowest stall report: ${slowest(reports)}`,
      `slowest recovery: ${slowest(recoveries)}`,
      `${repairs('unload')} stuck partitions unloaded`,
      `${repairs('restart')} stuck brokers restarted`,
      `logs in ${LOG_FOLDER}`,
    ].join(', ');
  }
}

function versionOf(choices: Choices): PulsarVersion {
  return choices['pulsar'] as PulsarVersion;
}

function slowest(durationsMs: readonly number[]): string {
  if (durationsMs.length === 0) return 'none';
  const slowestMs = Math.max(...durationsMs);
  return slowestMs === Infinity ? 'never' : `${(slowestMs / 1_000).toFixed(1)} s`;
}

export const clusterCampaign: Campaign = new ClusterCampaign();
