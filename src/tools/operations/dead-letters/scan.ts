// One pass over the queues of a query: selection, progress and cancellation.
import { assertTimeUnits } from '../../../core/handler/mistaken-time.js';
import { groupBy } from '../../../core/base/group-by.js';
import { Alarm } from '../../../core/base/async/timers.js';
import { fullTopicName } from '../../../core/message/topic-name.js';
import type { BrowsingTransport } from '../../../ports/backlog-browsing.js';
import type { Clock } from '../../../ports/clock.js';
import type { StartPlan } from '../../../handlers/plan/start-checks.js';
import type { BacklogCursor } from './backlog-cursor.js';
import { createLetterMatcher } from './query.js';
import { findQueues } from './queues.js';
import { TopicDirectory } from './topic-directory.js';
import type { StoredLetter } from './stored-letter.js';
import { TopicBacklog, type BacklogEntry } from './topic-backlog.js';
import type { DeadLetterProgress, DeadLetterQuery, DeadLetterSnapshot } from './types.js';

const PROGRESS_INTERVAL_MS = 100;
/** An embedded broker answers in microtasks, which would starve timers and I/O. */
export const ENTRIES_PER_EVENT_LOOP_TURN = 1_000;

type ProgressCounts = Record<keyof DeadLetterProgress, number>;

export class Scan {
  readonly counts: ProgressCounts = { total: 0, scanned: 0, selected: 0, completed: 0, failed: 0, skipped: 0 };
  readonly backlogs: TopicBacklog[] = [];
  readonly transport: BrowsingTransport;
  readonly topicDirectory: TopicDirectory;
  readonly clock: Clock;
  /** Aborts when the caller cancels or `fail` is called. */
  readonly signal: AbortSignal;
  readonly #failureController: AbortController = new AbortController();
  readonly #startPlan: StartPlan;
  readonly #query: DeadLetterQuery;
  readonly #matchesQuery: (letter: StoredLetter) => boolean;
  readonly #requestedIdsNotYetFound: Set<string> | undefined;
  #lastReportMs: number = -Infinity;
  readonly #nextReport: Alarm;
  #entryCount = 0;
  #skippedWithinLimit = 0;

  constructor(startPlan: StartPlan, transport: BrowsingTransport, query: DeadLetterQuery) {
    assertTimeUnits('DeadLetters', { since: query.since, until: query.until }, startPlan.options.clock);
    this.#startPlan = startPlan;
    this.#query = query;
    this.#matchesQuery = createLetterMatcher(query);
    this.#requestedIdsNotYetFound = query.ids && new Set(query.ids);
    this.transport = transport;
    this.topicDirectory = new TopicDirectory(transport);
    this.clock = startPlan.options.clock;
    this.#nextReport = new Alarm(this.clock, () => this.#onReportTimer());
    this.signal = AbortSignal.any([this.#failureController.signal, ...(query.signal ? [query.signal] : [])]);
  }

  get cursors(): BacklogCursor[] {
    return this.backlogs.flatMap(({ cursors }) => cursors);
  }

  get startPlan(): Pick<StartPlan, 'options' | 'plugins'> {
    return this.#startPlan;
  }

  /** The handlers of the queues that have letters. */
  get activePlans(): StartPlan['plans'] {
    return this.cursors.flatMap(({ endIdByPartition, queue }) =>
      Object.keys(endIdByPartition).length > 0 ? queue.plans : [],
    );
  }

  get endIdByPartition(): DeadLetterSnapshot {
    return Object.fromEntries(this.cursors.flatMap(({ endIdByPartition }) => Object.entries(endIdByPartition)));
  }

  /** Opens every queue first, so that all of them end at the same moment. Call `close` even if this fails. */
  async open(): Promise<void> {
    const { transport, clock, signal } = this;
    const consumerName = this.#startPlan.context.consumerName('dead-letters');
    const services = { transport, clock, signal, consumerName };
    const found = await findQueues(this.#startPlan, this.#query, this.topicDirectory);
    for (const [topic, queues] of groupBy(found, (queue) => queue.topic)) {
      const opening = TopicBacklog.open(queues, await this.#selectPartitions(topic), services, this.#query.snapshot);
      const backlog = await opening.catch((error: unknown) => {
        if (!signal.aborted) throw error;
      });
      if (backlog === undefined) return;
      this.backlogs.push(backlog);
      this.counts.total += backlog.totalEntries;
    }
  }

  /** Returns undefined at the end of the backlog, once enough letters are selected, or after an abort. */
  next(backlog: TopicBacklog): Promise<BacklogEntry | undefined> {
    this.reportProgress();
    if (this.#hasSelectedEnough) return Promise.resolve(undefined);
    this.#entryCount += 1;
    if (this.#entryCount % ENTRIES_PER_EVENT_LOOP_TURN > 0) return backlog.next();
    return new Promise((resolve) => this.clock.nextTurn(() => resolve(backlog.next())));
  }

  /** Counts the letter, and returns whether the query selects it. */
  countAndMatch(letter: StoredLetter): boolean {
    this.counts.scanned += 1;
    if (this.#hasSelectedEnough || !this.#matchesQuery(letter)) return false;
    if (this.#requestedIdsNotYetFound?.has(letter.id) === false) return false;
    this.#requestedIdsNotYetFound?.delete(letter.id);
    this.counts.selected += 1;
    return true;
  }

  countAsSkipped(countsTowardsLimit: boolean): void {
    if (countsTowardsLimit) this.#skippedWithinLimit += 1;
    this.counts.selected -= 1;
    this.counts.skipped += 1;
  }

  reportProgress(): void {
    const { onProgress } = this.#query;
    if (onProgress === undefined) return;
    if (this.clock.elapsedMs() - this.#lastReportMs < PROGRESS_INTERVAL_MS) {
      // With a slow handler or a low rate, the next call may be minutes away.
      this.#nextReport.ensureSet(PROGRESS_INTERVAL_MS);
      return;
    }
    this.#lastReportMs = this.clock.elapsedMs();
    onProgress({ ...this.counts });
  }

  /** Stops the scan. `close` throws the first error. */
  fail(error: unknown): void {
    this.#failureController.abort(error);
  }

  async close(): Promise<void> {
    this.#nextReport.cancel();
    await Promise.all(this.backlogs.map((backlog) => backlog.close()));
    this.#query.onProgress?.({ ...this.counts });
    this.#failureController.signal.throwIfAborted();
  }

  /** A query that names one partition must not reach the letters of the others. */
  async #selectPartitions(topic: string): Promise<readonly string[]> {
    const named = fullTopicName(this.#query.topic ?? topic, this.#startPlan.options.namespace);
    const partitions = await this.topicDirectory.partitionsOf(topic);
    return named === topic ? partitions : partitions.filter((partition) => partition === named);
  }

  #onReportTimer(): void {
    try {
      this.reportProgress();
    } catch (error) {
      this.fail(error);
    }
  }

  get #hasSelectedEnough(): boolean {
    return (
      this.counts.selected + this.#skippedWithinLimit === this.#query.limit || this.#requestedIdsNotYetFound?.size === 0
    );
  }
}
