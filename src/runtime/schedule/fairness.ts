// Limits concurrency and rate per key or tenant, without delaying other keys. With `ordering`, a delivery arrives here
// only once it is first in its key queue.
import { catchIfPromise, describeValue, toError } from '../../core/base/errors.js';
import type { FairnessMessage } from '../../core/handler/fairness.js';
import { orderKeyOf, keyAsString } from '../../core/message/message-key.js';
import { TokenBucket } from '../../core/base/token-bucket.js';
import type { Clock, Timer } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import type { HandlerPlan } from '../plan/handler-plan.js';

/** A queue counts as full until it drops below this fraction, to avoid pausing and resuming for each message. */
const RESUME_FRACTION = 0.9;
/** Minimum number of tracked keys before idle ones are evicted. */
const MIN_KEYS_BEFORE_EVICTION = 1_000;

export interface FairnessDependencies {
  readonly plan: Pick<HandlerPlan, 'name' | 'fairness' | 'maxLaneMessages'>;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Called when a delivery is admitted. */
  readonly onAdmitted: (record: DeliveryRecord) => void;
  /** Called after the rate limit timer has admitted deliveries. */
  readonly onRateLimitTimer: () => void;
}

/** The quota state of one key. */
interface KeyQuota {
  readonly key: string;
  /** Number of admitted deliveries that wait for a slot. */
  admitted: number;
  running: number;
  waiting: DeliveryRecord[];
  full: boolean;
  readonly tokens: TokenBucket | undefined;
  /** Set while a delivery waits only for the next token. */
  timer: Timer | undefined;
}

export class Fairness {
  readonly #deps: FairnessDependencies;
  readonly #quotas = new Map<string, KeyQuota>();
  /** Holds each record from admission until its run ends. */
  readonly #quotaByRecord = new Map<DeliveryRecord, KeyQuota>();
  #evictionThreshold = MIN_KEYS_BEFORE_EVICTION;
  #fullQuotaCount = 0;
  #waitingCount = 0;
  #waitingBytes = 0;

  constructor(deps: FairnessDependencies) {
    this.#deps = deps;
  }

  /** Number of deliveries that wait for their key's quota. */
  get waitingCount(): number {
    return this.#waitingCount;
  }

  get waitingBytes(): number {
    return this.#waitingBytes;
  }

  /** A key whose quota queue is full, if any. */
  get keyWithFullQueue(): string | undefined {
    if (this.#fullQuotaCount === 0) return undefined;
    for (const { key, full } of this.#quotas.values()) if (full) return key;
    return undefined;
  }

  /** Number of tracked keys. */
  get size(): number {
    return this.#quotas.size;
  }

  /** Admits the record as soon as its key's quota allows. */
  enqueue(record: DeliveryRecord): void {
    const key = this.#keyOf(record);
    if (key === undefined) return this.#deps.onAdmitted(record);
    const quota = this.#quotaFor(key);
    quota.waiting.push(record);
    this.#waitingCount++;
    this.#waitingBytes += record.payloadBytes;
    this.#admitWaiting(quota);
  }

  /** Call when an admitted record starts running. */
  onRunStarted(record: DeliveryRecord): void {
    const quota = this.#quotaByRecord.get(record);
    if (quota === undefined) return;
    quota.admitted--;
    quota.running++;
    quota.tokens?.take(this.#deps.clock.now());
    this.#admitWaiting(quota);
  }

  onRunEnded(record: DeliveryRecord): void {
    const quota = this.#quotaByRecord.get(record);
    if (quota === undefined) return;
    quota.running--;
    this.#releaseQuota(record, quota);
  }

  /** Call when an admitted record will not run. */
  onWithdrawn(record: DeliveryRecord): void {
    const quota = this.#quotaByRecord.get(record);
    if (quota === undefined) return;
    quota.admitted--;
    this.#releaseQuota(record, quota);
  }

  /** Admits a matching record regardless of its quota, because other deliveries depend on it. */
  takeWaiting(matches: (record: DeliveryRecord) => boolean): DeliveryRecord | undefined {
    for (const quota of this.#quotas.values()) {
      const at = quota.waiting.findIndex(matches);
      const [record] = at < 0 ? [] : quota.waiting.splice(at, 1);
      if (record === undefined) continue;
      this.#decrementWaiting(record);
      this.#admit(record, quota);
      this.#admitWaiting(quota);
      return record;
    }
    return undefined;
  }

  removeWaiting(matches: (record: DeliveryRecord) => boolean): readonly DeliveryRecord[] {
    const removed: DeliveryRecord[] = [];
    for (const quota of this.#quotas.values()) {
      const matching = quota.waiting.filter(matches);
      if (matching.length === 0) continue;
      quota.waiting = quota.waiting.filter((record) => !matches(record));
      for (const record of matching) this.#decrementWaiting(record);
      removed.push(...matching);
      this.#admitWaiting(quota);
    }
    return removed;
  }

  #releaseQuota(record: DeliveryRecord, quota: KeyQuota): void {
    this.#quotaByRecord.delete(record);
    this.#admitWaiting(quota);
    if (isIdle(quota) && quota.tokens === undefined) this.#quotas.delete(quota.key);
  }

  /** Admits records up to the quota, then sets the rate limit timer if needed. */
  #admitWaiting(quota: KeyQuota): void {
    while (quota.waiting.length > 0 && this.#hasRoom(quota)) {
      const record = quota.waiting.shift() as DeliveryRecord;
      this.#decrementWaiting(record);
      this.#admit(record, quota);
      this.#deps.onAdmitted(record);
    }
    this.#updateQueueFullFlag(quota);
    this.#setTimer(quota);
  }

  /** Tokens are consumed when a run starts, so one is reserved for each admitted record. */
  #hasRoom(quota: KeyQuota): boolean {
    if (quota.admitted + quota.running >= this.#maxConcurrent) return false;
    return quota.tokens === undefined || quota.tokens.available(this.#deps.clock.now()) > quota.admitted;
  }

  #admit(record: DeliveryRecord, quota: KeyQuota): void {
    quota.admitted++;
    this.#quotaByRecord.set(record, quota);
  }

  #decrementWaiting(record: DeliveryRecord): void {
    this.#waitingCount--;
    this.#waitingBytes -= record.payloadBytes;
  }

