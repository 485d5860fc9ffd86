// Groups one producer's messages into batches and decides when to send them.
import { Alarm } from '../../../core/base/async/timers.js';
import type { EncodedMessage } from '../../../core/message/message.js';
import type { MessageId } from '../../../core/message/message-id.js';
import type { Clock } from '../../../ports/clock.js';
import { OutgoingBatch } from './outgoing-batch.js';
import type { PendingMessage } from './pending-message.js';
import type { BatchWriter } from '../protocol/batch.js';
import type { ResolvedBatching } from '../../../core/message/producer-options.js';
import type { OpenTransaction } from '../../shared/transactions/open-transaction.js';

/** Caps the writer pool, because key-based batching can open one batch per key. */
const MAX_POOLED_BATCH_WRITERS = 16;

/** Receives the batches of one flush, in send order. Must consume them synchronously. */
type SendBatches = (batches: readonly OutgoingBatch[]) => void;

export class Batcher {
  readonly #options: ResolvedBatching | undefined;
  readonly #clock: Clock;
  readonly #send: SendBatches;
  /** Open batches by key, in creation order. Without key-based batching the only key is ''. */
  #openBatchByKey = new Map<string, OutgoingBatch>();
  readonly #pooledWriters: BatchWriter[] = [];
  #bufferedMessageCount = 0;
  #bufferedBytes = 0;
  /** The transaction of all buffered messages. An entry cannot mix transactions. */
  #transaction: OpenTransaction | undefined;
  /** When the oldest buffered message was added. */
  #oldestAddedMs = 0;
  #isFlushScheduled = false;
  readonly #flushAlarm: Alarm;
  /** Created once, to avoid allocating a closure per message. */
  readonly #onFlushTimer = (): void => this.#flushIfDue();
  /** The highest sequence id added so far. */
  #highestSequenceId = -1;
  /** Counts flushes. Round-robin routing moves to the next partition when it changes. */
  flushCount = 0;

  constructor(options: ResolvedBatching | undefined, clock: Clock, send: SendBatches) {
    this.#options = options;
    this.#clock = clock;
    this.#flushAlarm = new Alarm(clock, this.#onFlushTimer);
    this.#send = send;
  }

  /** @param sequenceId the highest id that the broker has stored for this producer. */
  setLastSequenceId(sequenceId: number): void {
    this.#highestSequenceId = Math.max(this.#highestSequenceId, sequenceId);
  }

  /**
   * @returns the receipt.
   * @throws if the message cannot be encoded. It is then not added.
   */
  add(message: PendingMessage): Promise<MessageId> {
    const options = this.#options;
    if (options === undefined || !this.#canBatch(message, options)) return this.#sendUnbatched(message);
    if (this.#bufferedBytes + message.bytes > options.maxBytes || message.transaction !== this.#transaction) {
      this.flush();
    }
    this.#transaction = message.transaction;
    const key = options.byKey ? batchKeyOf(message.message) : '';
    const batch = this.#openBatchByKey.get(key) ?? this.#createBatch();
    const receipt = batch.add(message);
    if (batch.size === 1) this.#openBatchByKey.set(key, batch);
    this.#highestSequenceId = message.sequenceId;
    this.#bufferedMessageCount += 1;
    this.#bufferedBytes += message.bytes;
    if (this.#bufferedMessageCount >= options.maxMessages || this.#bufferedBytes >= options.maxBytes) this.flush();
    else if (!this.#isFlushScheduled) this.#scheduleFlush(options.maxDelayMs);
    return receipt;
  }

  #createBatch(): OutgoingBatch {
    const nowMs = this.#clock.elapsedMs();
    if (this.#bufferedMessageCount === 0) this.#oldestAddedMs = nowMs;
    return new OutgoingBatch(nowMs, this.#pooledWriters.pop());
  }

  /** Sends the open batches. */
  flush(): void {
    if (this.#bufferedMessageCount === 0) return;
    const batches = this.takeAll();
    this.flushCount += 1;
    this.#send(batches);
    for (const batch of batches) {
      if (this.#pooledWriters.length < MAX_POOLED_BATCH_WRITERS) this.#pooledWriters.push(batch.releaseWriter());
    }
  }

  /** Removes the open batches and returns them in send order. */
  takeAll(): OutgoingBatch[] {
    const batches = [...this.#openBatchByKey.values()];
    this.#openBatchByKey.clear();
    this.#bufferedMessageCount = 0;
    this.#bufferedBytes = 0;
    return sortForDeduplication(batches);
  }

  close(): void {
    this.#flushAlarm.cancel();
  }

  /**
   * Delayed messages are sent alone, because a delay applies to the whole entry. So are possible duplicates, because a
   * deduplicating broker would drop new messages in the same batch (G-01).
   */
  #canBatch({ message, sequenceId, bytes }: PendingMessage, { maxBytes }: ResolvedBatching): boolean {
    return message.deliverAtMs === undefined && sequenceId > this.#highestSequenceId && bytes <= maxBytes;
  }

  #sendUnbatched(message: PendingMessage): Promise<MessageId> {
    this.flush();
    this.#highestSequenceId = Math.max(this.#highestSequenceId, message.sequenceId);
    this.flushCount += 1;
    const batch = new OutgoingBatch(this.#clock.elapsedMs());
    const receipt = batch.addUnbatched(message);
    this.#send([batch]);
    return receipt;
  }

  #scheduleFlush(delayMs: number): void {
    this.#isFlushScheduled = true;
    if (delayMs === 0) this.#clock.nextTurn(this.#onFlushTimer);
    else this.#flushAlarm.set(delayMs);
  }

  /** The batch that started the timer may have filled up and been sent. A later batch gets its full delay. */
  #flushIfDue(): void {
    this.#isFlushScheduled = false;
    if (this.#bufferedMessageCount === 0) return;
    const leftMs = this.#oldestAddedMs + (this.#options?.maxDelayMs ?? 0) - this.#clock.elapsedMs();
    if (leftMs > 0) this.#scheduleFlush(leftMs);
    else this.flush();
  }
}

/**
 * A deduplicating broker drops ids at or below the highest it has seen, so batches with interleaved ids must be sent in
 * order of their highest id (G-02). The sort is stable and in place.
 */
export function sortForDeduplication<T extends { readonly highestSequenceId: number }>(batches: T[]): T[] {
  return batches.length < 2 ? batches : batches.sort((a, b) => a.highestSequenceId - b.highestSequenceId);
}

/** The prefix keeps string keys, binary keys and ordering keys apart. */
function batchKeyOf({ key, orderingKey }: EncodedMessage): string {
  if (orderingKey !== undefined) return `o${keyToString(orderingKey)}`;
  if (key === undefined) return '';
  return typeof key === 'string' ? `s${key}` : `b${keyToString(key)}`;
}

function keyToString(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('latin1');
}
