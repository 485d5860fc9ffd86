// Limits concurrency and rate per key or tenant, without delaying other keys. With `ordering`, a delivery arrives here
// only once it is first in its lane.
import { containRejection, describeValue, toError } from '../../core/base/errors.js';
import type { FairnessMessage } from '../../core/handler/fairness.js';
import { orderKeyOf, shownKey } from '../../core/message/message-key.js';
import { TokenBucket } from '../../core/base/token-bucket.js';
import type { Clock, Timer } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import type { HandlerPlan } from '../plan/handler-plan.js';

/** A queue counts as full until it drops below this fraction, to avoid pausing and resuming for each message. */
const FULL_UNTIL = 0.9;
/** Minimum number of tracked keys before idle ones are evicted. */
const MIN_SWEEP = 1_000;

export interface FairnessParts {
  readonly plan: Pick<HandlerPlan, 'name' | 'fairness' | 'maxLaneMessages'>;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Called when a delivery is admitted. */
  readonly onTurn: (record: DeliveryRecord) => void;
  /** Called after the rate limit timer has admitted deliveries. */
  readonly onTime: () => void;
}

/** The quota state of one key. */
interface Share {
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
  readonly #parts: FairnessParts;
  readonly #shares = new Map<string, Share>();
  /** Holds each record from admission until its run ends. */
  readonly #shareOf = new Map<DeliveryRecord, Share>();
  #sweepAt = MIN_SWEEP;
  #fullShares = 0;
  #waiting = 0;
  #waitingBytes = 0;

  constructor(parts: FairnessParts) {
    this.#parts = parts;
  }

  /** Number of deliveries that wait for their key's quota. */
  get waiting(): number {
    return this.#waiting;
  }

  get waitingBytes(): number {
    return this.#waitingBytes;
  }

  /** A key whose quota queue is full, if any. */
  get fullKey(): string | undefined {
    if (this.#fullShares === 0) return undefined;
    for (const { key, full } of this.#shares.values()) if (full) return key;
    return undefined;
  }

  /** Number of tracked keys. */
  get size(): number {
    return this.#shares.size;
  }

  /** Admits the record as soon as its key's quota allows. */
  enter(record: DeliveryRecord): void {
    const key = this.#keyOf(record);
    if (key === undefined) return this.#parts.onTurn(record);
    const share = this.#shareFor(key);
    share.waiting.push(record);
    this.#waiting++;
    this.#waitingBytes += record.payloadBytes;
    this.#advance(share);
  }

  /** Call when an admitted record starts running. */
  started(record: DeliveryRecord): void {
    const share = this.#shareOf.get(record);
    if (share === undefined) return;
    share.admitted--;
    share.running++;
    share.tokens?.take(this.#parts.clock.now());
    this.#advance(share);
  }

  ended(record: DeliveryRecord): void {
    const share = this.#shareOf.get(record);
    if (share === undefined) return;
    share.running--;
    this.#left(record, share);
  }

  /** Call when an admitted record will not run. */
  withdrawn(record: DeliveryRecord): void {
    const share = this.#shareOf.get(record);
    if (share === undefined) return;
    share.admitted--;
    this.#left(record, share);
  }

  /** Admits a matching record regardless of its quota, because other deliveries depend on it. */
  takeWaiting(matches: (record: DeliveryRecord) => boolean): DeliveryRecord | undefined {
    for (const share of this.#shares.values()) {
      const at = share.waiting.findIndex(matches);
      const [record] = at < 0 ? [] : share.waiting.splice(at, 1);
      if (record === undefined) continue;
      this.#leavesWait(record);
      this.#admit(record, share);
      this.#advance(share);
      return record;
    }
    return undefined;
  }

  removeWaiting(matches: (record: DeliveryRecord) => boolean): readonly DeliveryRecord[] {
    const removed: DeliveryRecord[] = [];
    for (const share of this.#shares.values()) {
      const gone = share.waiting.filter(matches);
      if (gone.length === 0) continue;
      share.waiting = share.waiting.filter((record) => !matches(record));
      for (const record of gone) this.#leavesWait(record);
      removed.push(...gone);
      this.#advance(share);
    }
    return removed;
  }

  #left(record: DeliveryRecord, share: Share): void {
    this.#shareOf.delete(record);
    this.#advance(share);
    if (isIdle(share) && share.tokens === undefined) this.#shares.delete(share.key);
  }

  /** Admits records up to the quota, then sets the rate limit timer if needed. */
  #advance(share: Share): void {
    while (share.waiting.length > 0 && this.#hasRoom(share)) {
      const record = share.waiting.shift() as DeliveryRecord;
      this.#leavesWait(record);
      this.#admit(record, share);
      this.#parts.onTurn(record);
    }
    this.#updateFull(share);
    this.#setTimer(share);
  }

  /** Tokens are consumed when a run starts, so one is reserved for each admitted record. */
  #hasRoom(share: Share): boolean {
    if (share.admitted + share.running >= this.#maxConcurrent) return false;
    return share.tokens === undefined || share.tokens.available(this.#parts.clock.now()) > share.admitted;
  }

  #admit(record: DeliveryRecord, share: Share): void {
    share.admitted++;
    this.#shareOf.set(record, share);
  }

  #leavesWait(record: DeliveryRecord): void {
    this.#waiting--;
    this.#waitingBytes -= record.payloadBytes;
  }

