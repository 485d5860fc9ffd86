// `scalable-topics`: three workers run through splits, merges and kills on a two-broker Pulsar 5 cluster.
import { mkdirSync, mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { missingTools } from '../../support/servers/real-pulsar/artifacts.js';
import { PulsarCluster } from '../../support/servers/real-pulsar/cluster/pulsar-cluster.js';
import type { Peer } from '../../support/servers/real-pulsar/peer.js';
import type { Campaign, Choices } from '../campaign.js';
import { startScalablePeer } from './java-peer.js';
import { runSplitsAndMerges } from './run.js';

const LOG_FOLDER = join(tmpdir(), 'pulsework-scalable-topics-campaign');
const CHANGES = 30;

class ScalableTopicsCampaign implements Campaign {
  readonly name = 'scalable-topics';
  readonly says = `three workers survive ${CHANGES} splits and merges with worker stops and broker kills: no loss, no key out of order, no duplicate in a transaction`;
  readonly defaultRuns = 2;
  readonly runLimitMs = 1_800_000;
  readonly choices = {
    transactional: ['off', 'group'],
    'broker-kills': ['on', 'off'],
    changes: [String(CHANGES), '6'],
  };
  #sent = 0;
  #duplicates = 0;
  #foundOnlyByScan = 0;

  setUp(): Promise<string | undefined> {
    mkdirSync(LOG_FOLDER, { recursive: true });
    return missingTools();
  }

  async run(seed: number, _minutes: number, choices: Choices): Promise<readonly string[]> {
    const folder = mkdtempSync(join(LOG_FOLDER, `seed-${seed}-`));
    const cluster = await PulsarCluster.start('5.0.2');
    let java: Peer | undefined;
    try {
      java = await startScalablePeer(cluster.serviceUrl, join(folder, 'java.log'));
      const { sent, duplicates, foundOnlyByScan, violations } = await runSplitsAndMerges({
        ...{ cluster, java, seed, changes: Number(choices['changes'] ?? CHANGES), hasLongStop: true, folder },
        brokersToKill: choices['broker-kills'] === 'off' ? [] : cluster.brokers,
        isTransactional: choices['transactional'] === 'group',
      });
      this.#sent += sent;
      this.#duplicates += duplicates;
      this.#foundOnlyByScan += foundOnlyByScan;
      return violations;
    } finally {
      await java?.close();
      await cluster.stop();
    }
  }

  summary(): string {
    return `${this.#sent} inputs, ${this.#duplicates} duplicate outputs, ${this.#foundOnlyByScan} outputs found only by scanning the segments, logs in ${LOG_FOLDER}`;
  }
}

export const scalableTopicsCampaign: Campaign = new ScalableTopicsCampaign();
