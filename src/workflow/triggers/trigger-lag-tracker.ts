// Tracks why this worker is behind on the topics that signal or cancel a workflow type, and tells the other workers. No
// barrier can be published to those topics. Either the broker confirms that their messages are acknowledged, or every
// worker vouches for its share.
import { minutes, seconds } from '../../core/base/options.js';
import { Alarm } from '../../core/base/async/timers.js';
import type { Delivery } from '../../core/handler/delivery.js';
import type { Outcome } from '../../core/outcome/outcome.js';
import { DEFAULT_REDELIVERY_POLICY } from '../../core/outcome/redelivery-policy.js';
import { HandlerDelivery } from '../../handlers/invoke/handler-run.js';
import { SHARED_LIST_RETRY_MS } from '../storage/internal/shared-list.js';
import type { IntakeDependencies } from '../intake/intake-dependencies.js';
import { SharedLags, isVoucher, type OwnedLag, type TriggerLag } from './shared-lags.js';
import { SilentWorkers } from './silent-workers.js';
import { TriggerConnections } from './trigger-connections.js';
import { oldestForwardedMs } from './trigger-forwarding.js';
import { TriggerPositions, type PositionSource } from './trigger-positions.js';
import { TriggerVouching } from './trigger-vouching.js';

/** A backlog counts as read once no late message has arrived for this long. */
const QUIET_TIME_UNTIL_CAUGHT_UP_MS = seconds(2);
const LATE_MESSAGE_THRESHOLD_MS = seconds(1);
/** Longer than the pause of a subscription between two probes of a store that is down. */
const RETRYING_MESSAGE_TTL_MS = minutes(2);
/** Longer than any deferral of a trigger message. */
const DEFERRED_MESSAGE_TTL_MS = seconds(15);
const SHARE_INTERVAL_MS = seconds(1);
const SHARED_LAG_TTL_MS = seconds(10);
const MAX_LAGS = 1_000;
/** A start or a shutdown cannot wait for a timer, so it repeats a write that has met another worker's at once. */
const MAX_IMMEDIATE_WRITES = 5;

export type TriggerLagDependencies = Pick<IntakeDependencies, 'records' | 'clock' | 'logger' | 'versions'> & {
  readonly owner: string;
  readonly scanIntervalMs: number;
};

/** A delayed message counts from its delivery time. */
export function publishedMsOf(message: Delivery): number {
  return Math.max(message.publishTimeMs, HandlerDelivery.recordAndRunOf(message).record.message.deliverAtMs ?? 0);
}

export class TriggerLagTracker {
  /** The handlers of the topics that send signals or cancellations. */
  readonly handlers: Set<string> = new Set();
  readonly #workflow: string;
  readonly #deps: TriggerLagDependencies;
  /** By paused handler, by partition with late messages, and by message that waits for a retry. */
  readonly #lags: Map<string, TriggerLag> = new Map();
  readonly #messagesInProgress: Set<Delivery> = new Set();
  readonly #shared: SharedLags;
  readonly #positions: TriggerPositions;
  readonly #vouching: TriggerVouching;
  readonly #silentWorkers: SilentWorkers = new SilentWorkers();
  readonly #connections: TriggerConnections;
  readonly #nextShare: Alarm;
  #isSharing = false;
  /** The store does not have this worker's latest entries. */
  #hasChanged = false;
  #startedMs = Infinity;

