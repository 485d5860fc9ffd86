// Keeps a recent backlog of a subscription for health reports and metrics, which cannot wait for the broker.
import { minutes, seconds } from '../../../core/base/options.js';
import type { Clock, Timer } from '../../../ports/clock.js';

const POLL_INTERVAL_MS = seconds(15);
/** Polling stops when nothing has read the backlog for this long. */
const IDLE_TIMEOUT_MS = minutes(5);

interface BacklogSource {
  readonly topic: string;
  backlogEntries(): Promise<number | undefined>;
}

export class BacklogPoller {
  readonly #clock: Clock;
  readonly #sources: () => readonly BacklogSource[];
  /** An unreachable partition keeps its last value, so that an outage does not look like an empty backlog. */
  #backlogByTopic: ReadonlyMap<string, number | undefined> | undefined;
  #lastReadMs = 0;
  #timer: Timer | undefined;
  #state: 'idle' | 'polling' | 'closed' = 'idle';

  constructor(clock: Clock, sources: () => readonly BacklogSource[]) {
    this.#clock = clock;
    this.#sources = sources;
  }

  /** The sum over the partitions that have answered. Undefined before the first answer. The first call starts the polling. */
  read(): number | undefined {
    this.#lastReadMs = this.#clock.elapsedMs();
    if (this.#state === 'idle') void this.#poll();
    if (this.#backlogByTopic === undefined) return undefined;
    const known = [...this.#backlogByTopic.values()].filter((entries) => entries !== undefined);
    return known.length === 0 && this.#backlogByTopic.size > 0
      ? undefined
      : known.reduce((sum, entries) => sum + entries, 0);
  }

  close(): void {
    this.#state = 'closed';
    this.#timer?.cancel();
  }

  async #poll(): Promise<void> {
    this.#state = 'polling';
    const readings = this.#sources().map(async (source) => {
      const entries = await source.backlogEntries().catch(() => undefined);
      return [source.topic, entries ?? this.#backlogByTopic?.get(source.topic)] as const;
    });
    this.#backlogByTopic = new Map(await Promise.all(readings));
    this.#scheduleNext();
  }

  #scheduleNext(): void {
    if (this.#state === 'closed') return;
    this.#timer = this.#clock.setTimer(POLL_INTERVAL_MS, () => {
      if (this.#clock.elapsedMs() - this.#lastReadMs < IDLE_TIMEOUT_MS) void this.#poll();
      else this.#state = 'idle';
    });
  }
}
