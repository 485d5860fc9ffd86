// Publishes rows to one topic, sequentially for each producer. A transient failure is retried before any later row of that
// producer, which preserves key order and keeps broker deduplication from dropping the retry.
import { exponentialBackoff } from '../../core/outcome/backoff.js';
import { toError } from '../../core/base/errors.js';
import { seconds } from '../../core/base/options.js';
import { EXTRA_BACKLOG_PRODUCERS, backlogProducerIndex } from '../../core/formats/outbox-record.js';
import type { Clock, Timer } from '../../ports/clock.js';
import type { ClaimedRow } from '../../ports/outbox-store.js';
import { RowRejected } from './outbox-sender.js';

/** Starts short because most failures are topic moves. Grows to avoid flooding a broker that is down. */
const publishRetryBackoff = exponentialBackoff({ minMs: 100, maxMs: seconds(30), jitter: 'equal' });

export interface OutboxSendQueueDependencies {
  readonly clock: Clock;
  readonly random: () => number;
  readonly send: (row: ClaimedRow, slot: number | undefined) => Promise<void>;
  readonly onPublished: (row: ClaimedRow) => void;
  /** Blocks the row's producer until `dropRejected` or `stop`. No later row with the key may be sent before the rejection is stored. */
  readonly onRejected: (row: ClaimedRow, reason: string) => void;
  readonly onFailed: (row: ClaimedRow, error: Error, againInMs: number) => void;
}

interface QueuedRow {
  readonly row: ClaimedRow;
  readonly producerIndex: number | undefined;
  /** The latest attempt to publish the row. */
  sendPromise?: Promise<void>;
  retryTimer?: Timer;
}

export class OutboxSendQueue {
  readonly #deps: OutboxSendQueueDependencies;
  #queue: QueuedRow[] = [];
  #stopped = false;

  constructor(deps: OutboxSendQueueDependencies) {
    this.#deps = deps;
  }

  get firstRow(): ClaimedRow | undefined {
    return this.#queue[0]?.row;
  }

  /** Rows must be added in sequence order. */
  add(row: ClaimedRow): void {
    this.#queue.push({ row, producerIndex: backlogProducerIndex(row) });
    this.#sendNext();
  }

  /** Removes a rejected row and later rows with its key, whose numbers are void. @returns the removed rows. */
  dropRejected(refused: ClaimedRow): readonly ClaimedRow[] {
    const { orderedBy, topic } = refused;
    const isVoid = ({ row }: QueuedRow): boolean =>
      row === refused || (orderedBy !== undefined && row.orderedBy === orderedBy && row.topic === topic);
    const dropped = this.#queue.filter(isVoid);
    this.#queue = this.#queue.filter((queued) => !isVoid(queued));
    this.#sendNext();
    return dropped.map(({ row }) => row);
  }

  /** Stops sending and waits for the publishes in flight. */
  async stop(): Promise<void> {
    this.#stopped = true;
    for (const { retryTimer } of this.#queue) retryTimer?.cancel();
    await Promise.all(this.#queue.flatMap(({ sendPromise }) => sendPromise ?? []));
  }

  /**
   * Starts the first row of each slot. A row without a slot is sent alone, after all earlier rows: it may share a key with
   * them, and a leader from an older release would resend them through its producer.
   */
  #sendNext(): void {
    if (this.#stopped) return;
    const busy: number[] = [];
    for (const queued of this.#queue) {
      if (queued.producerIndex === undefined) {
        if (busy.length === 0) queued.sendPromise ??= this.#send(queued, 0);
        return;
      }
      if (busy.includes(queued.producerIndex)) continue;
      queued.sendPromise ??= this.#send(queued, 0);
      busy.push(queued.producerIndex);
      if (busy.length === EXTRA_BACKLOG_PRODUCERS) return;
    }
  }

  async #send(queued: QueuedRow, failures: number): Promise<void> {
    try {
      await this.#deps.send(queued.row, queued.producerIndex);
    } catch (error) {
      if (!this.#stopped) this.#onSendFailed(queued, toError(error), failures);
      return;
    }
    this.#queue.splice(this.#queue.indexOf(queued), 1);
    this.#deps.onPublished(queued.row);
    this.#sendNext();
  }

  #onSendFailed(queued: QueuedRow, error: Error, failures: number): void {
    const { clock, random, onFailed, onRejected: refused } = this.#deps;
    if (error instanceof RowRejected) return refused(queued.row, error.message);
    const delayMs = publishRetryBackoff(failures, random);
    onFailed(queued.row, error, delayMs);
    queued.retryTimer = clock.setTimer(delayMs, () => void (queued.sendPromise = this.#send(queued, failures + 1)));
  }
}
