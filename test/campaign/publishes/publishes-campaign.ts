// `publishes`: every kind of publish under small limits and network faults, on a deduplicating broker.
import { loadAddon } from '../../support/pulsar-client/addon.js';
import { missingTools } from '../../support/servers/real-pulsar/artifacts.js';
import { startPulsar, type RealPulsar } from '../../support/servers/real-pulsar/real-pulsar.js';
import { SharedPulsar } from '../../support/servers/real-pulsar/shared-pulsar.js';
import type { Campaign, Choices } from '../campaign.js';
import { newWireClient, officialClients, type NewClient } from './publishes-clients.js';
import { developmentPlace, realPlace, type PublishesPlace } from './publishes-places.js';
import { runPublishes, type PublishTotals } from './publishes-run.js';

class PublishesCampaign implements Campaign {
  readonly name = 'publishes';
  readonly says =
    'mixes all kinds of publishes with timeouts, cuts and closes; each confirmed one is stored once, in order';
  readonly defaultRuns = 100;
  readonly runLimitMs = 180_000;
  readonly choices = { client: ['wire', 'pulsar'], broker: ['pulsar', 'dev'] };
  readonly #totals: PublishTotals = { resolved: 0, failed: 0, committed: 0 };
  #newClient: NewClient = newWireClient;
  #broker: RealPulsar | undefined;
  #place: PublishesPlace | undefined;

  async setUp({ client, broker }: Choices): Promise<string | undefined> {
    if (client === 'pulsar') {
      if (process.env['PULSEWORK_PULSAR_CLIENT'] === undefined) {
        return 'run eval "$(scripts/build-pulsar-addon.sh)" first';
      }
      this.#newClient = officialClients(loadAddon());
    }
    if (broker === 'dev') {
      this.#place = await developmentPlace();
      return undefined;
    }
    const missing = await missingTools();
    if (missing !== undefined) return missing;
    this.#broker = await startPulsar({ transactions: true, proxies: 1 });
    this.#place = await realPlace(new SharedPulsar(this.#broker));
    return undefined;
  }

  summary(): string {
    const { resolved, failed, committed } = this.#totals;
    return `${resolved} publishes resolved, ${committed} of them committed, ${failed} failed`;
  }

  async run(seed: number): Promise<readonly string[]> {
    if (this.#place === undefined) throw new Error('publishes is not set up');
    return runPublishes(seed, this.#place, this.#newClient, this.#totals);
  }

  async tearDown(): Promise<void> {
    await this.#place?.close();
    await this.#broker?.stop();
  }
}

export const publishesCampaign: Campaign = new PublishesCampaign();
