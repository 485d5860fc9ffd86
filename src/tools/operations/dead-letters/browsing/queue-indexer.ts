// Keeps the index of a queue up to date while rarely holding its subscription.
//
// One scan builds the index. After that, a reader adds new letters. If the broker then counts fewer entries than the index,
// letters were removed, and only another scan can tell which.
import { PulseworkError, toError } from '../../../../core/base/errors.js';
import { comparePositions } from '../../../../core/client/entry-order.js';
import type { MessageId } from '../../../../core/message/message-id.js';
import { subscribesTo } from '../../../../core/message/topic-pattern.js';
import type { BacklogExtent } from '../../../../ports/backlog-browsing.js';
import type { HandlerPlan } from '../../../../handlers/plan/handler-plan.js';
import {
  BacklogCursor,
  minEntriesOccupiedBy,
  measureBacklog,
  type CursorDependencies,
  type BacklogExtentByPartition,
} from '../backlog-cursor.js';
import type { DeadLetterQueue } from '../queues.js';
import { ENTRIES_PER_EVENT_LOOP_TURN } from '../scan.js';
import { StoredLetter } from '../stored-letter.js';
import { LetterIndex } from './letter-index.js';
import { readTopicFrom } from './letter-reader.js';

/** Repeated scans hold the queue for about 5% of the time. */
const PAUSE_TO_SCAN_TIME_RATIO = 20;
const MAX_PAUSE_BETWEEN_SCANS_MS = 60_000;
/** Other dashboards hold the queue briefly, which is not worth a message. */
const CONSUMER_BUSY_WARNING_MS = 3_000;
const READ_AHEAD_MESSAGES = 200;
const READ_AHEAD_BYTES = 16 * 1024 * 1024;

interface PartitionIndexState {
  lastMessageId: MessageId | undefined;
  /** A lower bound of the indexed entries up to `last`. */
  indexedEntryCount: number;
  /** The broker's count when it reported `last`. It may include later entries. */
  reportedBacklog: number | undefined;
}

export class QueueIndexer {
  readonly queue: DeadLetterQueue;
  index: LetterIndex = new LetterIndex();
  hasCompletedFirstScan = false;
  isStale = false;
  scanProgress: { scanned: number; readonly total: number } | undefined;
  errorMessage: string | undefined;
  /** The broker's latest count, in entries. */
  backlogEntryCount: number | undefined;
  /** When the last letter was read, on the monotonic clock. */
  lastProgressMs: number = -Infinity;
  readonly #deps: CursorDependencies;
  readonly #consumingHandlerName: string | undefined;
  #partitions: Map<string, PartitionIndexState> = new Map();
  #nextScanMs: number = -Infinity;
  #busySinceMs: number | undefined;
  #largestPayloadBytes = 0;
  #readCount = 0;
  #adopted: ReadonlySet<string> = new Set();