  #updateFull(share: Share): void {
    const limit = this.#parts.plan.maxLaneMessages * (share.full ? FULL_UNTIL : 1);
    const full = share.waiting.length >= limit;
    if (full === share.full) return;
    share.full = full;
    this.#fullShares += full ? 1 : -1;
  }

  #setTimer(share: Share): void {
    const { tokens, waiting, admitted, running } = share;
    const waitsForTime = waiting.length > 0 && admitted === 0 && running < this.#maxConcurrent;
    if (tokens === undefined || !waitsForTime) {
      share.timer?.cancel();
      share.timer = undefined;
      return;
    }
    const { clock, onTime } = this.#parts;
    share.timer ??= clock.setTimer(tokens.untilNextMs(clock.now()), () => {
      share.timer = undefined;
      this.#advance(share);
      onTime();
    });
  }

  get #maxConcurrent(): number {
    return this.#parts.plan.fairness?.maxConcurrent ?? Infinity;
  }

  #shareFor(key: string): Share {
    const known = this.#shares.get(key);
    if (known !== undefined) return known;
    this.#forgetIdle();
    const { plan, clock } = this.#parts;
    const perSecond = plan.fairness?.ratePerSecond;
    const rate = perSecond === undefined ? undefined : { perSecond, burst: Math.max(1, perSecond) };
    const tokens = rate && new TokenBucket(rate, clock.now());
    const made = { key, admitted: 0, running: 0, waiting: [], full: false, tokens, timer: undefined };
    this.#shares.set(key, made);
    return made;
  }

  /** Evicts idle keys whose bucket is full. New keys trigger this, so no timer is needed. */
  #forgetIdle(): void {
    if (this.#shares.size < this.#sweepAt) return;
    const nowMs = this.#parts.clock.now();
    for (const [key, share] of this.#shares)
      if (isIdle(share) && share.tokens?.isFull(nowMs) !== false) this.#shares.delete(key);
    this.#sweepAt = Math.max(MIN_SWEEP, 2 * this.#shares.size);
  }

  #keyOf(record: DeliveryRecord): string | undefined {
    const { plan, logger } = this.#parts;
    const by = plan.fairness?.by;
    if (by === undefined) return orderKeyOf(record.message);
    try {
      const key: unknown = by(messageOf(record));
      if (key === undefined || typeof key === 'string') return key;
      containRejection(key);
      throw new TypeError(`"fairness.by" must return a string or undefined, got ${describeValue(key)}`);
    } catch (error) {
      const fields = { ...record.lineFields(plan.name), error: toError(error) };
      logger.error('"fairness.by" failed; using the message\'s ordering key or key instead', fields);
      return orderKeyOf(record.message);
    }
  }
}

function isIdle({ admitted, running, waiting }: Share): boolean {
  return admitted + running + waiting.length === 0;
}

function messageOf({ message, originTopic: topic }: DeliveryRecord): FairnessMessage {
  const { key, orderingKey, properties } = message;
  return { topic, key: shownKey(key), orderingKey, properties };
}