  #updateQueueFullFlag(quota: KeyQuota): void {
    const limit = this.#deps.plan.maxLaneMessages * (quota.full ? RESUME_FRACTION : 1);
    const full = quota.waiting.length >= limit;
    if (full === quota.full) return;
    quota.full = full;
    this.#fullQuotaCount += full ? 1 : -1;
  }

  #setTimer(quota: KeyQuota): void {
    const { tokens, waiting, admitted, running } = quota;
    const waitsForTime = waiting.length > 0 && admitted === 0 && running < this.#maxConcurrent;
    if (tokens === undefined || !waitsForTime) {
      quota.timer?.cancel();
      quota.timer = undefined;
      return;
    }
    const { clock, onRateLimitTimer } = this.#deps;
    quota.timer ??= clock.setTimer(tokens.msUntilNextToken(clock.now()), () => {
      quota.timer = undefined;
      this.#admitWaiting(quota);
      onRateLimitTimer();
    });
  }

  get #maxConcurrent(): number {
    return this.#deps.plan.fairness?.maxConcurrent ?? Infinity;
  }

  #quotaFor(key: string): KeyQuota {
    const known = this.#quotas.get(key);
    if (known !== undefined) return known;
    this.#evictIdle();
    const { plan, clock } = this.#deps;
    const perSecond = plan.fairness?.ratePerSecond;
    const rate = perSecond === undefined ? undefined : { perSecond, burst: Math.max(1, perSecond) };
    const tokens = rate && new TokenBucket(rate, clock.now());
    const created = { key, admitted: 0, running: 0, waiting: [], full: false, tokens, timer: undefined };
    this.#quotas.set(key, created);
    return created;
  }

  /** Evicts idle keys whose bucket is full. New keys trigger this, so no timer is needed. */
  #evictIdle(): void {
    if (this.#quotas.size < this.#evictionThreshold) return;
    const nowMs = this.#deps.clock.now();
    for (const [key, quota] of this.#quotas)
      if (isIdle(quota) && quota.tokens?.isFull(nowMs) !== false) this.#quotas.delete(key);
    this.#evictionThreshold = Math.max(MIN_KEYS_BEFORE_EVICTION, 2 * this.#quotas.size);
  }

  #keyOf(record: DeliveryRecord): string | undefined {
    const { plan, logger } = this.#deps;
    const by = plan.fairness?.by;
    if (by === undefined) return orderKeyOf(record.message);
    try {
      const key: unknown = by(messageOf(record));
      if (key === undefined || typeof key === 'string') return key;
      catchIfPromise(key);
      throw new TypeError(`"fairness.by" must return a string or undefined, got ${describeValue(key)}`);
    } catch (error) {
      const fields = { ...record.lineFields(plan.name), error: toError(error) };
      logger.error('"fairness.by" failed; using the message\'s ordering key or key instead', fields);
      return orderKeyOf(record.message);
    }
  }
}

function isIdle({ admitted, running, waiting }: KeyQuota): boolean {
  return admitted + running + waiting.length === 0;
}

function messageOf({ message, originTopic: topic }: DeliveryRecord): FairnessMessage {
  const { key, orderingKey, properties } = message;
  return { topic, key: keyAsString(key), orderingKey, properties };
}
