// Answers repeated questions about dead letters from shared indexes. It contacts the broker only while it is being asked.
import { groupBy } from '../../../../core/base/group-by.js';
import { endsWithin } from '../../../../core/base/async/waits.js';
import { toError } from '../../../../core/base/errors.js';
import { compareMessageIds } from '../../../../core/message/message-id.js';
import type { BrowsingTransport } from '../../../../ports/backlog-browsing.js';
import type { StartPlan } from '../../../../handlers/plan/start-checks.js';
import type { CursorDependencies } from '../backlog-cursor.js';
import { findQueues, type DeadLetterQueue } from '../queues.js';
import { TopicDirectory } from '../topic-directory.js';
import { StoredLetter } from '../stored-letter.js';
import type { DeadLetterQuery } from '../types.js';
import { readTopicFrom } from './letter-reader.js';
import { LetterPresenter } from './letter-presenter.js';
import type { GroupPage, IndexStatus, LetterFilter, LetterGroup, LetterRow, Page, QueueBacklog } from './types.js';
import { QueueIndexer } from './queue-indexer.js';

const REFRESH_INTERVAL_MS = 1_000;
/** A call waits this long for a refresh, and then answers with the letters read so far. */
const MAX_REFRESH_WAIT_MS = 250;
const NO_PROGRESS_WARNING_MS = 5_000;
const CONSUMER_BUSY_TIMEOUT_MS = 300;

export class LetterBrowser {
  readonly #getStartPlan: () => StartPlan;
  readonly #deps: CursorDependencies;
  readonly #closeController: AbortController = new AbortController();
  /** The topics that this process is changing, with the number of running changes. */
  readonly #runningJobCountByTopic: Map<string, number> = new Map();
  #queues: readonly QueueIndexer[] | undefined;
  #lastError: string | undefined;
  #pendingRefresh: Promise<void> | undefined;
  #refreshStartMs = 0;
  #isAdoptingSpares = false;
  #nextRefreshMs: number = -Infinity;

