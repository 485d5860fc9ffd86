// A clock that follows a store's time, so that workers agree on leases and timers although their own clocks differ.
import { seconds } from '../../core/base/options.js';
import { RemoteClockEstimate } from '../../core/base/remote-clock-estimate.js';
import type { Clock, Timer } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';
import { systemClock, monotonicWallClock } from '../../system/system-clock.js';

const SYNC_INTERVAL_MS = seconds(10);

interface TimeSource {
  readonly name: string;
  now?(): Promise<number>;
}

/** Returns `clock` itself if the store cannot tell the time, or if the user chose the clock, as tests do. */
export async function createStoreSyncedClock(store: TimeSource, clock: Clock, logger: Logger): Promise<Clock> {
  if (store.now === undefined || clock !== systemClock) return clock;
  const storeClock = new StoreClock(store as Required<TimeSource>, clock, logger);
  await storeClock.sync();
  return storeClock;
}

export class StoreClock implements Clock {
  readonly #store: Required<TimeSource>;
  readonly #localClock: Clock;
  readonly #logger: Logger;
  readonly #storeTime: RemoteClockEstimate;
  readonly #now: () => number;
  /** The local clock at the latest call of `now`, which reads it only once. */
  #elapsedMs: number;
  #nextSyncMs = Infinity;
  #isSkewed = false;

  /** Call `sync` before `now`. */
  constructor(store: Required<TimeSource>, localClock: Clock, logger: Logger) {
    this.#store = store;
    this.#localClock = localClock;
    this.#logger = logger;
    this.#storeTime = new RemoteClockEstimate(localClock);
    this.#elapsedMs = localClock.elapsedMs();
    this.#now = monotonicWallClock(
      () => this.#storeTime.now(this.#elapsedMs),
      () => this.#elapsedMs,
    );
  }

  /** Refreshes the estimate in the background, so the clock has no timer to close. */
  now(): number {
    this.#elapsedMs = this.#localClock.elapsedMs();
    // The store's other calls report an outage, and the estimate stays good meanwhile.
    if (this.#elapsedMs >= this.#nextSyncMs) this.sync().catch(() => undefined);
    return this.#now();
  }

  elapsedMs(): number {
    return this.#localClock.elapsedMs();
  }

  setTimer(delayMs: number, run: () => void): Timer {
    return this.#localClock.setTimer(delayMs, run);
  }

  nextTurn(run: () => void): void {
    this.#localClock.nextTurn(run);
  }

  async sync(): Promise<void> {
    this.#nextSyncMs = Infinity;
    try {
      await this.#storeTime.sync(() => this.#store.now());
    } finally {
      this.#nextSyncMs = this.#localClock.elapsedMs() + SYNC_INTERVAL_MS;
    }
    const { skewMs } = this.#storeTime;
    if (this.#isSkewed === (skewMs !== 0)) return;
    this.#isSkewed = skewMs !== 0;
    const fields = { store: this.#store.name, skewMs };
    if (!this.#isSkewed) this.#logger.info('clock skew between this worker and the store has ended', fields);
    else {
      this.#logger.warn(
        "clock skew between this worker and the store; workflows follow the store's time; synchronise both clocks",
        fields,
      );
    }
  }
}
