// Tracks why this worker is behind on the topics that signal or cancel a workflow type, and tells the other workers. No barrier
// can be published to those topics, so their progress is estimated from the publish times of the messages that arrive.
import { minutes, seconds } from '../../core/base/options.js';
import { Alarm } from '../../core/base/timers.js';
import type { Delivery } from '../../core/handler/delivery.js';
import type { Outcome } from '../../core/outcome/outcome.js';
import { DEFAULT_REDELIVERY_POLICY } from '../../core/outcome/redelivery-policy.js';
import { HandlerDelivery } from '../../runtime/invoke/handler-run.js';
import { SHARED_LIST_RETRY_MS } from '../records/shared-list.js';
import type { IntakeDependencies } from './intake-dependencies.js';
import { readOthersLags, writeLags, type LagOwner, type TriggerLag } from './shared-lags.js';
import { TriggerConnections } from './trigger-connections.js';
import { oldestForwardedMs } from './trigger-forwarding.js';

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

export type TriggerLagDependencies = Pick<IntakeDependencies, 'records' | 'clock' | 'logger' | 'versions'> & {
  readonly owner: string;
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
  readonly #connections: TriggerConnections;
  readonly #nextShare: Alarm;
  #isSharing = false;
  #startedMs = Infinity;

  constructor(workflow: string, deps: TriggerLagDependencies) {
    this.#workflow = workflow;
    this.#deps = deps;
    this.#connections = new TriggerConnections(deps.clock, QUIET_TIME_UNTIL_CAUGHT_UP_MS);
    this.#nextShare = new Alarm(deps.clock, () => void this.#share());
  }

  /** Call once the subscriptions are open. */
  start(): void {
    this.#startedMs = this.#deps.clock.now();
  }

  /** The other workers need a moment to write their lags. A call that keeps failing must not cause a constant lag. */
  onStoreRecovered(): void {
    if (this.#deps.clock.now() - this.#startedMs > 2 * QUIET_TIME_UNTIL_CAUGHT_UP_MS) this.start();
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

  /** Returns the lags of all workers. @throws store errors */
  async readLags(): Promise<readonly TriggerLag[]> {
    const sinceMs = this.#startedMs;
    const expiresAtMs = this.#startedMs + QUIET_TIME_UNTIL_CAUGHT_UP_MS;
    if (this.#deps.clock.now() < expiresAtMs) return [{ reason: 'starting', publishedMs: 0, sinceMs, expiresAtMs }];
    const others = await readOthersLags(this.#deps.records.quiet, this.#owner);
    const lags = [...others, ...this.#ownLags()];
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
    this.#nextShare.close();
  }

  get #owner(): LagOwner {
    return { workflow: this.#workflow, owner: this.#deps.owner, nowMs: this.#deps.clock.now() };
  }

  #setLag(key: string, lag: Omit<TriggerLag, 'sinceMs' | 'expiresAtMs'>, forMs: number): void {
    const nowMs = this.#deps.clock.now();
    const earlier = this.#lags.get(key);
    if (earlier === undefined && lag.ids !== undefined && this.#lags.size >= MAX_LAGS) return;
    this.#lags.set(key, { ...lag, sinceMs: earlier?.sinceMs ?? nowMs, expiresAtMs: nowMs + forMs });
    if (!this.#isSharing) this.#nextShare.set(0);
    this.#isSharing = true;
  }

  #ownLags(): readonly TriggerLag[] {
    const nowMs = this.#deps.clock.now();
    for (const [key, { expiresAtMs }] of this.#lags) if (expiresAtMs <= nowMs) this.#lags.delete(key);
    return [...this.#lags.values()];
  }

  /** Repeats until the store says that this worker has no lags. */
  async #share(): Promise<void> {
    const owner = this.#owner;
    const lags = this.#ownLags().map((lag) => ({ ...lag, expiresAtMs: owner.nowMs + SHARED_LAG_TTL_MS }));
    // The scan reports an outage of the store.
    const isWritten = await writeLags(this.#deps.records.quiet, owner, lags).catch(() => undefined);
    this.#isSharing = lags.length + this.#lags.size > 0;
    if (this.#isSharing) this.#nextShare.set(isWritten === false ? SHARED_LIST_RETRY_MS : SHARE_INTERVAL_MS);
  }
}
