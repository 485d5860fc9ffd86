// Pauses a subscription while a dependency is down. One delivery per dependency is retried as a probe, without using
// attempts. Any outcome other than `dependencyDown` resumes the subscription gradually.
// The probe itself may be the cause, so each failed probe is followed by a trial with a different message.
import { Alarm, PollingLoop } from '../../core/base/async/timers.js';
import { retry, type DependencyDown, type Outcome } from '../../core/outcome/outcome.js';
import { hasSteadyProbes } from '../../core/outcome/settlement.js';
import type { Clock } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';
import type { BackpressureLimits } from './backpressure-limits.js';
import type { DependencyOutages, DependencyWatcher } from './dependency-outages.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import { FalseOutageDetector } from './false-outage-detector.js';
import { HangingMessages } from './hanging-messages.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import type { SubscriptionPauses } from './subscription-pauses.js';

/** A probe or a trial without a result for this long may be a long job, so another message tests the dependency. */
const RESULT_OVERDUE_MS = 30_000;
/** After an outage, the concurrency also doubles at this interval, because the runs that hold the slots may be long. */
const RAMP_UP_INTERVAL_MS = 2_000;

const PARTIAL_OUTAGE_WARNING =
  'handler keeps pausing for an outage although other messages succeed; report only errors that concern every message, and see "Retry a tenant that fails alone" in the retry guide';

type Limits = Pick<BackpressureLimits, 'hasSpareRoomFor'>;

export interface OutageControllerOptions {
  readonly plan: Pick<HandlerPlan, 'name' | 'ordering' | 'timeoutMs'>;
  readonly pauses: SubscriptionPauses;
  readonly dependencies: DependencyOutages;
  /** Dependencies from the handler's rules. It pauses when any handler reports one of them down. */
  readonly dependencyNames: readonly string[];
  /** The dependencies among `dependencyNames` whose errors the handler recognises. */
  readonly dependenciesWithKnownErrors: readonly string[];
  /** The concurrency limit without an outage. */
  readonly maxInFlight: number;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Runs may start again. */
  readonly wake: () => void;
}

export class OutageController implements DependencyWatcher {
  readonly #options: OutageControllerOptions;
  /** Every dependency that the handler has declared or reported. */
  readonly #dependencyNames = new Set<string>();
  /** This subscription's probes, by dependency. */
  readonly #probeByDependency = new Map<string, DeliveryRecord>();
  /** A handler that cannot report an outage runs no trial, because a failure would use up an attempt. */
  readonly #dependenciesWithKnownErrors: Set<string>;
  readonly #falseOutageDetector: FalseOutageDetector = new FalseOutageDetector();
  /** Undefined without `timeoutMs`, and with `ordering`, where a message cannot wait alone. */
  readonly #hangingMessages: HangingMessages | undefined;
  #hasWarnedOfPartialOutage = false;
  /** Failed probes since the last trial began. */
  #failedProbesSinceTrialDelivery = 0;
  /** Whether the latest report of an outage may be the fault of its message. */
  #mayProbeBeAtFault = true;
  #trialDelivery: DeliveryRecord | undefined;
  #retryProbeNow: ((probe: DeliveryRecord) => void) | undefined;
  #concurrencyLimit: number;
  #isAnyDependencyDown = false;
  #isPublishingStalled = false;
  #needsTrialPublish = false;
  readonly #overdueProbeChecks: PollingLoop;
  readonly #nextRampUp: Alarm;

