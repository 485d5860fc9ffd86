// `exactly-once`: 10,000 messages are consumed, transformed and produced in transactions while processes are killed 50 times and
// the broker twice.
import { missingTools } from '../../support/servers/real-pulsar/artifacts.js';
import { startJavaPeer } from '../../support/servers/real-pulsar/client-peers.js';
import type { PulsarPeer } from '../../support/servers/real-pulsar/pulsar-peer.js';
import { startPulsar, type RealPulsar } from '../../support/servers/real-pulsar/real-pulsar.js';
import type { Campaign, Choices } from '../campaign.js';
import { runExactlyOnce, type ExactlyOncePlan, type ExactlyOnceTotals } from './exactly-once-run.js';

const OPTIONS: readonly ExactlyOncePlan['options'][] = [
  { type: 'shared', concurrency: 16 },
  { type: 'key-shared', ordering: 'none', concurrency: 16 },
  { type: 'failover', concurrency: 16 },
];

const FULL_SIZE = { jobs: 10_000, kills: 50, brokerKills: 2 };
const SMALL_SIZE = { jobs: 2_000, kills: 6, brokerKills: 0 };

class ExactlyOnceCampaign implements Campaign {
  readonly name = 'exactly-once';
  readonly says =
    'kills transactional workers 50 times and Pulsar twice; the Java client must read each result exactly once';
  readonly defaultRuns = 1;
  readonly runLimitMs = 1_800_000;
  readonly choices = { group: ['off', 'on'], size: ['full', 'small'] };
  readonly #totals: ExactlyOnceTotals = { jobs: 0, kills: 0, brokerKills: 0, told: 0 };
  #broker: RealPulsar | undefined;
  #java: PulsarPeer | undefined;

  async setUp(): Promise<string | undefined> {
    const missing = await missingTools();
    if (missing !== undefined) return missing;
    // The jobs are batched. Without this setting, Pulsar does not persist a commit that covers part of a batch.
    const settings = { acknowledgmentAtBatchIndexLevelEnabled: true };
    this.#broker = await startPulsar({ proxies: 0, transactions: true, memoryMb: 512, settings });
    this.#java = await startJavaPeer();
    return undefined;
  }

  summary(): string {
    const { jobs, kills, brokerKills, told } = this.#totals;
    return `${jobs} messages, ${told} settlements told, ${kills} processes and ${brokerKills} brokers killed`;
  }

  /** On Shared, Key_Shared in order and Failover in turn. */
  async run(seed: number, _minutes: number, choices: Choices): Promise<readonly string[]> {
    if (this.#broker === undefined || this.#java === undefined) throw new Error('exactly-once is not set up');
    const options = OPTIONS[(seed - 1) % OPTIONS.length]!;
    const size = choices['size'] === 'small' ? SMALL_SIZE : FULL_SIZE;
    const plan = { seed, ...size, batchSize: 10, processes: 3, options, group: choices['group'] === 'on' };
    return runExactlyOnce(plan, this.#broker, this.#java, this.#totals);
  }

  async tearDown(): Promise<void> {
    await this.#java?.close();
    await this.#broker?.stop();
  }
}

export const exactlyOnceCampaign: Campaign = new ExactlyOnceCampaign();
