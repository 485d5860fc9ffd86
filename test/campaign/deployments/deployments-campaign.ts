// `deployments`: the conformance suite and the worker faults, through Pulsar Proxy with TLS and tokens, and on Pulsar 3.3.
import { seconds } from '../../../src/index.js';
import { conformanceCases, runConformanceCase, type ConformanceHarness } from '../../../src/testing.js';
import { missingFor } from '../../../src/testing/conformance/transport/conformance-case.js';
import { wireHarness } from '../../conformance/real-broker-harness.js';
import { missingTools } from '../../support/servers/real-pulsar/artifacts.js';
import { startJavaPeer } from '../../support/servers/real-pulsar/client-peers.js';
import { wireOptionsFor } from '../../support/servers/real-pulsar/proxy/proxy-access.js';
import { TLS_HOPS, startSecuredProxy } from '../../support/servers/real-pulsar/proxy/secured-proxy.js';
import type { PulsarOptions } from '../../support/servers/real-pulsar/real-pulsar.js';
import { SharedPulsar } from '../../support/servers/real-pulsar/shared-pulsar.js';
import type { Campaign, Choices } from '../campaign.js';
import { runKills, type KillTotals } from '../kill/kill-run.js';
import { runOutage } from '../outage/outage-run.js';

const KILLS = 5;
const CASES_AT_ONCE = 12;
const OUTAGE_MS = seconds(10);

/** With transactions enabled, a broker remembers partial acknowledgements of a batch, which these cases do not expect. */
const DIFFERS_WITH_TRANSACTIONS = /^(key-)?shared: acknowledged messages of a batch are not redelivered if/;
/** The cases in which Pulsar 3.3 behaves differently from Pulsar 4. See test/transports/interop/README.md. */
const DIFFERS_ON_3_3 = [
  /^key-shared: .*(draining|hash ring|without a key are spread|whose key moves)/,
  /^subscribing to a missing partition/,
  /^waiting publishers get exclusive access in arrival order/,
];

class DeploymentsCampaign implements Campaign {
  readonly name = 'deployments';
  readonly says = 'runs the conformance suite, worker kills and outages through Pulsar Proxy, or on Pulsar 3.3';
  readonly defaultRuns = 1;
  readonly runLimitMs = 1_800_000;
  readonly choices = { pulsar: ['4.0.7', '3.3.5'], route: ['proxy', 'direct'], tls: TLS_HOPS };
  readonly #totals: KillTotals = { kills: 0, jobs: 0, underWay: 0, repeated: 0 };
  #cases = 0;
  #outages = 0;

  setUp(): Promise<string | undefined> {
    return missingTools();
  }

  summary(): string {
    const { kills, jobs } = this.#totals;
    return `${this.#cases} conformance cases passed, ${kills} worker kills with ${jobs} messages, ${this.#outages} outages`;
  }

  /** Each run has its own broker, because one that was killed restarts without transactions. */
  async run(seed: number, _minutes: number, choices: Choices): Promise<readonly string[]> {
    const options = { version: choices['pulsar'] as PulsarOptions['version'], transactions: true };
    const deployment = await startSecuredProxy(choices['tls'] as (typeof TLS_HOPS)[number], options);
    const { broker, proxy } = deployment;
    const { serviceUrl, admin } = broker;
    const access = choices['route'] === 'proxy' ? deployment.access() : undefined;
    const wire = access && wireOptionsFor(access);
    const java = await startJavaPeer();
    try {
      const violations = await this.#conformance(
        wireHarness(new SharedPulsar(broker), java, wire),
        options.version === '3.3.5' ? DIFFERS_ON_3_3 : [],
      );
      await java.closeOpened();
      violations.push(...(await runKills(seed, KILLS, broker, this.#totals, access)));
      const nothing = (): void => undefined;
      const proxyFaults = { ...proxy, serviceUrl, admin, freeze: nothing, thaw: nothing };
      const outages = [
        ...(access === undefined ? [] : [['the proxy', proxyFaults, 'killed'] as const]),
        ['the broker', broker, 'frozen'] as const,
        ['the broker', broker, 'killed'] as const,
      ];
      for (const [name, target, how] of outages) {
        const result = await runOutage(target, { how, durationMs: OUTAGE_MS, wire });
        violations.push(...result.violations.map((violation) => `after ${name} was ${how}: ${violation}`));
        this.#outages += 1;
      }
      return violations;
    } finally {
      await java.close();
      await deployment.stop();
    }
  }

  async #conformance(harness: ConformanceHarness, skipped: readonly RegExp[]): Promise<string[]> {
    const { capabilities } = await harness.newTransport();
    const waiting = conformanceCases.filter(
      (one) =>
        (one.realTime ?? 'gate') === 'gate' &&
        missingFor(one, capabilities, harness) === undefined &&
        ![DIFFERS_WITH_TRANSACTIONS, ...skipped].some((pattern) => pattern.test(one.description)),
    );
    const violations: string[] = [];
    const runWaiting = async (): Promise<void> => {
      for (let next = waiting.shift(); next !== undefined; next = waiting.shift()) {
        const { title } = next;
        await runConformanceCase(next, harness).then(
          () => (this.#cases += 1),
          (error: unknown) => violations.push(`${title}: ${error instanceof Error ? error.message : String(error)}`),
        );
      }
    };
    await Promise.all(Array.from({ length: CASES_AT_ONCE }, runWaiting));
    return violations;
  }
}

export const deploymentsCampaign: Campaign = new DeploymentsCampaign();
