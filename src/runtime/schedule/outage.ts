// Pauses a subscription while a dependency is down. One delivery per dependency is retried as a probe, without using
// attempts. Any outcome other than `dependencyDown` resumes the subscription gradually.
// The probe itself may be the cause, so each failed probe is followed by a trial with a different message.
import { retry, type Outcome } from '../../core/outcome/outcome.js';
import type { Dependencies, DependencyWatcher } from './dependencies.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import { OutageSuspects } from './outage-suspects.js';
import type { Pauses } from './pauses.js';

export interface OutageOptions {
  readonly pauses: Pauses;
  readonly dependencies: Dependencies;
  /** Dependencies from the handler's rules. It pauses when any handler reports one of them down. */
  readonly dependencyNames: readonly string[];
  /** The dependencies among `dependencyNames` whose errors the handler recognises. */
  readonly detectableDependencies: readonly string[];
  /** The concurrency limit without an outage. */
  readonly maxInFlight: number;
  /** Runs may start again. */
  readonly wake: () => void;
}

export class Outage implements DependencyWatcher {
  readonly #options: OutageOptions;
  /** Every dependency that the handler has declared or reported. */
  readonly #dependencyNames = new Set<string>();
  /** This subscription's probes, by dependency. */
  readonly #probes = new Map<string, DeliveryRecord>();
  /** A handler that cannot report an outage runs no trial, because a failure would use up an attempt. */
  readonly #detectableDependencies: Set<string>;
  readonly #suspects: OutageSuspects = new OutageSuspects();
  /** Failed probes since the last trial began. */
  #failedProbesSinceTrial = 0;
  #trialDelivery: DeliveryRecord | undefined;
  #onTrialSucceeded: ((probe: DeliveryRecord) => void) | undefined;
  #concurrencyLimit: number;
  #isDown = false;
  #isOutputStalled = false;
  #wantsOutputTrial = false;

  constructor(options: OutageOptions) {
    this.#options = options;
    this.#detectableDependencies = new Set(options.detectableDependencies);
    this.#concurrencyLimit = options.maxInFlight;
    for (const name of options.dependencyNames) {
      this.#dependencyNames.add(name);
      options.dependencies.watch(name, this);
    }
  }

  get isActive(): boolean {
    return this.#isDown;
  }

  /** Names of the dependencies that are down. */
  get downDependencies(): readonly string[] {
    return this.#isOutputStalled ? [...this.#dependenciesDown(), 'output topic'] : this.#dependenciesDown();
  }

  #dependenciesDown(): readonly string[] {
    return [...this.#dependencyNames].filter((name) => this.#options.dependencies.isDown(name));
  }

  /** Restarts at 1 after an outage and doubles with each run that reports none, to protect the dependency. */
  get maxInFlight(): number {
    return this.#concurrencyLimit;
  }

  get wantsTrial(): boolean {
    return this.#failedProbesSinceTrial > 0 && this.#trialDelivery?.state !== 'running';
  }

  /** Prefers a message that has not reported the outage, unless none arrived between two probes. */
  isTrialCandidate(record: DeliveryRecord): boolean {
    return record.probes === 0 || this.#failedProbesSinceTrial > 1;
  }

  beginTrial(record: DeliveryRecord): void {
    this.#trialDelivery = record;
    this.#setFailedProbeCount(0);
  }

  /** `retryNow` is called for a waiting probe after a successful trial. Its next result shows whether it is at fault. */
  onTrialSucceeded(retryNow: (probe: DeliveryRecord) => void): void {
    this.#onTrialSucceeded = retryNow;
  }

