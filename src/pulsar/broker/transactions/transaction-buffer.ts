// A topic's transaction buffer. Hides aborted messages and everything from the first open transaction onward (T-07).
// Outcomes come from transaction headers. Messages with an unknown outcome stay hidden.
import { toError } from '../../../core/base/errors.js';
import { Alarm } from '../../../core/base/async/timers.js';
import type { Clock } from '../../../ports/clock.js';
import type { SequenceWatch } from '../../../ports/metadata-store.js';
import type { Stored } from '../../../ports/broker-store.js';
import type { TopicLog } from '../log/topic-log.js';
import { TransactionBufferRecords } from './transaction-buffer-records.js';
import { OpenTransactions } from './open-transactions.js';
import { bufferClosedError, notOpenOnTopicError } from './transaction-errors.js';
import { TransactionSequencer } from './transaction-sequencer.js';
import type { TxnMetadataStore } from './txn-metadata-store.js';
import type { FinalState } from './txn-paths.js';

export interface TransactionBufferTopic {
  /** Full name, with its partition. */
  readonly name: string;
  readonly log: TopicLog;
  readonly clock: Clock;
  /** Resolves when the entries trimmed so far are also deleted from storage. */
  written(): Stored;
  /** Called when more entries become dispatchable. */
  readable(): void;
  /** Removes the entries of an aborted transaction and acknowledges them on all subscriptions. */
  dropped(positions: readonly number[]): void;
}

export interface BufferDependencies {
  readonly records: TxnMetadataStore;
  /** Called with background errors. The failed operation is retried later. */
  readonly report: (error: Error) => void;
}

/** The minimum interval between checks for ended transactions that topic activity triggers. */
const RECONCILE_INTERVAL_MS = 1_000;

export class TransactionBuffer {
  readonly #topic: TransactionBufferTopic;
  readonly #metadataStore: TxnMetadataStore;
  readonly #bufferRecords: TransactionBufferRecords;
  readonly #openTransactions: OpenTransactions;
  readonly #onError: (error: Error) => void;
  readonly #sequencer = new TransactionSequencer();
  /** Resolves when the previous buffer has stopped using this topic's entries and records. */
  readonly #whenPreviousBufferClosed: Promise<unknown>;
  /** Transactions whose operation is recorded: entries may follow (T-44). */
  readonly #joinedTransactions = new Set<string>();
  readonly #joinPromiseByTransaction = new Map<string, Promise<void>>();
  /** The entry positions of each open transaction, ordered by each transaction's first entry. */
  #positionsByTransaction: Map<string, number[]>;
  #outcomeEventWatch: SequenceWatch | undefined;
  #opening: Promise<void> | undefined;
  readonly #openRetry: Alarm;
  #isReady = false;
  #reconciledAtMs = -Infinity;

