// Limits concurrency and rate per key or tenant, without delaying other keys. With `ordering`, a delivery arrives here
// only once it is first in its key queue.
import { catchIfPromise, describeValue, toError } from '../../core/base/errors.js';
import type { FairnessMessage } from '../../core/handler/fairness.js';
import { effectiveOrderingKey, keyAsString, orderingKeyAsString } from '../../core/message/message-key.js';
import { TokenBucket } from '../../core/base/async/token-bucket.js';
import { copyToOwnBuffer } from '../../core/message/copy-bytes.js';
import { copyUnlessFrozen } from '../../core/message/properties.js';
import type { Clock, Timer } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import type { TelemetryHost } from '../hooks/telemetry-host.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import type { NamedQueue } from './full-buffer.js';

/** A queue counts as full until it drops below this fraction, to avoid pausing and resuming for each message. */
const QUEUE_LOW_WATERMARK_RATIO = 0.9;
/** Minimum number of tracked keys before idle ones are evicted. */
const MIN_KEYS_BEFORE_EVICTION = 1_000;

export interface FairnessDependencies {
  readonly plan: Pick<HandlerPlan, 'name' | 'fairness' | 'maxLaneMessages'>;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly telemetry: Pick<TelemetryHost, 'messageLogger'>;
  /** Called when a delivery is admitted. */
  readonly onAdmitted: (record: DeliveryRecord) => void;
  /** Called after the rate limit timer has admitted deliveries. */
  readonly onRateLimitTimer: () => void;
}

/** The quota state of one key. */
interface KeyQuota {
  readonly key: string;
  /** Number of admitted deliveries that wait for a slot. */
  admittedCount: number;
  runningCount: number;
  waitingRecords: DeliveryRecord[];
  isQueueFull: boolean;
  readonly tokenBucket: TokenBucket | undefined;
  /** Set while a delivery waits only for the next token. */
  nextTokenTimer: Timer | undefined;
}

export class FairnessLimiter {
  readonly #deps: FairnessDependencies;
  readonly #quotaByKey = new Map<string, KeyQuota>();
  /** Holds each record from admission until its run ends. */
  readonly #quotaByRecord = new Map<DeliveryRecord, KeyQuota>();
  #keyCountForNextEviction = MIN_KEYS_BEFORE_EVICTION;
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
    for (const { key, isQueueFull } of this.#quotaByKey.values()) if (isQueueFull) return this.#nameOf(key);
    return undefined;
  }

  *nonEmptyQueues(): Iterable<NamedQueue> {
    for (const { key, waitingRecords } of this.#quotaByKey.values()) {
      if (waitingRecords.length > 0) yield [this.#nameOf(key), waitingRecords];
    }
  }

  /** Admits the record as soon as its key's quota allows. */
  enqueue(record: DeliveryRecord): void {
    const key = this.#fairnessKeyOf(record);
    if (key === undefined) return this.#deps.onAdmitted(record);
    const quota = this.#quotaFor(key);
    quota.waitingRecords.push(record);
    this.#waitingCount++;
    this.#waitingBytes += record.payloadBytes;
    this.#admitWaiting(quota);
  }

  /** Call when an admitted record starts running. */
  onRunStarted(record: DeliveryRecord): void {
    const quota = this.#quotaByRecord.get(record);
    if (quota === undefined) return;
    quota.admittedCount--;
    quota.runningCount++;
    quota.tokenBucket?.take(this.#deps.clock.now());
    this.#admitWaiting(quota);
  }

  onRunEnded(record: DeliveryRecord): void {
    const quota = this.#quotaByRecord.get(record);
    if (quota === undefined) return;
    quota.runningCount--;
    this.#releaseQuota(record, quota);
  }

  /** Call when an admitted record will not run. */
  onAdmittedRecordRemoved(record: DeliveryRecord): void {
    const quota = this.#quotaByRecord.get(record);
    if (quota === undefined) return;
    quota.admittedCount--;
    this.#releaseQuota(record, quota);
  }

  /** Admits a matching record regardless of its quota, because other deliveries depend on it. */
  takeWaiting(matches: (record: DeliveryRecord) => boolean): DeliveryRecord | undefined {
    for (const quota of this.#quotaByKey.values()) {
      const at = quota.waitingRecords.findIndex(matches);
      const [record] = at < 0 ? [] : quota.waitingRecords.splice(at, 1);
      if (record === undefined) continue;
      this.#decrementWaitingCounters(record);
      this.#admit(record, quota);
      this.#admitWaiting(quota);
      return record;
    }
    return undefined;
  }

  removeWaiting(matches: (record: DeliveryRecord) => boolean): readonly DeliveryRecord[] {
    const removed: DeliveryRecord[] = [];
    for (const quota of this.#quotaByKey.values()) {
      const matching = quota.waitingRecords.filter(matches);
      if (matching.length === 0) continue;
      quota.waitingRecords = quota.waitingRecords.filter((record) => !matches(record));
      for (const record of matching) this.#decrementWaitingCounters(record);
      removed.push(...matching);
      this.#admitWaiting(quota);
    }
    return removed;
  }

  #nameOf(key: string): string {
    return this.#deps.plan.fairness?.by === undefined ? orderingKeyAsString(key) : key;
  }

  #releaseQuota(record: DeliveryRecord, quota: KeyQuota): void {
    this.#quotaByRecord.delete(record);
    this.#admitWaiting(quota);
    if (isIdle(quota) && quota.tokenBucket === undefined) this.#quotaByKey.delete(quota.key);
  }

