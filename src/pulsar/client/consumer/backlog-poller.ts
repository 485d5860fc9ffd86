// Keeps a recent backlog of a subscription for health reports and metrics, which cannot wait for the broker.
import { minutes, seconds } from '../../../core/base/options.js';
import {
  CheckScheduler,
  IDLE_CHECK_INTERVAL_MS,
  type CheckResult,
  type ScheduledCheck,
} from '../../../core/client/check-scheduler.js';
import type { Clock } from '../../../ports/clock.js';

const POLL_INTERVAL_MS = seconds(15);
/** A reading that this poller requested is about one pause old at the next poll. */
const TIMER_TOLERANCE_MS = 10;
/** Polling stops when nothing has read the backlog for this long. */
const STOP_POLLING_AFTER_IDLE_MS = minutes(5);

export interface BacklogReading {
  readonly entries: number;
  /** Whether the consumer may hold some of them. */
  readonly isHeld: boolean;
  /** In the clock's elapsed time. */
  readonly atMs: number;
}

interface BacklogSource {
  /** From any request. An unreachable partition keeps it, so that an outage does not look like an empty backlog. */
  readonly lastBacklog: BacklogReading | undefined;
  /** Updates `lastBacklog`. */
  fetchBacklogEntryCount(): Promise<unknown>;
}

export class BacklogPoller {
  readonly #clock: Clock;
  readonly #getSources: () => readonly BacklogSource[];
  readonly #polls: ScheduledCheck;
  #lastReadMs = 0;
  #hasPolled = false;
  #totalAtLastPoll: number | undefined;
  #state: 'idle' | 'polling' | 'closed' = 'idle';

  constructor(clock: Clock, getSources: () => readonly BacklogSource[]) {
    this.#clock = clock;
    this.#getSources = getSources;
    this.#polls = CheckScheduler.of(clock).add({
      minPauseMs: POLL_INTERVAL_MS,
      maxPauseMs: IDLE_CHECK_INTERVAL_MS,
      run: (pauseMs) => this.#pollIfRead(pauseMs),
    });
  }

  /** The sum over the partitions that have answered. Undefined before the first answer. The first call starts the polling. */
  readCachedBacklog(): number | undefined {
    this.#lastReadMs = this.#clock.elapsedMs();
    if (this.#state === 'idle') void this.#start();
    return this.#hasPolled ? this.#total() : undefined;
  }

  onMessagesArrived(): void {
    if (this.#state === 'polling') this.#polls.wake();
  }

  close(): void {
    this.#state = 'closed';
    this.#polls.close();
  }

  async #start(): Promise<void> {
    this.#state = 'polling';
    await this.#poll(this.#getSources());
    this.#polls.wake();
  }

  async #pollIfRead(pauseMs: number): Promise<CheckResult> {
    const nowMs = this.#clock.elapsedMs();
    if (nowMs - this.#lastReadMs >= STOP_POLLING_AFTER_IDLE_MS) {
      this.#state = 'idle';
      return 'finished';
    }
    // The other checks of an idle consumer may have asked already.
    const isDue = ({ lastBacklog }: BacklogSource): boolean =>
      pauseMs === POLL_INTERVAL_MS || nowMs - (lastBacklog?.atMs ?? -Infinity) >= pauseMs - TIMER_TOLERANCE_MS;
    const before = this.#totalAtLastPoll;
    await this.#poll(this.#getSources().filter(isDue));
    const isHolding = this.#getSources().some(({ lastBacklog }) => lastBacklog?.isHeld === true);
    return isHolding || this.#totalAtLastPoll !== before ? 'active' : 'unchanged';
  }

  async #poll(sources: readonly BacklogSource[]): Promise<void> {
    await Promise.allSettled(sources.map((source) => source.fetchBacklogEntryCount()));
    this.#hasPolled = true;
    this.#totalAtLastPoll = this.#total();
  }

  #total(): number | undefined {
    const sources = this.#getSources();
    const known = sources.flatMap(({ lastBacklog }) => lastBacklog?.entries ?? []);
    return known.length === 0 && sources.length > 0 ? undefined : known.reduce((sum, entries) => sum + entries, 0);
  }
}
