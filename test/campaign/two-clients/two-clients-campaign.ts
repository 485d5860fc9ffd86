// `two-clients`: a worker on the official client, whose status, table and broadcast use the built-in client. Topics are
// unloaded, and the connections of either client are cut.
import { loadAddon } from '../../support/pulsar-client/addon.js';
import { missingTools } from '../../support/servers/real-pulsar/artifacts.js';
import { startPulsar, type RealPulsar } from '../../support/servers/real-pulsar/real-pulsar.js';
import { SharedPulsar } from '../../support/servers/real-pulsar/shared-pulsar.js';
import type { Campaign } from '../campaign.js';
import { FAULT_COUNT, TwoClientsRun } from './two-clients-run.js';

class TwoClientsCampaign implements Campaign {
  readonly name = 'two-clients';
  readonly says =
    'unloads topics and cuts both clients of an official worker; no message is lost, and the worker exits';
  readonly defaultRuns = 5;
  readonly runLimitMs = 600_000;
  #broker: RealPulsar | undefined;
  #faultCount = 0;
  #messageCount = 0;

  async setUp(): Promise<string | undefined> {
    const missing = missingAddon() ?? (await missingTools());
    if (missing === undefined) this.#broker = await startPulsar({ proxies: 2 });
    return missing;
  }

  async run(seed: number): Promise<readonly string[]> {
    if (this.#broker === undefined) throw new Error('two-clients is not set up');
    const pulsar = new SharedPulsar(this.#broker);
    const official = await pulsar.proxy();
    const builtIn = await pulsar.proxy();
    try {
      const run = new TwoClientsRun(pulsar, { official, builtIn }, seed);
      const violations = await run.execute();
      this.#faultCount += FAULT_COUNT;
      this.#messageCount += run.sentCount;
      return violations;
    } finally {
      await Promise.all([official.close(), builtIn.close()]);
    }
  }

  summary(): string {
    return `${this.#messageCount} messages, ${this.#faultCount} unloads and cuts`;
  }

  async tearDown(): Promise<void> {
    await this.#broker?.stop();
  }
}

function missingAddon(): string | undefined {
  try {
    loadAddon();
    return undefined;
  } catch {
    return 'the pulsar-client addon does not load: run eval "$(scripts/build-pulsar-addon.sh)"';
  }
}

export const twoClientsCampaign: Campaign = new TwoClientsCampaign();
