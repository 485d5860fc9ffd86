// Tracks the conditions that stop progress. A condition is logged and listed once it has outlasted a grace period.
import type { Clock, Timer } from '../ports/clock.js';
import type { Logger } from '../ports/logger.js';
import type { StallHealth } from '../ports/runtime-view.js';
import type { RuntimeStall, StallReporter } from '../ports/stall-slot.js';
import { LimitedLogger } from './limited-logger.js';

/** Longer than a topic unload, and short enough to report a stall within 10 s, detection included. */
export const STALL_GRACE_MS = 5_000;
/** One broker outage stalls every partition at once. */
const MAX_LOG_REPEATS = 10;

interface Entry {
  readonly stall: RuntimeStall;
  readonly startedMs: number;
  grace: Timer;
}

export class StallRegistry implements StallReporter<RuntimeStall> {
  readonly #clock: Clock;
  readonly #logger: LimitedLogger;
  readonly #inGrace = new Set<Entry>();
  readonly #reported = new Set<Entry>();
  #closed = false;

  constructor(clock: Clock, logger: Logger) {
    this.#clock = clock;
    this.#logger = new LimitedLogger({ logger, clock, maxRepeats: MAX_LOG_REPEATS });
  }

  /** @returns the function that ends the stall. Calling it twice is allowed. */
  stalled(stall: RuntimeStall): () => void {
    if (this.#closed) return () => undefined;
    const grace = this.#clock.setTimer(stall.graceMs ?? STALL_GRACE_MS, () => this.#report(entry));
    const entry: Entry = { stall, startedMs: this.#clock.elapsedMs(), grace };
    this.#inGrace.add(entry);
    return () => this.#end(entry);
  }

  /** The stalls that have outlasted the grace period, oldest first. */
  list(): readonly StallHealth[] {
    return [...this.#reported].map((entry) => {
      return { ...scopeOf(entry.stall), reason: entry.stall.error.message, durationMs: this.#durationMs(entry) };
    });
  }

  /** Drops every stall without logging a recovery, and ignores new ones. */
  close(): void {
    this.#closed = true;
    for (const { grace } of this.#inGrace) grace.cancel();
    this.#inGrace.clear();
    this.#reported.clear();
    this.#logger.close();
  }

  #isReportedElsewhere({ kind, topic, subscription }: RuntimeStall): boolean {
    return [...this.#reported, ...this.#inGrace].some(
      ({ stall }) =>
        stall.fallback !== true && stall.kind === kind && stall.topic === topic && stall.subscription === subscription,
    );
  }

  #report(entry: Entry): void {
    if (entry.stall.fallback === true && this.#isReportedElsewhere(entry.stall)) {
      entry.grace = this.#clock.setTimer(STALL_GRACE_MS, () => this.#report(entry));
      return;
    }
    this.#inGrace.delete(entry);
    this.#reported.add(entry);
    this.#logger.warn('progress stalled', { ...scopeOf(entry.stall), error: entry.stall.error });
  }

  #end(entry: Entry): void {
    entry.grace.cancel();
    this.#inGrace.delete(entry);
    if (!this.#reported.delete(entry)) return;
    this.#logger.info('stall ended', { ...scopeOf(entry.stall), durationMs: this.#durationMs(entry) });
  }

  #durationMs({ startedMs }: Entry): number {
    return Math.round(this.#clock.elapsedMs() - startedMs);
  }
}

function scopeOf({ kind, handler, topic, subscription }: RuntimeStall): Omit<StallHealth, 'reason' | 'durationMs'> {
  return { kind, handler, topic, subscription };
}
