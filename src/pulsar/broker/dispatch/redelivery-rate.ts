// Counts redeliveries and their rate in the last full minute, like Pulsar's msgRateRedeliver. Updated lazily.

/** Matches Pulsar's statsUpdateFrequencyInSecs. */
const RATE_PERIOD_SECONDS = 60;

export class RedeliveryRate {
  #total = 0;
  #currentPeriodCount = 0;
  #lastPeriodCount = 0;
  #periodEndsMs: number;

  constructor(nowMs: number) {
    this.#periodEndsMs = nowMs + RATE_PERIOD_SECONDS * 1_000;
  }

  get total(): number {
    return this.#total;
  }

  count(messages: number, nowMs: number): void {
    this.#endPeriod(nowMs);
    this.#total += messages;
    this.#currentPeriodCount += messages;
  }

  /** Returns the rate over the last full minute. */
  perSecond(nowMs: number): number {
    this.#endPeriod(nowMs);
    return this.#lastPeriodCount / RATE_PERIOD_SECONDS;
  }

  #endPeriod(nowMs: number): void {
    if (nowMs < this.#periodEndsMs) return;
    const periods = 1 + Math.floor((nowMs - this.#periodEndsMs) / (RATE_PERIOD_SECONDS * 1_000));
    this.#lastPeriodCount = periods === 1 ? this.#currentPeriodCount : 0;
    this.#currentPeriodCount = 0;
    this.#periodEndsMs += periods * RATE_PERIOD_SECONDS * 1_000;
  }
}
