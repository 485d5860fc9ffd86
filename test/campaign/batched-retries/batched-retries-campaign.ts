// `batched-retries`: compares a round without failures with rounds in which 5% of the jobs always fail.
import { bundledProgram } from '../../support/process/bundled-program.js';
import { missingTools } from '../../support/servers/real-pulsar/artifacts.js';
import { startJavaPeer } from '../../support/servers/real-pulsar/client-peers.js';
import { PulsarCluster } from '../../support/servers/real-pulsar/cluster/pulsar-cluster.js';
import { install } from '../../support/servers/real-pulsar/cluster/versions.js';
import { sharedBroker } from '../../support/servers/real-pulsar/shared-broker.js';
import { SharedPulsar } from '../../support/servers/real-pulsar/shared-pulsar.js';
import type { Campaign, Choices } from '../campaign.js';
import { Round, type RoundOptions, type RoundResult } from './round.js';

const PULSAR_VERSION = '4.0.7';
const FAILS_EVERY = 20;
/** The attempts of the failing jobs add up to 20% to the handler's time. */
const MAX_SLOWDOWN = 1.5;

class BatchedRetriesCampaign implements Campaign {
  readonly name = 'batched-retries';
  readonly says = 'failing jobs in Java batches do not hold up good ones, on four workers with a rolling restart';
  readonly defaultRuns = 1;
  readonly runLimitMs = 900_000;
  readonly choices = { messages: ['100000', '30000', '5000'], broker: ['cluster', 'shared'] };
  readonly #figures: string[] = [];
  #broker: RoundOptions['broker'] | undefined;
  #release: (() => Promise<void>) | undefined;

  async setUp(choices: Choices): Promise<string | undefined> {
    if (choices['broker'] === 'shared') {
      const { address, cannotStart, release } = await sharedBroker();
      this.#broker = address && new SharedPulsar(address);
      this.#release = release;
      return cannotStart;
    }
    const missing = await missingTools();
    if (missing !== undefined) return missing;
    await install(PULSAR_VERSION);
    const cluster = await PulsarCluster.start(PULSAR_VERSION);
    this.#broker = cluster;
    this.#release = () => cluster.stop();
    return undefined;
  }

  async run(seed: number, _minutes: number, choices: Choices): Promise<readonly string[]> {
    const broker = this.#broker;
    if (broker === undefined) throw new Error('the campaign has no broker; call setUp first');
    const program = await bundledProgram('test/campaign/batched-retries/worker.ts');
    const java = await startJavaPeer();
    const violations: string[] = [];
    const round = async (name: string, retryTopic: boolean, baseline?: RoundResult): Promise<RoundResult> => {
      const jobs = Array.from({ length: Number(choices['messages']) }, (_, job) => ({
        job,
        fails: baseline !== undefined && (job + seed) % FAILS_EVERY === 0,
      }));
      const result = await new Round({ broker, java, program, jobs, retryTopic }).run();
      const slowdown = result.goodMs / (baseline ?? result).goodMs;
      if (slowdown > MAX_SLOWDOWN) violations.push(`${name}: good jobs took ${slowdown.toFixed(2)} times as long`);
      violations.push(...result.violations.map((text) => `${name}: ${text}`));
      this.#figures.push(`${name}: ${(result.goodMs / 1_000).toFixed(1)} s, ${result.repeats} repeats`);
      return result;
    };
    try {
      const baseline = await round('no failures', false);
      await round('retry topic', true, baseline);
      await round('no retry topic', false, baseline);
      return violations;
    } finally {
      await java.close();
    }
  }

  summary(): string {
    return this.#figures.join('; ');
  }

  async tearDown(): Promise<void> {
    await this.#release?.();
  }
}

export const batchedRetriesCampaign: Campaign = new BatchedRetriesCampaign();