  constructor(queue: DeadLetterQueue, plans: readonly HandlerPlan[], deps: CursorDependencies) {
    this.queue = queue;
    this.#deps = deps;
    const { topic, subscription } = queue;
    this.#consumingHandlerName = plans.find(
      ({ spec }) => spec.subscription === subscription && subscribesTo(spec, topic),
    )?.name;
  }

  /** Returns undefined if the queue is not available. Never rejects. */
  async measureBacklog(): Promise<BacklogExtentByPartition | undefined> {
    try {
      if (this.#consumingHandlerName !== undefined) {
        throw new Error(
          `handler "${this.#consumingHandlerName}" consumes its subscription; set "deadLetterSubscription" to another name`,
        );
      }
      const extents = await measureBacklog(this.queue, this.#deps);
      const count = [...extents.values()].reduce((sum, { entries = NaN }) => sum + entries, 0);
      this.backlogEntryCount = Number.isNaN(count) ? undefined : count;
      return extents;
    } catch (error) {
      this.#recordError(error);
      return undefined;
    }
  }

  /** Never rejects. Do not call concurrently. */
  async updateIndex(extents: BacklogExtentByPartition): Promise<void> {
    try {
      if (this.hasCompletedFirstScan) {
        for (const [topic, extent] of extents) this.isStale ||= !(await this.#indexNewLetters(topic, extent));
      }
      if (!this.hasCompletedFirstScan || this.isStale) {
        if (this.backlogEntryCount !== 0 && this.#deps.clock.elapsedMs() < this.#nextScanMs) return;
        await this.#rebuildIndex();
      }
      this.errorMessage = this.#busySinceMs = undefined;
    } catch (error) {
      this.isStale = true;
      this.#recordError(error);
    }
  }

  /** Lets the next update scan at once, because this process has changed the queue. */
  invalidate(): void {
    this.isStale = true;
    this.#nextScanMs = -Infinity;
    this.errorMessage = this.#busySinceMs = undefined;
  }

  /**
   * Makes the next update list the spare copies that the earlier subscriptions of the topic no longer hold.
   * @returns whether that needs a scan
   */
  adoptSparesMissingFrom(earlier: readonly QueueIndexer[]): boolean {
    if ([this, ...earlier].some((each) => each.isStale || !each.hasCompletedFirstScan)) return false;
    const { ownerless, adopted } = this.index;
    const missing = [...ownerless].flatMap(([key, { position, isSpare }]) =>
      isSpare && earlier.every((each) => each.#lacks(key, position)) ? key : [],
    );
    if (missing.length === adopted.size && missing.every((key) => adopted.has(key))) return false;
    this.#adopted = new Set(missing);
    this.invalidate();
    return true;
  }

  /** False for a letter that arrived after the latest update. */
  #lacks(key: string, position: MessageId): boolean {
    const last = this.#partitions.get(position.topic)?.lastMessageId;
    if (last === undefined || comparePositions(position, last) > 0) return false;
    return this.index.knowsAllOwnerless && !this.index.ownerless.has(key);
  }

  async #rebuildIndex(): Promise<void> {
    const { clock, transport, signal } = this.#deps;
    const cursor = await BacklogCursor.open(this.queue, this.#deps);
    const startMs = clock.elapsedMs();
    const index = new LetterIndex(this.#adopted);
    const partitions = new Map<string, PartitionIndexState>();
    for (const [topic, { last, entries }] of cursor.initialBacklogByPartition) {
      partitions.set(topic, { lastMessageId: last, indexedEntryCount: 0, reportedBacklog: entries });
    }
    if (!this.hasCompletedFirstScan) this.index = index;
    this.errorMessage = undefined;
    this.scanProgress = { scanned: 0, total: cursor.totalEntries };
    try {
      for (let entry = await cursor.next(); entry !== undefined; entry = await cursor.next()) {
        const entries = minEntriesOccupiedBy(entry[0], transport);
        (partitions.get(entry[0].id.topic) as PartitionIndexState).indexedEntryCount += entries;
        this.scanProgress.scanned += entries;
        for (const message of entry) await this.#addToIndex(index, new StoredLetter(message, this.queue));
      }
      signal.throwIfAborted();
      this.index = index;
      this.#partitions = partitions;
      this.hasCompletedFirstScan = true;
      this.isStale = false;
    } finally {
      this.scanProgress = undefined;
      const pauseMs =
        (clock.elapsedMs() - startMs) * (this.hasCompletedFirstScan && !this.isStale ? PAUSE_TO_SCAN_TIME_RATIO : 1);
      this.#nextScanMs = clock.elapsedMs() + Math.min(pauseMs, MAX_PAUSE_BETWEEN_SCANS_MS);
      await cursor.close();
    }
  }

  /** Adds the new letters of a partition. Returns false if letters were removed. */
  async #indexNewLetters(topic: string, { last, entries: reported }: BacklogExtent): Promise<boolean> {
    const indexed = this.#partitions.get(topic);
    if (indexed === undefined) return false;
    const entries = reported ?? Infinity;
    if (last === undefined) return indexed.indexedEntryCount === 0;
    const order = indexed.lastMessageId === undefined ? 1 : comparePositions(last, indexed.lastMessageId);
    // Nothing has arrived since the previous count, so that count was exact.
    if (order === 0) indexed.indexedEntryCount = indexed.reportedBacklog ?? indexed.indexedEntryCount;
    else if (
      order < 0 ||
      entries <= indexed.indexedEntryCount ||
      !(await this.#tryIndexUpTo(topic, indexed, last, entries))
    ) {
      return false;
    }
    indexed.lastMessageId = last;
    indexed.reportedBacklog = reported;
    return entries >= indexed.indexedEntryCount;
  }

  async #tryIndexUpTo(
    topic: string,
    indexed: PartitionIndexState,
    last: MessageId,
    maxEntries: number,
  ): Promise<boolean> {
    const expectedBytes = this.#largestPayloadBytes || this.#deps.transport.maxMessageBytes;
    const prefetch = Math.min(READ_AHEAD_MESSAGES, Math.ceil(READ_AHEAD_BYTES / expectedBytes));
    // Starting at the previous entry could deliver the last chunk of a letter without the others.
    const start = indexed.lastMessageId && {
      ...indexed.lastMessageId,
      entryId: indexed.lastMessageId.entryId + 1,
      batchIndex: -1,
      firstChunk: undefined,
    };
    for await (const message of readTopicFrom({ topic, start: start ?? 'earliest', prefetch }, this.#deps)) {
      const { id } = message;
      if (indexed.lastMessageId !== undefined && comparePositions(id, indexed.lastMessageId) <= 0) continue;
      const order = comparePositions(id, last);
      if (id.batchIndex <= 0) indexed.indexedEntryCount += minEntriesOccupiedBy(message, this.#deps.transport);
      if (order > 0 || indexed.indexedEntryCount > maxEntries) return false;
      await this.#addToIndex(this.index, new StoredLetter(message, this.queue));
      if (order === 0 && id.batchIndex + 1 >= id.batchSize) return true;
    }
    return false;
  }

  #addToIndex(index: LetterIndex, letter: StoredLetter): Promise<void> | undefined {
    const { clock } = this.#deps;
    index.add(letter);
    this.lastProgressMs = clock.elapsedMs();
    this.#largestPayloadBytes = Math.max(this.#largestPayloadBytes, letter.message.payload?.length ?? 1);
    this.#readCount += 1;
    if (this.#readCount % ENTRIES_PER_EVENT_LOOP_TURN !== 0) return undefined;
    return new Promise((resolve) => clock.nextTurn(resolve));
  }

  #recordError(error: unknown): void {
    const { topic } = this.queue;
    const nowMs = this.#deps.clock.elapsedMs();
    if (!(error instanceof PulseworkError && error.code === 'CONSUMER_BUSY')) {
      this.errorMessage = `Cannot read ${topic}: ${toError(error).message}`;
      return;
    }
    this.#busySinceMs ??= nowMs;
    if (nowMs - this.#busySinceMs >= CONSUMER_BUSY_WARNING_MS) {
      this.errorMessage = `Another command, dashboard or consumer is using ${topic}. Its letters update when that finishes.`;
    }
  }
}
