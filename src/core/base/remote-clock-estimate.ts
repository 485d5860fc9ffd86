// Estimates another machine's time from readings of its clock. Adjustments of the local clock do not affect it.

/** A smaller difference between two clocks is harmless and hard to measure. */
const TOLERATED_SKEW_MS = 1_000;

/** A subset of `Clock`, because core must not import ports. */
interface LocalClock {
  now(): number;
  elapsedMs(): number;
}

export class RemoteClockEstimate {
  readonly #clock: LocalClock;
  /** The remote time minus the local monotonic time. */
  #remoteMinusMonotonicMs: number;

  constructor(clock: LocalClock) {
    this.#clock = clock;
    this.#remoteMinusMonotonicMs = clock.now() - clock.elapsedMs();
  }

  /** Epoch milliseconds. May decrease after `sync`. */
  now(elapsedMs: number = this.#clock.elapsedMs()): number {
    return elapsedMs + this.#remoteMinusMonotonicMs;
  }

  /** How far the local clock is ahead, or behind if negative. Zero within the tolerance. */
  get skewMs(): number {
    const skewMs = Math.round(this.#clock.now() - this.now());
    return Math.abs(skewMs) < TOLERATED_SKEW_MS ? 0 : skewMs;
  }

  /** Corrects the estimate only as far as the reading proves it wrong, so a slow response adds no error. */
  async sync(read: () => Promise<number>): Promise<void> {
    const sentMs = this.#clock.elapsedMs();
    const remoteMs = await read();
    if (!Number.isFinite(remoteMs)) throw new TypeError(`expected epoch milliseconds, got ${String(remoteMs)}`);
    this.#remoteMinusMonotonicMs = Math.min(
      Math.max(this.#remoteMinusMonotonicMs, remoteMs - this.#clock.elapsedMs()),
      remoteMs - sentMs,
    );
  }
}
