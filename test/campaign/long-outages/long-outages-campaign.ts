// Outages longer than every client timeout, on virtual time. Even seeds run with broker deduplication.
import { minutes, seconds, type Runtime } from 'pulsework';
import { EmbeddedBroker, embedded, memoryMetadataStore } from 'pulsework/embedded';
import { FakeClock, memoryOutbox } from 'pulsework/testing';
import { memoryWorkflowStore } from 'pulsework/workflow';
import { readTopic } from '../../../src/testing/runtime/read-topic.js';
import { scattered } from '../../support/seeded.js';
import type { Campaign } from '../campaign.js';
import { OUTAGE_KINDS, OutageNetwork } from './outage-network.js';
import { RETRY_DELAY_MS, ROUTES, keyOf, startWorker, type Route } from './outage-service.js';

const REPORT_WITHIN_MS = seconds(10);
const RECOVER_WITHIN_MS = minutes(2);
/** The longest outlasts all ten attempts of the default redelivery policy. */
const OUTAGE_MS = [seconds(20), seconds(35), seconds(70), minutes(3), minutes(15)];
const SCOPES = [/./, /./, /-out$/, /pulsework-workflow/, ...ROUTES.map((route) => new RegExp(`/${route}-`))];

export const longOutagesCampaign: Campaign = {
  name: 'long-outages',
  says: 'simulated outages of up to 15 minutes, deduplication on and off: nothing lost, every stall reported, prompt recovery',
  defaultRuns: 500,
  run: (seed) => new OutageRun(seed).run(),
};

class OutageRun {
  readonly #clock = new FakeClock();
  readonly #network = new OutageNetwork(this.#clock);
  readonly #broker: EmbeddedBroker;
  readonly #random: () => number;
  readonly #workers: Runtime[] = [];
  readonly #warned = new Set<number>();
  readonly #violations = new Set<string>();
  #phase = 'start';
  #published = 0;
  #readers = 0;

  constructor(seed: number) {
    this.#random = scattered(seed);
    this.#broker = new EmbeddedBroker({
      clock: this.#clock,
      deduplication: seed % 2 === 0,
      transactions: { store: memoryMetadataStore() },
    });
  }

  async run(): Promise<string[]> {
    await this.#startWorkers(this.#pick([1, 2, 3]));
    await this.#runLoad(seconds(5));
    for (let outage = 0; outage < 2; outage++) {
      const kind = this.#pick(OUTAGE_KINDS);
      const scope = this.#pick(SCOPES);
      const durationMs = this.#pick(OUTAGE_MS);
      this.#phase = `${kind} on ${String(scope)} for ${durationMs} ms`;
      this.#warned.clear();
      this.#network.begin(kind, scope);
      await this.#runLoad(durationMs);
      this.#network.end();
      await this.#runLoad(seconds(5));
      await this.#clock.advanceBy(RECOVER_WITHIN_MS);
      for (const route of ROUTES) if (route !== 'retry') await this.#checkOutput(route);
      this.#checkRecovered();
    }
    await this.#clock.advanceBy(RETRY_DELAY_MS);
    await this.#checkOutput('retry');
    if ((await this.#read('unexpected')).length > 0) this.#violated('a good message was dead-lettered');
    const closed = Promise.all(this.#workers.map((worker) => worker.close()));
    await this.#clock.advanceBy(seconds(2));
    await closed;
    return [...this.#violations];
  }

  async #startWorkers(count: number): Promise<void> {
    const shared = { outbox: memoryOutbox({ clock: this.#clock }), store: memoryWorkflowStore(), random: this.#random };
    for (const route of ROUTES) this.#broker.createSubscription(`${route}-out`, 'retained');
    for (let worker = 0; worker < count; worker++) {
      const warn = () => void this.#warned.add(worker);
      const ignore = () => undefined;
      const transport = this.#network.connect(worker, embedded({ broker: this.#broker }));
      this.#workers.push(
        await startWorker({ ...shared, transport, logger: { debug: ignore, info: ignore, warn, error: ignore } }),
      );
    }
  }

  /** Publishes about ten inputs to every route, spread over the duration. */
  async #runLoad(durationMs: number): Promise<void> {
    for (let elapsedMs = 0; elapsedMs < durationMs; elapsedMs += 1_000) {
      if (this.#random() < 10_000 / durationMs) {
        const n = this.#published++;
        for (const route of ROUTES) {
          await this.#broker.publish(`${route}-in`, { payload: Buffer.from(String(n)), key: keyOf(n), properties: {} });
        }
      }
      await this.#clock.advanceBy(1_000);
      this.#checkReported();
    }
  }

  #checkReported(): void {
    for (const [worker, sinceMs] of this.#network.affectedSinceMs) {
      if (this.#clock.now() - sinceMs < REPORT_WITHIN_MS) continue;
      const owners = worker === 'any' ? [...this.#workers.keys()] : [worker];
      if (!owners.some((owner) => this.#warned.has(owner))) this.#violated(`worker ${worker} logged no warning`);
      if (!owners.flatMap((owner) => this.#workers[owner]!.health()).some(({ state }) => state === 'degraded')) {
        this.#violated(`worker ${worker} is not degraded`);
      }
    }
  }

  #checkRecovered(): void {
    for (const { handler, state, reason } of this.#workers.flatMap((worker) => worker.health())) {
      if (state !== 'running') this.#violated(`${handler} is still ${state}: ${reason}`);
    }
  }

  async #checkOutput(route: Route): Promise<void> {
    if (this.#broker.stats(`${route}-in`).subscriptions.get('work')?.backlog !== 0) {
      this.#violated(`${route} has a backlog`);
    }
    const all = await this.#read(`${route}-out`);
    const distinct = [...new Set(all)];
    if (distinct.length < this.#published) {
      this.#violated(`${route} lacks ${this.#published - distinct.length} messages`);
    }
    if (route === 'transactional' && all.length > distinct.length) {
      this.#violated('a transaction committed a duplicate');
    }
    const overtaken = distinct.some((n, at) =>
      distinct.slice(0, at).some((earlier) => earlier > n && keyOf(earlier) === keyOf(n)),
    );
    if ((route === 'ordered' || route === 'outbox') && overtaken) this.#violated(`${route} broke key order`);
  }

  async #read(topic: string): Promise<number[]> {
    const messages = await readTopic(this.#broker, this.#clock, topic, `reader-${this.#readers++}`);
    return messages.map(({ payload }) => Number(Buffer.from(payload!).toString()));
  }

  #violated(rule: string): void {
    this.#violations.add(`${this.#phase}: ${rule}`);
  }

  #pick<T>(list: readonly T[]): T {
    return list[Math.floor(this.#random() * list.length)]!;
  }
}
