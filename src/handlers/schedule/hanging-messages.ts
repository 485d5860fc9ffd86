// Lets a message that hangs wait alone, instead of pausing its handler. This applies once more than three messages have
// reported an outage after their timeout, while later messages succeeded. Each would otherwise pause the handler again.
import type { LRUCache } from 'lru-cache';
import { countedCache } from '../../core/base/bounded.js';
import { hours, minutes } from '../../core/base/options.js';
import { retry, type DependencyDown, type Outcome } from '../../core/outcome/outcome.js';
import { MIN_OUTAGE_PROBE_DELAY_MS } from '../../core/outcome/settlement.js';
import type { Clock } from '../../ports/clock.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import { originOf } from './false-outage-detector.js';

/** The pauses for this many messages in a window are short, and soon show whether a message is at fault. */
const MAX_PAUSING_MESSAGES = 3;
const WINDOW_MS = minutes(10);
/** Around the start of a total outage, some messages hang while others still succeed. This only decides a warning. */
const MIN_PARTIAL_OUTAGE_MS = minutes(2);
/** The message may be valid, and belong to a tenant that is down. It therefore uses no attempts for this long. */
const MAX_WAIT_ALONE_MS = hours(4);
const MAX_RETRY_DELAY_MS = hours(1);
/** Above this limit the oldest message is forgotten, and counts as a new one. */
const MAX_REMEMBERED_MESSAGES = 50_000;

interface Hang {
  readonly sinceMs: number;
  waitsAlone: boolean;
}

export class HangingMessages {
  readonly #clock: Clock;
  /** By origin, which is stable across redeliveries and retry topics. */
  readonly #hangByOrigin: LRUCache<string, Hang> = countedCache(MAX_REMEMBERED_MESSAGES);
  /** When the latest messages began to hang. */
  readonly #latestHangsMs: number[] = [];
  #latestSuccessStartMs = -Infinity;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Whether the message has been waiting alone, and others have succeeded long after it began to hang. */
  suggestsPartialOutage(record: DeliveryRecord): boolean {
    const hang = this.#hangByOrigin.get(originOf(record));
    return hang?.waitsAlone === true && this.#latestSuccessStartMs - hang.sinceMs >= MIN_PARTIAL_OUTAGE_MS;
  }

  onSuccess(record: DeliveryRecord): void {
    if (record.reachedWithoutHandler === undefined) {
      this.#latestSuccessStartMs = Math.max(this.#latestSuccessStartMs, record.startedMs);
    }
    if (record.failedOutageProbeCount > 0) this.#hangByOrigin.delete(originOf(record));
  }

  /**
   * Call when a run that timed out reports an outage of a dependency that is considered up.
   * @returns the outcome that lets only this message wait, or undefined if the report stands
   */
  outcomeInsteadOfPause(record: DeliveryRecord, outage: DependencyDown): Outcome | undefined {
    if (record.startedMs >= this.#latestSuccessStartMs) return undefined;
    const nowMs = this.#clock.now();
    const hang = this.#hangOf(record, nowMs);
    hang.waitsAlone ||= this.#latestHangsMs.filter((ms) => nowMs - ms < WINDOW_MS).length > MAX_PAUSING_MESSAGES;
    if (!hang.waitsAlone) return undefined;
    const waitedMs = nowMs - hang.sinceMs;
    if (waitedMs >= MAX_WAIT_ALONE_MS) return retry(outage.failure.error ?? outage.failure.reason);
    // Each retry holds a slot until its timeout, so the delay doubles for far longer than that of a probe.
    const delayMs = Math.min(waitedMs, MAX_RETRY_DELAY_MS);
    const retryAfterMs = Math.max(outage.retryAfterMs ?? MIN_OUTAGE_PROBE_DELAY_MS, delayMs);
    return { ...outage, scope: 'key', retryAfterMs };
  }

  #hangOf(record: DeliveryRecord, nowMs: number): Hang {
    const origin = originOf(record);
    const known = this.#hangByOrigin.get(origin);
    if (known !== undefined) return known;
    const hang = { sinceMs: nowMs, waitsAlone: false };
    this.#hangByOrigin.set(origin, hang);
    this.#latestHangsMs.push(nowMs);
    if (this.#latestHangsMs.length > MAX_PAUSING_MESSAGES + 1) this.#latestHangsMs.shift();
    return hang;
  }
}