  /** @param plan returns the current plan, because workflows add handlers after the start. Its transport must support browsing. */
  constructor(plan: () => StartPlan) {
    const { options, context } = plan();
    this.#getStartPlan = plan;
    this.#deps = {
      transport: options.transport as BrowsingTransport,
      clock: options.clock,
      signal: this.#closeController.signal,
      consumerName: context.consumerName('dashboard'),
      consumerBusyTimeoutMs: CONSUMER_BUSY_TIMEOUT_MS,
    };
  }

  /** Reads no letters and creates no subscription. A queue that is in use keeps its previous count. */
  async countLettersByQueue(): Promise<QueueBacklog[]> {
    return Promise.all(
      (await this.#discoverQueues()).map(async (watched) => {
        const { topic, subscription, plans } = watched.queue;
        const exists = plans.some(({ deadLetterSubscription }) => deadLetterSubscription === subscription);
        if (exists && watched.scanProgress === undefined && !this.#runningJobCountByTopic.has(topic)) {
          await watched.measureBacklog();
        }
        return { topic, subscription, count: watched.backlogEntryCount };
      }),
    );
  }

  /** Counts the listed letters of a topic that handlers share. Undefined until the queue has been read. */
  async countLettersByOwner({
    topic,
    subscription,
  }: DeadLetterQueue): Promise<ReadonlyMap<string | undefined, number> | undefined> {
    const indexer = (await this.#refreshIfDue('shared')).find(
      ({ queue }) => queue.topic === topic && queue.subscription === subscription,
    );
    return indexer?.hasCompletedFirstScan === true ? indexer.index.countByOwner : undefined;
  }

  /** Largest first. */
  async listGroups(handler: string | undefined, offset: number, limit: number): Promise<GroupPage> {
    const all = groupsOf(await this.#refreshIfDue());
    const groups = all.filter((group) => handler === undefined || group.handler === handler);
    return {
      items: groups.sort((a, b) => b.count - a.count).slice(offset, offset + limit),
      total: groups.length,
      letters: groups.reduce((sum, { count }) => sum + count, 0),
      handlers: [...new Set(all.flatMap((group) => group.handler ?? []))].sort(),
      status: this.#status(),
    };
  }

  findGroup(id: string): { readonly group: LetterGroup; readonly query: DeadLetterQuery } | undefined {
    for (const { index } of this.#queues ?? []) {
      const query = index.queryOf(id);
      if (query !== undefined) {
        return { query, group: groupsOf(this.#queues ?? []).find((group) => group.id === id) as LetterGroup };
      }
    }
    return undefined;
  }

  /** In the order of their topics, so that new letters do not shift a page. */
  async listLetters(filter: LetterFilter, offset: number, limit: number): Promise<Page<LetterRow>> {
    const indexes = (await this.#refreshIfDue()).map(({ index }) => index);
    const status = this.#status();
    const items: LetterRow[] = [];
    let total = 0;
    for (const { rows } of indexes) {
      const found = await rows.find(filter, offset - total, offset + limit - total, this.#deps.clock);
      items.push(...found.rows.map(({ position, loggedIds, ...row }) => row));
      total += found.total;
    }
    return { items, total, status };
  }

  /** The topics in which the index has matching letters. */
  async findTopicsMatching(filter: LetterFilter): Promise<string[]> {
    const topics = new Set<string>();
    for (const { index, queue } of await this.#refreshIfDue()) {
      if ((await index.rows.find(filter, 0, 0, this.#deps.clock)).total > 0) topics.add(queue.topic);
    }
    return [...topics];
  }

  /** Fetches an indexed letter by its position, even while another operation holds the queue. */
  async fetchLetter(id: string): Promise<LetterPresenter | undefined> {
    const { clock, transport } = this.#deps;
    for (const { index, queue } of this.#queues ?? []) {
      const start = (await index.rows.find({ id }, 0, 1, clock)).rows[0]?.position;
      if (start === undefined) continue;
      for await (const message of readTopicFrom({ topic: start.topic, start, prefetch: 1 }, this.#deps)) {
        const order = compareMessageIds({ ...message.id, partition: start.partition }, start);
        if (order === 0) return LetterPresenter.open(new StoredLetter({ ...message, id: start }, queue), transport);
        if (order > 0) break;
      }
    }
    return undefined;
  }

  /** Leaves a topic to `work`. If `removesLetters`, the next call scans the topic again. */
  async withTopicScansPaused<T>(topic: string, removesLetters: boolean, work: () => Promise<T>): Promise<T> {
    this.#runningJobCountByTopic.set(topic, (this.#runningJobCountByTopic.get(topic) ?? 0) + 1);
    try {
      return await work();
    } finally {
      const others = (this.#runningJobCountByTopic.get(topic) ?? 1) - 1;
      if (others > 0) this.#runningJobCountByTopic.set(topic, others);
      else this.#runningJobCountByTopic.delete(topic);
      for (const watched of this.#queues ?? []) {
        if (removesLetters && watched.queue.topic === topic) watched.invalidate();
      }
      this.#nextRefreshMs = -Infinity;
    }
  }

  /** Stops scanning. Closing the transport ends any pending call. */
  close(): void {
    this.#closeController.abort();
  }

  async #refreshIfDue(topics: 'all' | 'shared' = 'all'): Promise<readonly QueueIndexer[]> {
    const { clock, signal } = this.#deps;
    if (this.#pendingRefresh === undefined && clock.elapsedMs() >= this.#nextRefreshMs && !signal.aborted) {
      this.#refreshStartMs = clock.elapsedMs();
      if (topics === 'all') this.#nextRefreshMs = this.#refreshStartMs + REFRESH_INTERVAL_MS;
      this.#pendingRefresh = this.#updateIndexes(topics).finally(() => (this.#pendingRefresh = undefined));
    }
    const waitMs = this.#refreshStartMs + MAX_REFRESH_WAIT_MS - clock.elapsedMs();
    if (this.#pendingRefresh !== undefined && waitMs > 0) await endsWithin(clock, this.#pendingRefresh, waitMs);
    return this.#queues ?? [];
  }

  /** Reads one queue at a time to bound memory, and the small ones first. */
  async #updateIndexes(topics: 'all' | 'shared'): Promise<void> {
    try {
      const free = (await this.#discoverQueues()).filter(
        ({ queue }) => !this.#runningJobCountByTopic.has(queue.topic) && (topics === 'all' || queue.plans.length > 1),
      );
      this.#lastError = undefined;
      const measured = await Promise.all(
        free.map(async (watched) => ({ watched, extents: await watched.measureBacklog() })),
      );
      for (const { watched, extents } of measured.sort(
        (a, b) => (a.watched.backlogEntryCount ?? 0) - (b.watched.backlogEntryCount ?? 0),
      )) {
        if (extents !== undefined && !this.#closeController.signal.aborted) await watched.updateIndex(extents);
      }
      for (const { watched, extents } of measured) {
        const earlier = free.slice(0, free.indexOf(watched)).filter(({ queue }) => queue.topic === watched.queue.topic);
        if (extents === undefined || !watched.adoptSparesMissingFrom(earlier)) continue;
        this.#isAdoptingSpares = true;
        await watched.updateIndex(extents);
        this.#isAdoptingSpares = false;
      }
    } catch (error) {
      this.#lastError = `Cannot list the dead letter topics: ${toError(error).message}`;
    }
  }

  async #discoverQueues(): Promise<readonly QueueIndexer[]> {
    const plan = this.#getStartPlan();
    const found = plan.plans.length === 0 ? [] : await findQueues(plan, {}, new TopicDirectory(this.#deps.transport));
    return (this.#queues = found.map(
      (queue) =>
        this.#queues?.find(
          (known) => known.queue.topic === queue.topic && known.queue.subscription === queue.subscription,
        ) ?? new QueueIndexer(queue, plan.plans, this.#deps),
    ));
  }

  #status(): IndexStatus {
    const queues = this.#queues ?? [];
    const lastResponseMs = Math.max(this.#refreshStartMs, ...queues.map(({ lastProgressMs }) => lastProgressMs));
    const isSilent =
      this.#pendingRefresh !== undefined && this.#deps.clock.elapsedMs() - lastResponseMs > NO_PROGRESS_WARNING_MS;
    const own = this.#lastError ?? (isSilent ? 'The broker is not responding. Check that it is reachable.' : undefined);
    const scan = queues.find((watched) => watched.scanProgress !== undefined)?.scanProgress;
    return {
      isComplete:
        this.#queues !== undefined &&
        !this.#isAdoptingSpares &&
        queues.every(({ hasCompletedFirstScan }) => hasCompletedFirstScan),
      isStale: queues.some(({ isStale, hasCompletedFirstScan }) => isStale && hasCompletedFirstScan),
      scan: scan && { ...scan },
      problems: [own, ...queues.flatMap(describeQueueProblems), ...describeUnlistedSpares(queues)].filter(
        (problem) => problem !== undefined,
      ),
    };
  }
}

/** The letters of a group that belongs to no handler can be spread over the subscriptions of a topic. */
function groupsOf(indexers: readonly QueueIndexer[]): LetterGroup[] {
  const parts = groupBy(
    indexers.flatMap(({ index }) => index.groups()),
    ({ id }) => id,
  );
  return [...parts.values()].map((same) =>
    same.reduce((a, b) => ({
      ...a,
      count: a.count + b.count,
      firstFailedAtMs: Math.min(a.firstFailedAtMs, b.firstFailedAtMs),
      lastFailedAtMs: Math.max(a.lastFailedAtMs, b.lastFailedAtMs),
    })),
  );
}

/** An index compares only a limited number of spare copies with the other subscriptions. */
function describeUnlistedSpares(indexers: readonly QueueIndexer[]): string[] {
  return [...groupBy(indexers, ({ queue }) => queue.topic)].flatMap(([topic, shared]) => {
    if (shared.some(({ hasCompletedFirstScan, isStale }) => isStale || !hasCompletedFirstScan)) return [];
    const listed = shared.reduce((sum, { index }) => sum + (index.countByOwner.get(undefined) ?? 0), 0);
    return shared.some(({ index }) => !index.knowsAllOwnerless && index.spareCount > listed)
      ? `${topic} has letters that belong to no handler and are not listed here. Use "pulsework dead-letters list".`
      : [];
  });
}

function describeQueueProblems({
  errorMessage,
  queue: { topic },
  index: { ungroupedCount, rows },
}: QueueIndexer): (string | undefined)[] {
  return [
    errorMessage,
    ungroupedCount > 0
      ? `${topic} has too many groups. Use the search to find its ${ungroupedCount} ungrouped letters.`
      : undefined,
    rows.overLimitRowCount > 0
      ? `The newest ${rows.overLimitRowCount} letters of ${topic} are counted but not listed. Use "pulsework dead-letters list".`
      : undefined,
  ];
}
