// Acquires leadership of an outbox, then claims, publishes and deletes its rows. Any store error ends the leadership,
// and the relay restarts from the table's state. A worker that cannot reach the broker stays out until it can.
import { exponentialBackoff } from '../../core/outcome/backoff.js';
import { PulseworkError, isClosedError, toError } from '../../core/base/errors.js';
import { seconds } from '../../core/base/options.js';
import { Alarm } from '../../core/base/async/timers.js';
import { outboxRecordBytes } from '../../core/formats/outbox-size.js';
import type { Clock } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';
import type { OutboxLead, OutboxStore, OutboxSummary } from '../../ports/outbox-store.js';
import { BuiltInTraits } from '../../ports/store-traits.js';
import type { OutboxHealth } from '../../ports/runtime-view.js';
import { OperationStallTracker } from '../../ports/operation-stall-tracker.js';
import { setOutboxTraceSource } from '../effects/outbox-tracing.js';
import type { TelemetryHost } from '../hooks/telemetry-host.js';
import { BrokerProbe } from './broker-probe.js';
import { OutboxDispatcher } from './outbox-dispatcher.js';
import { OutboxSender, type OutboxSenderDependencies } from './outbox-sender.js';

/** The interval for polling the table and for trying to become leader. A leadership lease needs at least 3 s. */
const POLL_INTERVAL_MS = 1_000;
/** A leader that has published none of its rows for this long checks that it can reach the broker. */
const NO_PROGRESS_LIMIT_MS = seconds(10);
/** Maximum number of rows that one claim locks. */
const MAX_ROWS_PER_CLAIM = 512;
/** The summary reported by a standby. */
const EMPTY_SUMMARY: OutboxSummary = { waiting: 0, oldestMs: undefined, refused: 0 };
/** Backoff after a store error. */
const storeErrorBackoff = exponentialBackoff({ minMs: 200, maxMs: seconds(10), jitter: 'equal' });

export interface OutboxRelayDependencies extends OutboxSenderDependencies {
  readonly telemetry: TelemetryHost;
  readonly store: OutboxStore;
  /** Set by the test kit. */
  readonly connectStore?: ((store: OutboxStore) => OutboxStore) | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly random: () => number;
}

/** This worker cannot reach the broker. */
interface BrokerLoss {
  /** The topic to ask about. */
  readonly topic: string;
  readonly error: Error;
}

export class OutboxRelay {
  readonly #deps: OutboxRelayDependencies;
  readonly #storeStall: OperationStallTracker;
  readonly #brokerStall: OperationStallTracker;
  readonly #probe: BrokerProbe;
  /** The publishes that were in flight when the broker was lost. Resolves with the rows that it stored after all. */
  #abandonedSends: Promise<readonly number[]> | undefined;
  /** Spares the next takeover its check, which a slow broker would fail every time. */
  #hasJustFoundBroker = false;
  #runLoopPromise: Promise<void> | undefined;
  #draining = false;
  /** Whether the loop was woken since it last slept. */
  #wasWoken = false;
  #endSleep: (() => void) | undefined;
  readonly #sleepLimit: Alarm;
  #role: OutboxHealth['role'] = 'standby';
  #failureReason: string | undefined;
  #relayedCount = 0;
  #dispatcher: OutboxDispatcher | undefined;
  #backlogSummary = EMPTY_SUMMARY;