  /** Hides the log from its first transactional entry onwards until recovery completes. */
  constructor(
    topic: TransactionBufferTopic,
    { records, report }: BufferDependencies,
    before: Promise<unknown> = Promise.resolve(),
    previous?: TransactionBuffer,
  ) {
    this.#topic = topic;
    this.#openRetry = new Alarm(topic.clock, () => this.start());
    this.#metadataStore = records;
    this.#bufferRecords = new TransactionBufferRecords(topic, records);
    this.#openTransactions = new OpenTransactions({
      records,
      applyOutcome: (...end) => this.#applyOutcome(...end),
      onError: report,
    });
    this.#onError = report;
    this.#whenPreviousBufferClosed = before.catch(() => undefined).then(() => this.#recoverAfter(previous));
    this.#positionsByTransaction = collectPositionsByTransaction(topic.log);
    this.#updateMaxReadPosition();
  }

  /**
   * Recovers open and aborted transactions from the records. Safe to call again, including after a failure.
   * @throws Any error from the store; TransportError BROKER_ERROR, retriable, after `close`.
   */
  open(): Promise<void> {
    this.#opening ??= this.#recover().catch((error: unknown) => {
      this.#opening = undefined;
      throw error;
    });
    return this.#opening;
  }

  /** Retries `open` in the background until it succeeds or the buffer is closed. */
  start(): void {
    this.open().catch((error: unknown) => {
      if (this.#openTransactions.isClosed) return;
      this.#onError(toError(error));
      this.#openRetry.set(RECONCILE_INTERVAL_MS);
    });
  }

  /** Whether entries of the transaction may be appended now. */
  hasJoined(transaction: string): boolean {
    return this.#joinedTransactions.has(transaction) && !this.#sequencer.isEnding(transaction);
  }

  /**
   * Must precede a transaction's first entry. Checks the header, then records an operation so that the topic is
   * notified of the outcome.
   * @throws TransportError TRANSACTION_ENDED, or a store error, after which the call can be retried.
   */
  join(transaction: string): Promise<void> {
    if (this.hasJoined(transaction)) return Promise.resolve();
    const known = this.#joinPromiseByTransaction.get(transaction);
    if (known !== undefined) return known;
    const joining = this.#join(transaction).finally(() => this.#joinPromiseByTransaction.delete(transaction));
    this.#joinPromiseByTransaction.set(transaction, joining);
    return joining;
  }

  /** @throws TransportError TRANSACTION_ENDED unless the transaction has joined; BROKER_ERROR after `close`. */
  checkJoined(transaction: string): void {
    // A closed buffer could not hide new entries.
    this.#checkOpen();
    if (!this.hasJoined(transaction)) throw notOpenOnTopicError(transaction, this.#topic.name);
  }

  /** Tracks an entry of a joined transaction. @param stored The entry's write. Applying the outcome waits for it. */
  appended(transaction: string, position: number, stored: Stored): void {
    const positions = this.#positionsByTransaction.get(transaction);
    if (positions !== undefined) positions.push(position);
    else {
      this.#positionsByTransaction.set(transaction, [position]);
      if (this.#positionsByTransaction.size === 1) this.#updateMaxReadPosition();
    }
    if (stored !== undefined) void this.#sequencer.trackWrite(transaction, stored).catch(() => undefined);
  }

  /** Called on topic activity. Periodically checks for ended transactions whose events were lost. */
  reconcileIfDue(): void {
    const nowMs = this.#topic.clock.now();
    if (this.#openTransactions.size === 0 || nowMs - this.#reconciledAtMs < RECONCILE_INTERVAL_MS) return;
    this.#reconciledAtMs = nowMs;
    void this.#openTransactions.reconcile();
  }

  /** Applies the outcomes of the transactions that have ended. */
  reconcile(): Promise<void> {
    return this.#openTransactions.reconcile();
  }

  /** Deletes the records of trimmed and compacted entries. */
  trimmed(): void {
    this.#bufferRecords.onTrimmed();
  }

  /** Waits for operations in progress. Open transactions stay open. Idempotent. */
  async close(): Promise<void> {
    this.#openRetry.close();
    this.#outcomeEventWatch?.close();
    await this.#openTransactions.close();
    await this.#opening?.catch(() => undefined);
    await this.#sequencer.whenWritesSettled();
    await this.#bufferRecords.whenWritten();
  }

  /** Closes the buffer of a deleted topic and removes its records. If it rejects, some records may remain. */
  async remove(): Promise<void> {
    await this.close();
    await this.#whenPreviousBufferClosed;
    await this.#bufferRecords.removeAll();
  }

  /** Uses the same order as pending acks (T-41): watch, read records, restore open transactions, apply ended ones. */
  async #recover(): Promise<void> {
    await this.#whenPreviousBufferClosed;
    this.#checkOpen();
    const { name } = this.#topic;
    this.#outcomeEventWatch ??= await this.#metadataStore.watchSegment(
      name,
      () => void this.#openTransactions.reconcile(),
    );
    const { watermark, aborted } = await this.#bufferRecords.read();
    for (const { transaction } of await this.#metadataStore.writesTo(name)) {
      this.#openTransactions.add(transaction);
      this.#joinedTransactions.add(transaction);
    }
    this.#resolveRecoveredTransactions(watermark, aborted);
    this.#bufferRecords.onRecordedAbortsApplied();
    for (const transaction of this.#positionsByTransaction.keys()) this.#openTransactions.add(transaction);
    this.#openTransactions.markRecovered();
    await this.#openTransactions.reconcile();
    this.#checkOpen();
    this.#isReady = true;
    this.#updateMaxReadPosition();
  }

  async #recoverAfter(previous: TransactionBuffer | undefined): Promise<void> {
    if (previous === undefined) return;
    await previous.#whenPreviousBufferClosed;
    this.#bufferRecords.inheritUnrecordedOutcomes(previous.#bufferRecords);
  }

  /**
   * Classifies the transactions in the log. If an operation remains, the header decides. Otherwise the header may be
   * gone, and a transaction without an abort record is committed up to the watermark and unknown beyond it (T-45).
   */
  #resolveRecoveredTransactions(watermark: number, aborted: ReadonlySet<string>): void {
    for (const [transaction, positions] of this.#positionsByTransaction) {
      if (aborted.has(transaction)) this.#topic.dropped(positions);
      else if (this.#joinedTransactions.has(transaction) || (positions.at(-1) ?? -1) > watermark) continue;
      this.#positionsByTransaction.delete(transaction);
    }
  }

  async #join(transaction: string): Promise<void> {
    await this.open();
    if (this.hasJoined(transaction)) return;
    await this.#openTransactions.checkOpen(transaction);
    // Track the transaction before recording the operation, or an end event in between would be lost.
    this.#openTransactions.add(transaction);
    await this.#bufferRecords.appendWriteOp(transaction, () => this.#openTransactions.checkOpen(transaction));
    this.#checkOpen();
    this.#joinedTransactions.add(transaction);
  }

  /** Applies the outcome for readers, then updates the abort record, watermark and operations, in that order (T-45). */
  #applyOutcome(transaction: string, state: FinalState): Promise<void> {
    return this.#sequencer.endAfterPendingWrites(transaction, async () => {
      this.#checkOpen();
      const positions = this.#positionsByTransaction.get(transaction) ?? [];
      this.#joinedTransactions.delete(transaction);
      this.#positionsByTransaction.delete(transaction);
      if (state === 'ABORTED' && positions.length > 0) this.#topic.dropped(positions);
      this.#bufferRecords.markEnded(transaction, state, positions.at(-1));
      if (this.#isReady) this.#updateMaxReadPosition();
      await this.#bufferRecords.persistEndedTransactions(() => this.#firstUncommittedPosition);
    });
  }

  get #firstUncommittedPosition(): number {
    const [first] = this.#positionsByTransaction.values();
    return first?.[0] ?? Infinity;
  }

  /** Blocks dispatch from the first entry of any open transaction onwards (T-46). */
  #updateMaxReadPosition(): void {
    if (this.#openTransactions.isClosed) return;
    this.#topic.log.hideFrom(this.#firstUncommittedPosition);
    this.#topic.readable();
  }

  #checkOpen(): void {
    if (this.#openTransactions.isClosed) throw bufferClosedError();
  }
}

/** Returns the positions of the transactional entries in the log, by transaction. */
function collectPositionsByTransaction(log: TopicLog): Map<string, number[]> {
  const entries = new Map<string, number[]>();
  log.forEachEntry(({ transaction }, position) => {
    if (transaction === undefined) return;
    const known = entries.get(transaction);
    if (known === undefined) entries.set(transaction, [position]);
    else known.push(position);
  });
  return entries;
}
