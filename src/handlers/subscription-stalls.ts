// The stalls of one handler: reports those that the runtime sees on any transport, and picks the reason for its health.
import type { LRUCache } from 'lru-cache';
import { countedCache } from '../core/base/bounded.js';
import { withoutPartition } from '../core/message/topic-name.js';
import { subscribesTo } from '../core/message/topic-pattern.js';
import type { Clock } from '../ports/clock.js';
import type { PauseReason, StallHealth } from '../ports/runtime-view.js';
import { exactKindOf, type RuntimeStall } from '../ports/operation-stall-tracker.js';
import type { SubscriptionState } from '../ports/transport.js';
import type { StallRegistry } from '../reporting/stall-registry.js';
import { OperationStalls } from '../ports/operation-stalls.js';
import { STORE_RETRY_DELAY_MS } from './invoke/attempt-recorder.js';
import type { HandlerPlan } from './plan/handler-plan.js';
import { RECEIVE_RETRY_MS } from './receive/receive-retry.js';
import { BACKPRESSURE_REASONS } from './schedule/backpressure-limits.js';

/** A failure that has not recurred within this many retry intervals is over. */
const STALL_TTL_IN_RETRY_INTERVALS = 3;
/** Calls to an idempotency or effect store are retried with their message, at no fixed interval. */
const ASSUMED_STORE_RETRY_INTERVAL_MS = 30_000;

/** Full queues pause a healthy worker too. Its runs may be long, so only this long without progress is a stall. */
const BACKPRESSURE_STALL_THRESHOLD_MS = 60_000;

/** Topic names can be generated at run time. */
const MAX_REMEMBERED_DESTINATIONS = 10_000;

const DESCRIPTION_BY_PAUSE_REASON: Readonly<Record<Exclude<PauseReason, 'operator'>, string>> = {
  outage: 'a dependency is down',
  'held-full': 'the messages waiting for a retry have reached "maxHeld" or "maxHeldBytes"',
  'lane-full': 'too many messages of one key are waiting; see "fullKey" in health',
  'abandoned-runs': 'too many timed-out handlers are still running (more than "concurrency")',
  'broad-failure': 'most messages fail, so the circuit breaker ("deliveryPause") is open',
};

/** The handlers of each runtime. */
const peersByRegistry: WeakMap<StallRegistry, Set<SubscriptionStalls>> = new WeakMap();

export class SubscriptionStalls {
  readonly attemptStoreStalls: OperationStalls;
  readonly crashIsolationStalls: OperationStalls;
  /** The handler's idempotency or effect store. */
  readonly idempotencyOrEffectStoreStalls: OperationStalls;
  readonly #receiveStalls: OperationStalls;
  readonly #plan: HandlerPlan;
  readonly #registry: StallRegistry;
  readonly #peers: Set<SubscriptionStalls>;
  readonly #disconnectedTopics: OperationStalls<string>;
  readonly #pauses: OperationStalls<PauseReason>;
  /** The topics that the handler's settlements have published to. */
  readonly #destinations: LRUCache<string, true> = countedCache(MAX_REMEMBERED_DESTINATIONS);
  #hasDelayedDeliveries = false;