  trialDue(dependency: string): void {
    if (!this.#detectableDependencies.has(dependency) || this.#trialDelivery?.state === 'running') return;
    this.#setFailedProbeCount(this.#failedProbesSinceTrial + 1);
    this.#options.wake();
  }

  trialSucceeded(dependency: string): void {
    const probe = this.#probes.get(dependency);
    this.#suspects.onOtherMessageSucceeded(probe?.state === 'running' ? [probe] : []);
    if (probe === undefined) return;
    this.#onTrialSucceeded?.(probe);
    this.removeProbe(probe);
  }

  /** Whether the record may run during the outage, as a probe or a trial. */
  isProbe(record: DeliveryRecord): boolean {
    for (const probe of this.#probes.values()) if (probe === record) return true;
    return record === this.#trialDelivery;
  }

  /** Reports an outage. The first record to report it is the probe for as long as it stays in memory. */
  report(dependency: string, record: DeliveryRecord): void {
    if (record.state !== 'delayed') return this.removeProbe(record);
    const { dependencies, pauses } = this.#options;
    this.#dependencyNames.add(dependency);
    this.#detectableDependencies.add(dependency);
    this.#suspects.onOutageReported(record);
    dependencies.watch(dependency, this);
    // A subscription that cannot run handlers cannot probe.
    if (!pauses.stopsRuns && dependencies.reportDown(dependency, this)) this.#probes.set(dependency, record);
    // Another subscription may probe it already.
    this.onDependenciesChanged();
    if (record.probes > 1 && this.#probes.get(dependency) === record)
      for (const watcher of dependencies.watchersOf(dependency)) watcher.trialDue(dependency);
  }

  /** Releases the probes of a paused subscription, so that another can take over. */
  releaseProbes(): void {
    for (const dependency of this.#probes.keys()) {
      this.#probes.delete(dependency);
      this.#options.dependencies.reportRecovered(dependency, this);
    }
  }

  /** Learns from an outcome whether a dependency has recovered. Turns an outage that the message caused into a retry. */
  classifyOutcome(record: DeliveryRecord, outcome: Outcome): Outcome {
    const down = outcome.kind === 'dependency-down' ? outcome.dependency : undefined;
    if (down === undefined && this.#concurrencyLimit < this.#options.maxInFlight)
      this.#concurrencyLimit = Math.min(this.#concurrencyLimit * 2, this.#options.maxInFlight);
    if (record === this.#trialDelivery) this.#endTrial(outcome);
    if (record.probes > 0 && outcome.kind === 'success') this.#suspects.clear();
    if (this.#probes.size > 0) this.#endProbes(record, down);
    if (outcome.kind !== 'dependency-down' || outcome.scope === 'key' || this.#isDown) return outcome;
    return this.#suspects.isCausedByMessage(record) ? retry(outcome.failure.error ?? outcome.failure.reason) : outcome;
  }

  /** Stops using the record as a probe, because another worker may now own it. */
  removeProbe(record: DeliveryRecord): void {
    this.#endProbes(record, undefined);
  }

  /** Pauses while outgoing messages cannot be published. No probe is needed, because each waiting delivery retries. */
  setOutputStalled(isStalled: boolean, wantsTrial: boolean): void {
    if (isStalled === this.#isOutputStalled && wantsTrial === this.#wantsOutputTrial) return;
    this.#isOutputStalled = isStalled;
    this.#wantsOutputTrial = wantsTrial;
    this.#updatePause();
    this.#awaitTrial();
  }

  onDependenciesChanged(): void {
    const isDown = this.#dependenciesDown().length > 0;
    if (isDown === this.#isDown) return;
    this.#isDown = isDown;
    this.#updatePause();
    if (isDown) return this.#awaitTrial();
    this.#trialDelivery = undefined;
    this.#setFailedProbeCount(0);
    this.#concurrencyLimit = 1;
    this.#options.wake();
  }

  #updatePause(): void {
    // A broker outage pauses every handler, and its stall is already a warning.
    const level = this.#isDown ? 'warn' : 'info';
    this.#options.pauses.set(
      'outage',
      this.#isDown || this.#isOutputStalled,
      { dependenciesDown: this.downDependencies },
      level,
    );
  }

  #endTrial({ kind }: Outcome): void {
    this.#trialDelivery = undefined;
    // These messages may not have reached the dependency.
    if (kind === 'skip' || kind === 'poison') this.#setFailedProbeCount(1);
    if (kind !== 'success') return;
    for (const dependency of this.#dependenciesDown())
      for (const watcher of this.#options.dependencies.watchersOf(dependency)) watcher.trialSucceeded(dependency);
  }

  #setFailedProbeCount(count: number): void {
    this.#failedProbesSinceTrial = count;
    this.#awaitTrial();
  }

  #awaitTrial(): void {
    this.#options.pauses.setAwaitingTrial(this.#isDown ? this.#failedProbesSinceTrial > 0 : this.#wantsOutputTrial);
  }

  #endProbes(record: DeliveryRecord, except: string | undefined): void {
    for (const [dependency, probe] of this.#probes) {
      if (probe !== record || dependency === except) continue;
      this.#probes.delete(dependency);
      this.#options.dependencies.reportRecovered(dependency, this);
    }
  }
}