  constructor(deps: OutboxRelayDependencies) {
    this.#deps = { ...deps, store: deps.connectStore?.(deps.store) ?? deps.store };
    const { pollTimers } = BuiltInTraits.of(this.#deps.store);
    this.#sleepLimit = new Alarm(pollTimers ?? deps.clock, () => this.#endSleep?.());
    this.#storeStall = new OperationStallTracker(deps.calls.stalls, { kind: 'storage' });
    this.#brokerStall = new OperationStallTracker(deps.calls.stalls, { kind: 'connection' });
    this.#probe = new BrokerProbe(deps.transport, deps.clock);
    const { store, telemetry } = deps;
    setOutboxTraceSource(store, () => telemetry.contain('contextOf', () => telemetry.workflowHooks.contextOf?.({})));
  }

  start(): void {
    this.#runLoopPromise ??= this.#run();
  }

  health(): OutboxHealth {
    const { store, clock } = this.#deps;
    const { waiting, oldestMs, refused } = this.#backlogSummary;
    return {
      store: store.name,
      role: this.#role,
      reason: this.#failureReason ?? this.#dispatcher?.lastFailure,
      relayed: this.#relayedCount,
      claimed: this.#dispatcher?.pendingRowCount ?? 0,
      waiting,
      refused,
      oldestMs: oldestMs === undefined ? undefined : Math.max(0, clock.now() - oldestMs),
    };
  }

  /** Stops claiming, finishes publishes in flight and releases leadership. The next leader sends the rest. */
  async drain(): Promise<void> {
    this.#draining = true;
    this.#probe.cancelChecks();
    this.#wake();
    await this.#runLoopPromise;
  }

  async #run(): Promise<void> {
    let failures = 0;
    while (!this.#draining) {
      try {
        const lead = await this.#acquireLeadership();
        const loss = lead && (await this.#relayAsLeader(lead, () => (failures = 0)));
        this.#hasJustFoundBroker = false;
        if (lead === undefined && this.#setRole('standby')) {
          this.#deps.logger.info('another process relays the outbox', this.#logFields);
        }
        this.#storeStall.clear();
        await (loss === undefined ? this.#sleep(POLL_INTERVAL_MS) : this.#waitForBroker(loss));
      } catch (error) {
        if (this.#isEndOfShutdown(error)) break;
        this.#storeStall.set(toError(error));
        this.#setRole('failing', toError(error));
        const againInMs = storeErrorBackoff(failures++, this.#deps.random);
        const isExpected = error instanceof PulseworkError && error.code === 'OUTBOX_LEAD_LOST';
        this.#deps.logger[isExpected ? 'warn' : 'error']('outbox relay failed; retrying', {
          ...this.#logFields,
          error: toError(error),
          againInMs,
        });
        await this.#sleep(againInMs);
      }
    }
    if (this.#role === 'leading') this.#setRole('standby');
  }

  /** The runtime closes when a shutdown passes its deadline. The next leader repeats the work. */
  #isEndOfShutdown(error: unknown): boolean {
    return this.#draining && isClosedError(error);
  }

  /** Taking the lead any earlier would only keep it from a worker that can publish. */
  async #waitForBroker({ topic, error }: BrokerLoss): Promise<void> {
    const { store, logger } = this.#deps;
    logger.warn('this process cannot reach the broker, and leaves the outbox to others', { ...this.#logFields, error });
    for (let loss: Error | undefined = error; loss !== undefined;) {
      const stalled = new Error(`the outbox relay cannot reach the broker: ${loss.message}`, { cause: loss });
      this.#setRole('failing', stalled);
      this.#brokerStall.set(stalled);
      // All workers may have lost the broker, and the backlog must still show.
      const readSummary = async (): Promise<OutboxSummary> => (await store.summary?.()) ?? EMPTY_SUMMARY;
      this.#backlogSummary = await this.#callStore('reading the outbox', readSummary).catch(() => this.#backlogSummary);
      await this.#sleep(POLL_INTERVAL_MS);
      loss = this.#draining ? undefined : await this.#probe.check(topic);
    }
    this.#brokerStall.clear();
    this.#hasJustFoundBroker = true;
    this.#backlogSummary = EMPTY_SUMMARY;
    // The former producers hold their names until then.
    if (!this.#draining) await this.#abandonedSends;
  }

  #acquireLeadership(): Promise<OutboxLead | undefined> {
    const { store, calls } = this.#deps;
    return calls.acquire(
      'becoming the leader of the outbox',
      () => store.lead(),
      (lead) => lead?.end(),
      this.#storeDescription,
    );
  }

  /** Ends the leadership on every way out. */
  async #relayAsLeader(lead: OutboxLead, onProgress: () => void): Promise<BrokerLoss | undefined> {
    const sender = new OutboxSender(lead.outboxId, this.#deps);
    const lanes = new OutboxDispatcher({ ...this.#deps, sender, wakeRelay: () => this.#wake() });
    this.#dispatcher = lanes;
    const startedMs = this.#deps.clock.elapsedMs();
    let loss: BrokerLoss | undefined;
    const mustStop = (): boolean => this.#draining || loss !== undefined;
    let nextCheckMs = 0;
    let hasNewRows = true;
    let skippedTopics: readonly string[] = [];
    lead.onNews(() => {
      hasNewRows = true;
      this.#wake();
    });
    try {
      loss = await this.#takeOver(lead, lanes, sender);
      for (let polled = -Infinity; !mustStop();) {
        await this.#persistPublishResults(lead, lanes);
        const isDue = this.#deps.clock.elapsedMs() - polled >= POLL_INTERVAL_MS;
        if (isDue) {
          this.#backlogSummary = await this.#callStore('reading the outbox', () => lead.summary());
          polled = this.#deps.clock.elapsedMs();
          const topic = polled >= nextCheckMs ? lanes.topicWithoutProgressFor(NO_PROGRESS_LIMIT_MS) : undefined;
          if (topic !== undefined) {
            nextCheckMs = polled + NO_PROGRESS_LIMIT_MS;
            // The loop goes on meanwhile, because its calls keep the leadership alive.
            void this.#checkBroker(topic).then((found) => {
              if (lanes.topicWithoutProgressFor(NO_PROGRESS_LIMIT_MS) !== undefined) loss = found;
            });
          }
        }
        if (isDue || hasNewRows || skippedTopics.some((topic) => !lanes.isAtPendingLimit(topic))) {
          hasNewRows = false;
          skippedTopics = lanes.topicsAtPendingLimit;
          // A commit during the claim also sets `hasNewRows`.
          if (await this.#claimRows(lead, lanes, skippedTopics)) hasNewRows = true;
        }
        onProgress();
        // The first round proves little: on a full disk, reading works and deleting fails.
        if (polled - startedMs >= POLL_INTERVAL_MS) this.#storeStall.clear();
        if (!hasNewRows) await this.#sleep(polled + POLL_INTERVAL_MS - this.#deps.clock.elapsedMs());
      }
      // A notification would have brought the rows that were committed just before the shutdown.
      if (loss === undefined && lead.isPolling === true) {
        await this.#persistPublishResults(lead, lanes);
        await this.#claimRows(lead, lanes, lanes.topicsAtPendingLimit);
      }
      return loss;
    } finally {
      this.#probe.cancelChecks();
      await this.#releaseLeadership(lead, lanes, sender, loss);
    }
  }

  /** Resumes the rows of the former leader, unless this worker cannot reach the broker either. */
  async #takeOver(lead: OutboxLead, lanes: OutboxDispatcher, sender: OutboxSender): Promise<BrokerLoss | undefined> {
    await this.#deletePublishedRows(lead, (await this.#abandonedSends) ?? []);
    this.#abandonedSends = undefined;
    const inherited = await this.#callStore('reading the outbox', () => lead.claimed());
    const first = this.#hasJustFoundBroker ? undefined : inherited[0];
    const loss = first && (await this.#checkBroker(sender.destinationTopicOf(first)));
    if (loss !== undefined || this.#draining) return loss;
    lanes.add(inherited);
    const fields = { ...this.#logFields, claimed: lanes.pendingRowCount };
    if (this.#setRole('leading')) this.#deps.logger.info('this process now relays the outbox', fields);
    return undefined;
  }

  async #checkBroker(topic: string): Promise<BrokerLoss | undefined> {
    const error = await this.#probe.check(topic);
    return error && { topic, error };
  }

  /** @returns whether there may be more. */
  async #claimRows(lead: OutboxLead, lanes: OutboxDispatcher, exceptTopics: readonly string[]): Promise<boolean> {
    const options = {
      limit: MAX_ROWS_PER_CLAIM,
      maxBytes: lanes.nextClaimByteLimit,
      exceptTopics,
      nowMs: this.#deps.clock.now(),
    };
    const rows = await this.#callStore('claiming outbox messages', () => lead.claim(options));
    lanes.add(rows);
    return (
      rows.length === MAX_ROWS_PER_CLAIM ||
      rows.reduce((sum, row) => sum + outboxRecordBytes(row), 0) >= options.maxBytes
    );
  }

  /** Stores publish results. Must not overlap a claim, which could take rows behind a rejected row. */
  async #persistPublishResults(lead: OutboxLead, lanes: OutboxDispatcher): Promise<void> {
    await this.#deletePublishedRows(lead, lanes.takePublishedRowIds());
    for (const rejection of lanes.takeRejections()) {
      const details = { reason: rejection.reason, nowMs: this.#deps.clock.now() };
      await this.#callStore('recording a rejected outbox message', () => lead.refuse(rejection.row.id, details));
      rejection.markStored();
    }
  }

  async #deletePublishedRows(lead: OutboxLead, ids: readonly number[]): Promise<void> {
    this.#relayedCount += ids.length;
    if (ids.length > 0) await this.#callStore('deleting published outbox messages', () => lead.delete(ids));
  }

  /** Waits for publishes in flight before releasing leadership, unless the broker is lost. */
  async #releaseLeadership(
    lead: OutboxLead,
    lanes: OutboxDispatcher,
    sender: OutboxSender,
    loss: BrokerLoss | undefined,
  ): Promise<void> {
    const stopped = lanes.stop();
    if (loss === undefined) await stopped;
    // What cannot be deleted now is published again by the next leader.
    await this.#persistPublishResults(lead, lanes).catch(() => undefined);
    if (loss === undefined) await sender.close();
    else this.#abandonedSends = Promise.all([stopped, sender.close()]).then(() => lanes.takePublishedRowIds());
    // Called directly, so that it also happens after the runtime has closed.
    const ended = lead.end();
    await this.#callStore('releasing outbox leadership', () => ended).catch(() => undefined);
    this.#dispatcher = undefined;
    // Only the leader has a current summary.
    this.#backlogSummary = EMPTY_SUMMARY;
  }

  #callStore<T>(what: string, call: () => Promise<T>): Promise<T> {
    return this.#deps.calls.run(what, call, this.#storeDescription);
  }

  get #storeDescription(): string {
    return `the outbox store ${this.#deps.store.name}`;
  }

  #wake(): void {
    this.#wasWoken = true;
    this.#sleepLimit.cancel();
    this.#endSleep?.();
  }

  /** Sleeps until woken, for at most `limitMs`. */
  async #sleep(limitMs: number): Promise<void> {
    if (!this.#wasWoken && !this.#draining) {
      await new Promise<void>((end) => {
        this.#endSleep = end;
        this.#sleepLimit.set(limitMs);
      });
    }
    this.#wasWoken = false;
  }

  /** @returns whether the role changed. */
  #setRole(role: OutboxHealth['role'], reason?: Error): boolean {
    const isNew = this.#role !== role || !this.#hasReportedRole;
    this.#role = role;
    this.#failureReason = reason?.message;
    this.#hasReportedRole = true;
    return isNew;
  }

  /** Makes the initial role count as a change. */
  #hasReportedRole = false;

  get #logFields(): { readonly store: string } {
    return { store: this.#deps.store.name };
  }
}
