// Pauses a subscription while a dependency is down. One delivery per dependency is retried as a probe, without using
// attempts. Any outcome other than `dependencyDown` resumes the subscription gradually.
import type { Outcome } from '../../core/outcome/outcome.js';
import type { Dependencies, DependencyWatcher } from './dependencies.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import type { Pauses } from './pauses.js';

export interface OutageOptions {
  readonly pauses: Pauses;
  readonly dependencies: Dependencies;
  /** Dependencies from the handler's rules. It pauses when any handler reports one of them down. */
  readonly names: readonly string[];
  /** The concurrency limit without an outage. */
  readonly maxInFlight: number;
  /** Runs may start again. */
  readonly wake: () => void;
}

export class Outage implements DependencyWatcher {
  readonly #options: OutageOptions;
  /** Every dependency that the handler has declared or reported. */
  readonly #needed = new Set<string>();
  /** This subscription's probes, by dependency. */
  readonly #probes = new Map<string, DeliveryRecord>();
  #limit: number;
  #isDown = false;
  #isOutputStalled = false;

  constructor(options: OutageOptions) {
    this.#options = options;
    this.#limit = options.maxInFlight;
    for (const name of options.names) {
      this.#needed.add(name);
      options.dependencies.watch(name, this);
    }
  }

  get open(): boolean {
    return this.#isDown;
  }

  /** Names of the dependencies that are down. */
  get down(): readonly string[] {
    return this.#isOutputStalled ? [...this.#dependenciesDown(), 'output topic'] : this.#dependenciesDown();
  }

  #dependenciesDown(): readonly string[] {
    return [...this.#needed].filter((name) => this.#options.dependencies.isDown(name));
  }

  /** Restarts at 1 after an outage and doubles with each run that reports none, to protect the dependency. */
  get maxInFlight(): number {
    return this.#limit;
  }

  isProbe(record: DeliveryRecord): boolean {
    for (const probe of this.#probes.values()) if (probe === record) return true;
    return false;
  }

  /** Reports an outage. The first record to report it is the probe for as long as it stays in memory. */
  found(dependency: string, record: DeliveryRecord): void {
    if (record.state !== 'kept') return this.end(record);
    const { dependencies, pauses } = this.#options;
    this.#needed.add(dependency);
    dependencies.watch(dependency, this);
    // A subscription that cannot run handlers cannot probe.
    if (!pauses.stopsRuns && dependencies.wentDown(dependency, this)) this.#probes.set(dependency, record);
    // Another subscription may probe it already.
    this.dependenciesChanged();
  }

  /** Releases the probes of a paused subscription, so that another can take over. */
  handOver(): void {
    for (const dependency of this.#probes.keys()) {
      this.#probes.delete(dependency);
      this.#options.dependencies.cameBack(dependency, this);
    }
  }

  /** Records an outcome. The outcome of a probe shows whether its dependency has recovered. */
  probed(record: DeliveryRecord, outcome: Outcome): void {
    const down = outcome.kind === 'dependency-down' ? outcome.dependency : undefined;
    if (down === undefined && this.#limit < this.#options.maxInFlight)
      this.#limit = Math.min(this.#limit * 2, this.#options.maxInFlight);
    if (this.#probes.size > 0) this.#endProbes(record, down);
  }

  /** Stops using the record as a probe, because another worker may now own it. */
  end(record: DeliveryRecord): void {
    this.#endProbes(record, undefined);
  }

  /** Pauses while outgoing messages cannot be published. No probe is needed, because each waiting delivery retries. */
  setOutputStalled(isStalled: boolean): void {
    if (isStalled === this.#isOutputStalled) return;
    this.#isOutputStalled = isStalled;
    this.#options.pauses.set('outage', isStalled || this.#isDown);
  }

  dependenciesChanged(): void {
    const isDown = this.#dependenciesDown().length > 0;
    if (isDown === this.#isDown) return;
    this.#isDown = isDown;
    this.#options.pauses.set('outage', isDown || this.#isOutputStalled);
    if (isDown) return;
    this.#limit = 1;
    this.#options.wake();
  }

  #endProbes(record: DeliveryRecord, except: string | undefined): void {
    for (const [dependency, probe] of this.#probes) {
      if (probe !== record || dependency === except) continue;
      this.#probes.delete(dependency);
      this.#options.dependencies.cameBack(dependency, this);
    }
  }
}