  /** Admits records up to the quota, then sets the rate limit timer if needed. */
  #admitWaiting(quota: KeyQuota): void {
    while (quota.waitingRecords.length > 0 && this.#canAdmit(quota)) {
      const record = quota.waitingRecords.shift() as DeliveryRecord;
      this.#decrementWaitingCounters(record);
      this.#admit(record, quota);
      this.#deps.onAdmitted(record);
    }
    this.#updateQueueFullFlag(quota);
    this.#updateNextTokenTimer(quota);
  }

  /** Tokens are consumed when a run starts, so one is reserved for each admitted record. */
  #canAdmit(quota: KeyQuota): boolean {
    if (quota.admittedCount + quota.runningCount >= this.#maxConcurrentPerKey) return false;
    return (
      quota.tokenBucket === undefined || quota.tokenBucket.availableTokens(this.#deps.clock.now()) > quota.admittedCount
    );
  }

  #admit(record: DeliveryRecord, quota: KeyQuota): void {
    quota.admittedCount++;
    this.#quotaByRecord.set(record, quota);
  }

  #decrementWaitingCounters(record: DeliveryRecord): void {
    this.#waitingCount--;
    this.#waitingBytes -= record.payloadBytes;
  }

  #updateQueueFullFlag(quota: KeyQuota): void {
    const limit = this.#deps.plan.maxLaneMessages * (quota.isQueueFull ? QUEUE_LOW_WATERMARK_RATIO : 1);
    const full = quota.waitingRecords.length >= limit;
    if (full === quota.isQueueFull) return;
    quota.isQueueFull = full;
    this.#fullQuotaCount += full ? 1 : -1;
  }

  #updateNextTokenTimer(quota: KeyQuota): void {
    const { tokenBucket, waitingRecords, admittedCount, runningCount } = quota;
    const waitsForTime = waitingRecords.length > 0 && admittedCount === 0 && runningCount < this.#maxConcurrentPerKey;
    if (tokenBucket === undefined || !waitsForTime) {
      quota.nextTokenTimer?.cancel();
      quota.nextTokenTimer = undefined;
      return;
    }
    const { clock, onRateLimitTimer } = this.#deps;
    quota.nextTokenTimer ??= clock.setTimer(tokenBucket.msUntilNextToken(clock.now()), () => {
      quota.nextTokenTimer = undefined;
      this.#admitWaiting(quota);
      onRateLimitTimer();
    });
  }

  get #maxConcurrentPerKey(): number {
    return this.#deps.plan.fairness?.maxConcurrent ?? Infinity;
  }

  #quotaFor(key: string): KeyQuota {
    const known = this.#quotaByKey.get(key);
    if (known !== undefined) return known;
    this.#evictIdleQuotas();
    const { plan, clock } = this.#deps;
    const perSecond = plan.fairness?.ratePerSecond;
    const rate = perSecond === undefined ? undefined : { perSecond, burst: Math.max(1, perSecond) };
    const tokens = rate && new TokenBucket(rate, clock.now());
    const created: KeyQuota = {
      key,
      admittedCount: 0,
      runningCount: 0,
      waitingRecords: [],
      isQueueFull: false,
      tokenBucket: tokens,
      nextTokenTimer: undefined,
    };
    this.#quotaByKey.set(key, created);
    return created;
  }

  /** Evicts idle keys whose bucket is full. New keys trigger this, so no timer is needed. */
  #evictIdleQuotas(): void {
    if (this.#quotaByKey.size < this.#keyCountForNextEviction) return;
    const nowMs = this.#deps.clock.now();
    for (const [key, quota] of this.#quotaByKey) {
      if (isIdle(quota) && quota.tokenBucket?.isFull(nowMs) !== false) this.#quotaByKey.delete(key);
    }
    this.#keyCountForNextEviction = Math.max(MIN_KEYS_BEFORE_EVICTION, 2 * this.#quotaByKey.size);
  }

  #fairnessKeyOf(record: DeliveryRecord): string | undefined {
    const { plan, telemetry, logger } = this.#deps;
    const by = plan.fairness?.by;
    if (by === undefined) return effectiveOrderingKey(record.message);
    try {
      const key: unknown = by(toFairnessMessage(record));
      if (key === undefined || typeof key === 'string') return key;
      catchIfPromise(key);
      throw new TypeError(`"fairness.by" must return a string or undefined, got ${describeValue(key)}`);
    } catch (error) {
      const log = telemetry.messageLogger(logger, plan.name, record);
      log.error('"fairness.by" failed; using the message\'s ordering key or key instead', { error: toError(error) });
      return effectiveOrderingKey(record.message);
    }
  }
}

function isIdle({ admittedCount, runningCount, waitingRecords }: KeyQuota): boolean {
  return admittedCount + runningCount + waitingRecords.length === 0;
}

function toFairnessMessage({ message, originTopic: topic }: DeliveryRecord): FairnessMessage {
  const { key, orderingKey, properties } = message;
  return {
    topic,
    key: keyAsString(key),
    orderingKey: orderingKey && copyToOwnBuffer(orderingKey),
    properties: copyUnlessFrozen(properties),
  };
}