  constructor(plan: HandlerPlan, stalls: StallRegistry, clock: Clock) {
    this.#plan = plan;
    this.#registry = stalls;
    this.#peers = peersByRegistry.get(stalls) ?? new Set();
    peersByRegistry.set(stalls, this.#peers.add(this));
    const ofKind = <Waiter>(kind: RuntimeStall['kind'], retryIntervalMs = 0): OperationStalls<Waiter> =>
      new OperationStalls({
        clock,
        stalls,
        scope: { handler: plan.name, subscription: plan.spec.subscription, kind },
        expiryMs: STALL_TTL_IN_RETRY_INTERVALS * retryIntervalMs,
      });
    this.#disconnectedTopics = ofKind('connection');
    this.#pauses = ofKind('paused');
    this.crashIsolationStalls = ofKind('paused');
    this.attemptStoreStalls = ofKind('storage', STORE_RETRY_DELAY_MS);
    this.idempotencyOrEffectStoreStalls = ofKind('storage', ASSUMED_STORE_RETRY_INTERVAL_MS);
    this.#receiveStalls = ofKind('connection', RECEIVE_RETRY_MS);
  }

  /** Why the handler is stalled. A pause or a slow call is often the symptom of another stall, which takes precedence. */
  get stallReason(): string | undefined {
    const stalls = this.#registry.list().filter((stall, _, all) => this.#isAffectedBy(stall, all));
    return (stalls.find((stall) => !['paused', 'slow-call'].includes(exactKindOf(stall))) ?? stalls[0])?.reason;
  }

  onSubscriptionStateChanged({ topic, state, isFinished = false }: SubscriptionState): void {
    // Under a pattern, `lost` also means that the topic was deleted. Only the transport can tell the difference.
    if (this.#plan.spec.pattern !== undefined) return;
    if (state !== 'lost' || isFinished) return void this.#disconnectedTopics.removeWaiter(topic);
    const error = new Error(`the consumer of ${topic} is disconnected; check the broker and the network`);
    this.#disconnectedTopics.addWaiter(topic, { name: topic, topic, error, fallback: true });
  }

  onPauseChanged(reason: PauseReason, paused: boolean, dependenciesDown: readonly string[]): void {
    this.#pauses.removeWaiter(reason);
    if (!paused || reason === 'operator') return;
    const names = reason === 'outage' ? ` (${dependenciesDown.join(', ') || 'the broker or an output topic'})` : '';
    const error = new Error(`the subscription is paused: ${DESCRIPTION_BY_PAUSE_REASON[reason]}${names}`);
    const graceMs =
      BACKPRESSURE_REASONS.some((each) => each === reason) && !this.#hasDelayedDeliveries
        ? BACKPRESSURE_STALL_THRESHOLD_MS
        : undefined;
    this.#pauses.addWaiter(reason, { name: reason, error, graceMs });
  }

  /** Restarts the stall of a full queue after progress, or with the usual grace period once a message is delayed. */
  updateBackpressure(hasProgressed: boolean, hasDelayed: boolean): void {
    if (!hasProgressed && (!hasDelayed || this.#hasDelayedDeliveries)) return;
    this.#hasDelayedDeliveries = hasDelayed;
    for (const reason of BACKPRESSURE_REASONS) {
      if (this.#pauses.removeWaiter(reason)) this.onPauseChanged(reason, true, []);
    }
  }

  /** From now on, a stall of this topic affects the handler. */
  addDestination(topic: string): void {
    if (!this.#destinations.has(topic)) this.#destinations.set(topic, true);
  }

  receiveFailed(error: Error): void {
    this.#receiveStalls.failed('receive', error);
  }

  close(): void {
    this.#peers.delete(this);
    this.#disconnectedTopics.close();
    this.#pauses.close();
    this.crashIsolationStalls.close();
    this.attemptStoreStalls.close();
    this.idempotencyOrEffectStoreStalls.close();
    this.#receiveStalls.close();
  }

  #publishesTo(topic: string): boolean {
    return [topic, withoutPartition(topic)].some(
      (name) => this.#destinations.has(name) || this.#plan.publishes?.has(name) === true,
    );
  }

  /** If no handler is known to use the topic, any of them may be waiting for it, in `runtime.publisher()` or an outbox. */
  #mayNeedOutput(topic: string, stalls: readonly StallHealth[]): boolean {
    if (this.#publishesTo(topic)) return true;
    const isReportedByHandler = stalls.some(
      (stall) => stall.handler !== undefined && stall.topic === withoutPartition(topic),
    );
    return !isReportedByHandler && ![...this.#peers].some((peer) => peer.#publishesTo(topic));
  }

  #isAffectedBy({ kind, subkind, handler, subscription, topic }: StallHealth, stalls: readonly StallHealth[]): boolean {
    const { name, spec, retry } = this.#plan;
    if (subkind === 'missing-release' || subkind === 'workflow' || subkind === 'stranded-retries') return false;
    if (subkind === 'table') return this.#plan.tables.some((table) => table.topic === topic);
    if (handler !== undefined) return handler === name;
    if (subscription === undefined) {
      return topic === undefined || (kind !== 'publish' && kind !== 'slow-call') || this.#mayNeedOutput(topic, stalls);
    }
    // The topic of a publish stall is the destination, not the source.
    if (topic === undefined || kind === 'publish') return subscription === spec.subscription;
    return [spec, retry?.spec].some(
      (source) =>
        source?.subscription === subscription &&
        (subscribesTo(source, topic) || subscribesTo(source, withoutPartition(topic))),
    );
  }
}
