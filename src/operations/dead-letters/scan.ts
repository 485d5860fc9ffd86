// One pass over the queues of a query: selection, progress and cancellation.
import type { BrowsingTransport } from '../../ports/backlog-browsing.js';
import type { Clock, Timer } from '../../ports/clock.js';
import type { StartPlan } from '../../runtime/plan/start-checks.js';
import { BacklogCursor, type Entry } from './backlog-cursor.js';
import { matcher } from './query.js';
import { TopicDirectory, findQueues } from './queues.js';
import type { StoredLetter } from './stored-letter.js';
import type { DeadLetterProgress, DeadLetterQuery, DeadLetterSnapshot } from './types.js';

const PROGRESS_INTERVAL_MS = 100;
/** An embedded broker answers in microtasks, which would starve timers and I/O. */
export const ENTRIES_PER_TURN = 1_000;

type Counts = Record<keyof DeadLetterProgress, number>;

export class Scan {
  readonly counts: Counts = { total: 0, scanned: 0, selected: 0, completed: 0, failed: 0, skipped: 0 };
  readonly cursors: BacklogCursor[] = [];
  readonly transport: BrowsingTransport;
  readonly directory: TopicDirectory;
  readonly clock: Clock;
  /** Aborts when the caller cancels or `fail` is called. */
  readonly signal: AbortSignal;
  readonly #failure: AbortController = new AbortController();
  readonly #start: StartPlan;
  readonly #query: DeadLetterQuery;
  readonly #matches: (letter: StoredLetter) => boolean;
  readonly #missingIds: Set<string> | undefined;
  #reportedMs: number = -Infinity;
  #lateReport: Timer | undefined;
  #entries = 0;

  constructor(start: StartPlan, transport: BrowsingTransport, query: DeadLetterQuery) {
    this.#start = start;
    this.#query = query;
    this.#matches = matcher(query);
    this.#missingIds = query.ids && new Set(query.ids);
    this.transport = transport;
    this.directory = new TopicDirectory(transport);
    this.clock = start.options.clock;
    this.signal = AbortSignal.any([this.#failure.signal, ...(query.signal ? [query.signal] : [])]);
  }

  get snapshot(): DeadLetterSnapshot {
    return Object.fromEntries(this.cursors.flatMap(({ snapshot }) => Object.entries(snapshot)));
  }

  /** Opens every queue first, so that all of them end at the same moment. Call `close` even if this fails. */
  async open(): Promise<void> {
    const { transport, clock, signal } = this;
    const consumerName = this.#start.context.consumerName('dead-letters');
    const services = { transport, clock, signal, consumerName };
    for (const queue of await findQueues(this.#start, this.#query, this.directory)) {
      const cursor = await BacklogCursor.open(queue, services, this.#query.snapshot).catch((error: unknown) => {
        if (!signal.aborted) throw error;
      });
      if (cursor === undefined) return;
      this.cursors.push(cursor);
      this.counts.total += cursor.total;
    }
  }

  /** Returns undefined at the end of the cursor, once enough letters are selected, or after an abort. */
  next(cursor: BacklogCursor): Promise<Entry | undefined> {
    this.report();
    if (this.#isSatisfied) return Promise.resolve(undefined);
    if (++this.#entries % ENTRIES_PER_TURN > 0) return cursor.next();
    return new Promise((resolve) => this.clock.nextTurn(() => resolve(cursor.next())));
  }

  /** Counts the letter, and returns whether the query selects it. */
  select(letter: StoredLetter): boolean {
    this.counts.scanned += 1;
    if (this.#isSatisfied || !letter.isVisible || !this.#matches(letter)) return false;
    if (this.#missingIds?.delete(letter.id) === false) return false;
    this.counts.selected += 1;
    return true;
  }

  report(): void {
    const { onProgress } = this.#query;
    if (onProgress === undefined) return;
    if (this.clock.elapsedMs() - this.#reportedMs < PROGRESS_INTERVAL_MS) {
      // With a slow handler or a low rate, the next call may be minutes away.
      this.#lateReport ??= this.clock.setTimer(PROGRESS_INTERVAL_MS, () => this.#reportLate());
      return;
    }
    this.#reportedMs = this.clock.elapsedMs();
    onProgress({ ...this.counts });
  }

  /** Stops the scan. `close` throws the first error. */
  fail(error: unknown): void {
    this.#failure.abort(error);
  }

  async close(): Promise<void> {
    this.#lateReport?.cancel();
    await Promise.all(this.cursors.map((cursor) => cursor.close()));
    this.#query.onProgress?.({ ...this.counts });
    this.#failure.signal.throwIfAborted();
  }

  #reportLate(): void {
    this.#lateReport = undefined;
    try {
      this.report();
    } catch (error) {
      this.fail(error);
    }
  }

  get #isSatisfied(): boolean {
    return this.counts.selected === this.#query.limit || this.#missingIds?.size === 0;
  }
}