  constructor(workflow: string, deps: TriggerLagDependencies) {
    this.#workflow = workflow;
    this.#deps = deps;
    const { clock, records, owner, scanIntervalMs } = deps;
    this.#shared = new SharedLags(records.quiet, workflow, owner);
    this.#positions = new TriggerPositions(clock);
    this.#vouching = new TriggerVouching({
      clock,
      pollTimers: records.traits.pollTimers ?? clock,
      scanIntervalMs,
      positions: this.#positions,
      // The scan reports an outage of the store.
      poll: () => this.#readOthers().catch(() => undefined),
      onChanged: () => this.#shareSoon(),
      onBrokerOutage: () => this.#silentWorkers.onOutage(),
    });
    this.#connections = new TriggerConnections(clock, QUIET_TIME_UNTIL_CAUGHT_UP_MS);
    this.#nextShare = new Alarm(clock, () => void this.#share());
  }

  /** Call before the subscriptions open, so that the other workers know this one before it holds a message. */
  async register(): Promise<void> {
    if (!(await this.#writeNow())) this.#shareSoon();
  }

  onSubscribed(handler: string, subscription: PositionSource): void {
    if (this.handlers.has(handler)) this.#positions.add(subscription);
  }

  /** Call once the subscriptions are open. */
  start(): void {
    this.#startedMs = this.#deps.clock.now();
    this.#vouching.start();
  }

  /** The other workers need a moment to write their lags. A call that keeps failing must not cause a constant lag. */
  onStoreRecovered(): void {
    const nowMs = this.#deps.clock.now();
    if (nowMs - this.#startedMs > 2 * QUIET_TIME_UNTIL_CAUGHT_UP_MS) this.#startedMs = nowMs;
  }

  onPauseChanged(handler: string, isPaused: boolean): void {
    if (!this.handlers.has(handler)) return;
    const behindMs = this.#ownLags().flatMap(({ ids, publishedMs }) => (ids === undefined ? publishedMs : []));
    const publishedMs = Math.min(this.#deps.clock.now(), ...behindMs);
    this.#setLag(handler, { reason: 'paused', publishedMs }, isPaused ? Infinity : QUIET_TIME_UNTIL_CAUGHT_UP_MS);
  }

  onConnectionChanged(handler: string, topic: string, isConnected: boolean): void {
    if (this.handlers.has(handler)) this.#connections.onChanged(`${handler} ${topic}`, isConnected);
  }

  /** A barrier that has waited for the broker may have been sent before its sender noticed the outage. */
  isStaleBarrier(publishedMs: number): boolean {
    return this.#connections.lag !== undefined && this.#deps.clock.now() - publishedMs >= LATE_MESSAGE_THRESHOLD_MS;
  }

  /** A message whose statement is slow counts as a lag, so that no voucher covers it. */
  async whileHandling(message: Delivery, handling: Promise<Outcome>): Promise<Outcome> {
    this.#messagesInProgress.add(message);
    try {
      return await handling;
    } finally {
      this.#messagesInProgress.delete(message);
    }
  }

  /** @param ids the workflows that the message addresses */
  onMessageHandled(message: Delivery, { kind }: Outcome, ids: readonly string[]): void {
    const { id, originId, attempt, maxDeliveries } = message;
    const publishedMs = publishedMsOf(message);
    const key = `${id.topic} ${originId}`;
    // The default policy is the upper bound, so that one bad message cannot delay timeouts forever.
    const { maxDeliveries: limit, backoff } = DEFAULT_REDELIVERY_POLICY;
    const retrying = { reason: 'retrying a message', publishedMs, ids } as const;
    if (kind === 'dependency-down') this.#setLag(key, { reason: 'store outage', publishedMs }, RETRYING_MESSAGE_TTL_MS);
    else if (kind === 'defer') this.#setLag(key, { reason: 'forwarding', publishedMs }, DEFERRED_MESSAGE_TTL_MS);
    else if (kind === 'retry' && attempt < Math.min(limit, maxDeliveries)) {
      this.#setLag(key, retrying, backoff(attempt - 1, () => 1) + RETRYING_MESSAGE_TTL_MS);
    }
    // The messages that waited behind this one follow now.
    else if (attempt > 1) this.#setLag(key, retrying, QUIET_TIME_UNTIL_CAUGHT_UP_MS);
    else {
      const wasLagging = this.#lags.delete(key);
      if (wasLagging || this.#deps.clock.now() - publishedMs >= LATE_MESSAGE_THRESHOLD_MS) {
        this.#setLag(id.topic, { reason: 'catching up', publishedMs }, QUIET_TIME_UNTIL_CAUGHT_UP_MS);
      }
    }
  }

  /** Returns the lags of all workers. @param dueMs the latest timer that waits. @throws store errors */
  async readLags(dueMs: number): Promise<readonly TriggerLag[]> {
    const sinceMs = this.#startedMs;
    const expiresAtMs = this.#startedMs + QUIET_TIME_UNTIL_CAUGHT_UP_MS;
    if (this.#deps.clock.now() < expiresAtMs) return [{ reason: 'starting', publishedMs: 0, sinceMs, expiresAtMs }];
    const areAcknowledged = await this.#positions.areAcknowledged();
    if (!areAcknowledged) this.#vouching.request(dueMs);
    const others = await this.#readOthers();
    const lags = [
      ...(areAcknowledged ? this.#currentLagsOf(others) : this.#lagsUntilVouched(others)),
      ...this.#ownLags(),
    ];
    const disconnection = this.#connections.lag;
    if (disconnection !== undefined) lags.push(disconnection);
    // Read last, because a worker ends its lag once it has forwarded the message.
    const publishedMs = await oldestForwardedMs(this.#workflow, this.#deps);
    if (publishedMs !== undefined) {
      lags.push({ reason: 'forwarding', publishedMs, sinceMs: Math.max(sinceMs, publishedMs), expiresAtMs: Infinity });
    }
    return lags;
  }

  close(): void {
    this.#vouching.close();
    this.#nextShare.close();
  }

  /** Call after `close`, once the subscriptions are closed. If this fails, the worker counts as silent. */
  async leave(): Promise<void> {
    this.#lags.clear();
    await this.#writeNow();
  }

  async #readOthers(): Promise<readonly OwnedLag[]> {
    try {
      const others = await this.#shared.readOthers();
      this.#silentWorkers.onRead(others, this.#deps.clock.now());
      this.#vouching.renewIfNeeded(others);
      return others;
    } catch (error) {
      this.#silentWorkers.onOutage();
      throw error;
    }
  }

  #currentLagsOf(others: readonly OwnedLag[]): readonly TriggerLag[] {
    return others.filter((lag) => !isVoucher(lag) && lag.expiresAtMs > this.#deps.clock.now());
  }

  #lagsUntilVouched(others: readonly OwnedLag[]): readonly TriggerLag[] {
    const nowMs = this.#deps.clock.now();
    const counted = this.#silentWorkers.select(others, nowMs);
    return [
      ...counted.map((lag) => (isVoucher(lag) ? this.#silentWorkers.toLag(lag, nowMs) : lag)),
      this.#vouching.lag,
    ];
  }

  #setLag(key: string, lag: Omit<TriggerLag, 'sinceMs' | 'expiresAtMs'>, forMs: number): void {
    const nowMs = this.#deps.clock.now();
    const earlier = this.#lags.get(key);
    if (earlier === undefined && lag.ids !== undefined && this.#lags.size >= MAX_LAGS) return;
    this.#lags.set(key, { ...lag, sinceMs: earlier?.sinceMs ?? nowMs, expiresAtMs: nowMs + forMs });
    this.#shareSoon();
  }

  #shareSoon(): void {
    if (!this.#isSharing) this.#nextShare.set(0);
    this.#isSharing = true;
    this.#hasChanged = true;
  }

  #ownLags(): readonly TriggerLag[] {
    const nowMs = this.#deps.clock.now();
    for (const [key, { expiresAtMs }] of this.#lags) if (expiresAtMs <= nowMs) this.#lags.delete(key);
    const publishedMs = Math.min(...this.#messagesInProgress.values().map(publishedMsOf));
    if (nowMs - publishedMs < LATE_MESSAGE_THRESHOLD_MS) return [...this.#lags.values()];
    // An old message of a backlog has not held any timer for that long.
    const sinceMs = Math.max(publishedMs, nowMs - RETRYING_MESSAGE_TTL_MS);
    return [...this.#lags.values(), { reason: 'catching up', publishedMs, sinceMs, expiresAtMs: Infinity }];
  }

  /** Repeats until the store has the latest voucher, and says that this worker has no lags. */
  async #share(): Promise<void> {
    const lags = this.#ownLags();
    this.#hasChanged = false;
    // The scan reports an outage of the store.
    const isWritten = await this.#write(lags).catch(() => undefined);
    this.#isSharing = isWritten !== true || this.#hasChanged || lags.length > 0;
    if (this.#isSharing) this.#nextShare.set(isWritten === false ? SHARED_LIST_RETRY_MS : SHARE_INTERVAL_MS);
  }

  /** @returns whether the store has the entries */
  async #writeNow(): Promise<boolean> {
    let isWritten: boolean | undefined = false;
    for (let tries = 0; isWritten === false && tries < MAX_IMMEDIATE_WRITES; tries++) {
      isWritten = await this.#write([]).catch(() => undefined);
    }
    return isWritten === true;
  }

  #write(lags: readonly TriggerLag[]): Promise<boolean> {
    const nowMs = this.#deps.clock.now();
    const own = [...lags.map((lag) => ({ ...lag, expiresAtMs: nowMs + SHARED_LAG_TTL_MS })), this.#vouching.voucher];
    return this.#shared.write(own, (others) => this.#silentWorkers.select(others, nowMs));
  }
}