  constructor(options: OutageControllerOptions) {
    this.#options = options;
    this.#dependenciesWithKnownErrors = new Set(options.dependenciesWithKnownErrors);
    const { ordering, timeoutMs } = options.plan;
    if (ordering === 'none' && timeoutMs !== undefined) this.#hangingMessages = new HangingMessages(options.clock);
    this.#concurrencyLimit = options.maxInFlight;
    this.#overdueProbeChecks = new PollingLoop(options.clock, RESULT_OVERDUE_MS, () =>
      this.#requestTrialsForOverdueProbes(),
    );
    this.#nextRampUp = new Alarm(options.clock, () => {
      this.#setConcurrencyLimit(this.#concurrencyLimit * 2);
      options.wake();
    });
    for (const name of options.dependencyNames) {
      this.#dependencyNames.add(name);
      options.dependencies.watch(name, this);
    }
  }

  get isAnyDependencyDown(): boolean {
    return this.#isAnyDependencyDown;
  }

  /** Names of the dependencies that are down. */
  get downDependencies(): readonly string[] {
    return this.#isPublishingStalled ? [...this.#listDownDependencies(), 'output topic'] : this.#listDownDependencies();
  }

  #listDownDependencies(): readonly string[] {
    return [...this.#dependencyNames].filter((name) => this.#options.dependencies.isDown(name));
  }

  /** Restarts at 1 after an outage and doubles with each run that reports none, to protect the dependency. */
  get concurrencyLimit(): number {
    return this.#concurrencyLimit;
  }

  get needsTrialDelivery(): boolean {
    return this.#failedProbesSinceTrialDelivery > 0 && !this.#awaitsTrialResult;
  }

  get #awaitsTrialResult(): boolean {
    const trial = this.#trialDelivery;
    return trial?.state === 'running' && !this.#isOverdue(trial);
  }

  /** Prefers a message that has not reported the outage, unless none arrived between two probes. */
  isTrialCandidate(record: DeliveryRecord): boolean {
    return record.failedOutageProbeCount === 0 || this.#failedProbesSinceTrialDelivery > 1;
  }

  beginTrialDelivery(record: DeliveryRecord): void {
    this.#trialDelivery = record;
    this.#setFailedProbeCount(0);
  }

  /** `retryNow` is called for a waiting probe after a successful trial. Its next result shows whether it is at fault. */
  setRetryProbeCallback(retryNow: (probe: DeliveryRecord) => void): void {
    this.#retryProbeNow = retryNow;
  }

  onTrialDeliveryDue(dependency: string): void {
    if (!this.#dependenciesWithKnownErrors.has(dependency) || this.#awaitsTrialResult) return;
    this.#setFailedProbeCount(this.#failedProbesSinceTrialDelivery + 1);
    this.#options.wake();
  }

  onTrialDeliverySucceeded(dependency: string): void {
    const probe = this.#probeByDependency.get(dependency);
    this.#falseOutageDetector.onOtherMessageSucceeded(probe?.state === 'running' ? [probe] : []);
    if (probe === undefined) return;
    this.#retryProbeNow?.(probe);
    this.#stopProbingWith(probe, undefined);
  }

  /** Whether any probe or trial matches. */
  hasProbeOrTrialDelivery(matches: (record: DeliveryRecord) => boolean): boolean {
    for (const probe of this.#probeByDependency.values()) if (matches(probe)) return true;
    return this.#trialDelivery !== undefined && matches(this.#trialDelivery);
  }

  /** Whether the record may run during the outage, as a probe or a trial. */
  isProbeOrTrialDelivery(record: DeliveryRecord): boolean {
    for (const probe of this.#probeByDependency.values()) if (probe === record) return true;
    return record === this.#trialDelivery;
  }

  /** Reports an outage. The first record to report it is the probe for as long as it stays in memory. */
  reportDependencyDown(dependency: string, record: DeliveryRecord): void {
    if (record.state !== 'delayed') return;
    const { dependencies, pauses } = this.#options;
    this.#dependencyNames.add(dependency);
    this.#dependenciesWithKnownErrors.add(dependency);
    this.#falseOutageDetector.onOutageReported(record);
    dependencies.watch(dependency, this);
    // A subscription that cannot run handlers cannot probe.
    if (!pauses.stopsHandlerRuns && dependencies.reportDown(dependency, this)) {
      this.#probeByDependency.set(dependency, record);
    }
    if (this.#probeByDependency.size > 0) this.#overdueProbeChecks.start();
    // Another subscription may probe it already.
    this.onAvailabilityChanged();
    if (
      this.#mayProbeBeAtFault &&
      record.failedOutageProbeCount > 1 &&
      this.#probeByDependency.get(dependency) === record
    ) {
      this.#requestTrials(dependency);
    }
  }

  /** Releases the probes of a paused subscription, so that another can take over. */
  releaseProbes(): void {
    for (const dependency of this.#probeByDependency.keys()) this.#releaseProbe(dependency);
  }

  /** Learns from an outcome whether a dependency has recovered. Turns an outage that the message caused into a retry. */
  classifyOutcome(record: DeliveryRecord, outcome: Outcome, limits: Limits): Outcome {
    const down = outcome.kind === 'dependency-down' ? outcome.dependency : undefined;
    if (down !== undefined) this.#mayProbeBeAtFault = !hasSteadyProbes(outcome);
    if (down === undefined && this.#concurrencyLimit < this.#options.maxInFlight) {
      this.#setConcurrencyLimit(this.#concurrencyLimit * 2);
    }
    if (record === this.#trialDelivery) this.#endTrialDelivery(record, outcome);
    if (outcome.kind === 'success') this.#onSuccess(record);
    // A probe that fails only for its own key must not keep the other keys waiting.
    const isGeneralOutage = outcome.kind === 'dependency-down' && outcome.scope !== 'key';
    if (this.#probeByDependency.size > 0) this.#stopProbingWith(record, isGeneralOutage ? down : undefined);
    return isGeneralOutage && !this.#isAnyDependencyDown ? this.#classifyNewOutage(record, outcome, limits) : outcome;
  }

  #onSuccess(record: DeliveryRecord): void {
    if (record.failedOutageProbeCount > 0) this.#falseOutageDetector.clear();
    this.#hangingMessages?.onSuccess(record);
  }

  #classifyNewOutage(record: DeliveryRecord, outcome: DependencyDown, limits: Limits): Outcome {
    // A message waits alone in memory, even with a retry topic. Too many would pause the subscription for hours.
    const mayWaitAlone = record.hasTimedOut && limits.hasSpareRoomFor(record);
    const waitAlone = mayWaitAlone ? this.#hangingMessages?.outcomeInsteadOfPause(record, outcome) : undefined;
    if (waitAlone !== undefined) return waitAlone;
    if (this.#hangingMessages?.suggestsPartialOutage(record) === true) this.#warnOnceOfPartialOutage(outcome);
    if (!this.#falseOutageDetector.isFailureCausedByMessage(record)) return outcome;
    if (this.#falseOutageDetector.suggestsPartialOutage) this.#warnOnceOfPartialOutage(outcome);
    return retry(outcome.failure.error ?? outcome.failure.reason);
  }

  #warnOnceOfPartialOutage({ dependency }: DependencyDown): void {
    if (this.#hasWarnedOfPartialOutage) return;
    this.#hasWarnedOfPartialOutage = true;
    this.#options.logger.warn(PARTIAL_OUTAGE_WARNING, { handler: this.#options.plan.name, dependency });
  }

  /** Call when a record will not run in this worker again, however it ended. */
  forget(record: DeliveryRecord): void {
    if (record === this.#trialDelivery) this.#trialDelivery = undefined;
    if (this.#probeByDependency.size > 0) this.#stopProbingWith(record, undefined);
  }

  close(): void {
    this.#overdueProbeChecks.close();
    this.#nextRampUp.close();
  }

  /** Pauses while outgoing messages cannot be published. No probe is needed, because each waiting delivery retries. */
  setPublishingStalled(isStalled: boolean, wantsTrial: boolean): void {
    if (isStalled === this.#isPublishingStalled && wantsTrial === this.#needsTrialPublish) return;
    this.#isPublishingStalled = isStalled;
    this.#needsTrialPublish = wantsTrial;
    this.#updatePause();
    this.#updateAwaitingTrialFlag();
  }

  onAvailabilityChanged(): void {
    const isDown = this.#listDownDependencies().length > 0;
    if (isDown === this.#isAnyDependencyDown) return;
    this.#isAnyDependencyDown = isDown;
    this.#updatePause();
    if (isDown) return this.#updateAwaitingTrialFlag();
    this.#trialDelivery = undefined;
    this.#setFailedProbeCount(0);
    this.#setConcurrencyLimit(1);
    this.#options.wake();
  }

  #setConcurrencyLimit(limit: number): void {
    const { maxInFlight } = this.#options;
    this.#concurrencyLimit = Math.min(limit, maxInFlight);
    if (limit < maxInFlight) this.#nextRampUp.set(RAMP_UP_INTERVAL_MS);
    else this.#nextRampUp.cancel();
  }

  #requestTrialsForOverdueProbes(): void {
    for (const [dependency, probe] of this.#probeByDependency) {
      if (this.#isOverdue(probe)) this.#requestTrials(dependency);
    }
  }

  /** The record may also be waiting for a slot that a long job holds. */
  #isOverdue({ startedMs, dueMs }: DeliveryRecord): boolean {
    return this.#options.clock.now() - Math.max(startedMs, dueMs) >= RESULT_OVERDUE_MS;
  }

  #requestTrials(dependency: string): void {
    for (const watcher of this.#options.dependencies.watchersOf(dependency)) watcher.onTrialDeliveryDue(dependency);
  }

  #updatePause(): void {
    // A broker outage pauses every handler, and its stall is already a warning.
    const level = this.#isAnyDependencyDown ? 'warn' : 'info';
    this.#options.pauses.set(
      'outage',
      this.#isAnyDependencyDown || this.#isPublishingStalled,
      { dependenciesDown: this.downDependencies },
      level,
    );
  }

  #endTrialDelivery({ reachedWithoutHandler: reached }: DeliveryRecord, { kind }: Outcome): void {
    this.#trialDelivery = undefined;
    // These messages may not have reached the dependency.
    if (kind === 'skip' || kind === 'poison' || (kind === 'success' && reached !== undefined)) {
      this.#setFailedProbeCount(1);
    }
    if (kind !== 'success') return;
    for (const dependency of this.#listDownDependencies()) {
      if (reached?.includes(dependency) === false) continue;
      for (const watcher of this.#options.dependencies.watchersOf(dependency)) {
        watcher.onTrialDeliverySucceeded(dependency);
      }
    }
  }

  #setFailedProbeCount(count: number): void {
    this.#failedProbesSinceTrialDelivery = count;
    this.#updateAwaitingTrialFlag();
  }

  #updateAwaitingTrialFlag(): void {
    this.#options.pauses.setAwaitingTrialDelivery(
      this.#isAnyDependencyDown ? this.#failedProbesSinceTrialDelivery > 0 : this.#needsTrialPublish,
    );
  }

  #stopProbingWith(record: DeliveryRecord, except: string | undefined): void {
    for (const [dependency, probe] of this.#probeByDependency) {
      if (probe === record && dependency !== except) this.#releaseProbe(dependency);
    }
  }

  #releaseProbe(dependency: string): void {
    this.#probeByDependency.delete(dependency);
    if (this.#probeByDependency.size === 0) this.#overdueProbeChecks.stop();
    this.#options.dependencies.reportRecovered(dependency, this);
  }
}
