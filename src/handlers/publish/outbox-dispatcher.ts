// Routes claimed outbox rows to lanes and collects the results for the relay to store.
import { stallOfTopic } from '../base/publish-failure.js';
import { OperationStalls } from '../../ports/operation-stalls.js';
import { decodeOutboxHeaders, outboxBaseProducerIndex } from '../../core/formats/outbox-record.js';
import { outboxRecordBytes } from '../../core/formats/outbox-size.js';
import type { Clock } from '../../ports/clock.js';
import type { LogFields, Logger } from '../../ports/logger.js';
import type { ClaimedRow } from '../../ports/outbox-store.js';
import type { TimedCalls } from '../base/timed-calls.js';
import type { TelemetryHost } from '../hooks/telemetry-host.js';
import { OutboxSendQueue } from './outbox-send-queue.js';
import type { OutboxSender } from './outbox-sender.js';

/** Keeps a stalled topic from filling memory or starving other topics. */
const MAX_PENDING_ROWS_PER_TOPIC = 1_024;
const MAX_PENDING_BYTES_PER_TOPIC = 16 * 1024 * 1024;
/** Above this total, a topic may claim only one row at a time, so stalled topics still cannot block the others. */
const MAX_TOTAL_PENDING_BYTES = 64 * 1024 * 1024;
const MAX_CLAIM_BYTES = 4 * 1024 * 1024;
/** During a backlog, published rows are deleted in groups of this size. */
const DELETE_BATCH_SIZE = 256;

/** The unpublished rows of one topic. */
interface TopicBacklog {
  rowCount: number;
  bytes: number;
}

export interface OutboxDispatcherDependencies {
  readonly clock: Clock;
  readonly random: () => number;
  readonly logger: Logger;
  readonly telemetry: Pick<TelemetryHost, 'traceFields'>;
  readonly calls: Pick<TimedCalls, 'stalls'>;
  readonly sender: OutboxSender;
  readonly store: { readonly name: string };
  /** Called when there are results to store. */
  readonly wakeRelay: () => void;
}

export interface RowRejection {
  readonly row: ClaimedRow;
  readonly reason: string;
  /** Call once the rejection is stored, before claiming more rows. */
  markStored(): void;
}

export class OutboxDispatcher {
  readonly #deps: OutboxDispatcherDependencies;
  readonly #sendQueues = new Map<string, OutboxSendQueue>();
  readonly #backlogByTopic = new Map<string, TopicBacklog>();
  #pendingBytes = 0;
  /** By row id. */
  readonly #stalls: OperationStalls<number>;
  #publishedRowIds: number[] = [];
  #rejections: RowRejection[] = [];
  /** When the broker last stored a row, or the first pending row arrived. */
  #progressMs = 0;
  #lastFailure: { readonly topic: string; readonly message: string } | undefined;

  constructor(deps: OutboxDispatcherDependencies) {
    this.#deps = deps;
    this.#stalls = new OperationStalls({ clock: deps.clock, stalls: deps.calls.stalls, scope: { kind: 'publish' } });
  }

  /** Rows that are not published yet. */
  get pendingRowCount(): number {
    return [...this.#backlogByTopic.values()].reduce((sum, { rowCount }) => sum + rowCount, 0);
  }

  /** Topics that have reached the limit of claimed rows or bytes. */
  get topicsAtPendingLimit(): readonly string[] {
    return [...this.#backlogByTopic.keys()].filter((topic) => this.isAtPendingLimit(topic));
  }

  /** The byte limit for the next claim. */
  get nextClaimByteLimit(): number {
    return this.#pendingBytes >= MAX_TOTAL_PENDING_BYTES ? 1 : MAX_CLAIM_BYTES;
  }

  isAtPendingLimit(topic: string): boolean {
    const load = this.#backlogByTopic.get(topic);
    if (load === undefined) return false;
    return (
      load.rowCount >= MAX_PENDING_ROWS_PER_TOPIC ||
      load.bytes >= MAX_PENDING_BYTES_PER_TOPIC ||
      this.#pendingBytes >= MAX_TOTAL_PENDING_BYTES
    );
  }

  /** The last failure of a publish, while nothing was published to that topic since. */
  get lastFailure(): string | undefined {
    return this.#lastFailure?.message;
  }

  /** The full name of a topic with pending rows, if the broker has stored no row for `limitMs`. */
  topicWithoutProgressFor(limitMs: number): string | undefined {
    if (this.#deps.clock.elapsedMs() - this.#progressMs < limitMs) return undefined;
    const [row] = [...this.#sendQueues.values()].flatMap(({ firstRow }) => firstRow ?? []);
    return row && this.#deps.sender.destinationTopicOf(row);
  }

  add(rows: readonly ClaimedRow[]): void {
    if (this.#backlogByTopic.size === 0) this.#progressMs = this.#deps.clock.elapsedMs();
    for (const row of rows) {
      this.#updateBacklog(row, 1);
      this.#sendQueueFor(row).add(row);
    }
  }

  /** Returns and clears the ids of the rows to delete. */
  takePublishedRowIds(): readonly number[] {
    const published = this.#publishedRowIds;
    this.#publishedRowIds = [];
    return published;
  }

  /** Returns and clears the rejections to store. Their lanes are blocked until `markStored` is called. */
  takeRejections(): readonly RowRejection[] {
    const refusals = this.#rejections;
    this.#rejections = [];
    return refusals;
  }

  async stop(): Promise<void> {
    this.#stalls.close();
    await Promise.all([...this.#sendQueues.values()].map((lane) => lane.stop()));
  }

  #sendQueueFor(row: ClaimedRow): OutboxSendQueue {
    // Two names of one topic share a producer, so they must share a lane.
    const key = `${outboxBaseProducerIndex(row)} ${this.#deps.sender.destinationTopicOf(row)}`;
    const known = this.#sendQueues.get(key);
    if (known !== undefined) return known;
    const { clock, random, sender } = this.#deps;
    const lane: OutboxSendQueue = new OutboxSendQueue({
      clock,
      random,
      send: (sent, slot) => sender.send(sent, slot),
      onPublished: (done) => this.#onPublished(done),
      onRejected: (refused, reason) => this.#onRejected(lane, refused, reason),
      onFailed: (failed, error, againInMs) => this.#onFailed(failed, error, againInMs),
    });
    this.#sendQueues.set(key, lane);
    return lane;
  }

  #onPublished(row: ClaimedRow): void {
    const { id, topic } = row;
    const wasFull = this.isAtPendingLimit(topic);
    this.#publishedRowIds.push(id);
    this.#progressMs = this.#deps.clock.elapsedMs();
    this.#stalls.removeWaiter(id);
    this.#updateBacklog(row, -1);
    if (this.#lastFailure?.topic === topic) this.#lastFailure = undefined;
    const hasBacklog = (this.#backlogByTopic.get(topic)?.rowCount ?? 0) >= DELETE_BATCH_SIZE;
    if (!hasBacklog || this.#publishedRowIds.length >= DELETE_BATCH_SIZE || wasFull !== this.isAtPendingLimit(topic)) {
      this.#deps.wakeRelay();
    }
  }

  #onRejected(lane: OutboxSendQueue, row: ClaimedRow, reason: string): void {
    const { logger, wakeRelay } = this.#deps;
    const fields = { ...this.#lineFields(row), key: row.orderedBy, reason };
    const markStored = (): void => {
      for (const dropped of lane.dropRejected(row)) this.#updateBacklog(dropped, -1);
      logger.error(
        'outbox message permanently rejected; its key is blocked until you run "pulsework outbox retry" or "drop", or call outbox.release() or outbox.skip()',
        fields,
      );
    };
    this.#stalls.removeWaiter(row.id);
    this.#rejections.push({ row, reason, markStored });
    wakeRelay();
  }

  #onFailed(row: ClaimedRow, error: Error, againInMs: number): void {
    const { logger, sender } = this.#deps;
    this.#stalls.addWaiter(row.id, stallOfTopic({ topic: sender.destinationTopicOf(row), error }));
    this.#lastFailure = { topic: row.topic, message: `publishing to ${row.topic} fails: ${error.message}` };
    const fields = { ...this.#lineFields(row), error, againInMs };
    logger.warn('publishing an outbox message failed; retrying', fields);
  }

  #lineFields(row: ClaimedRow): LogFields {
    const { store, telemetry } = this.#deps;
    const fields = { store: store.name, id: row.id, topic: row.topic };
    try {
      return { ...fields, ...telemetry.traceFields(undefined, decodeOutboxHeaders(row).message.properties) };
    } catch {
      // The line reports that the row is unreadable.
      return fields;
    }
  }

  #updateBacklog(row: ClaimedRow, change: 1 | -1): void {
    const load = this.#backlogByTopic.get(row.topic) ?? { rowCount: 0, bytes: 0 };
    const bytes = change * outboxRecordBytes(row);
    load.rowCount += change;
    load.bytes += bytes;
    this.#pendingBytes += bytes;
    if (load.rowCount === 0) this.#backlogByTopic.delete(row.topic);
    else this.#backlogByTopic.set(row.topic, load);
  }
}
