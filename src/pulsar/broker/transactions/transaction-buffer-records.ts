// Persists a topic's aborted transactions and its watermark of applied outcomes, so that recovery works after
// transaction headers are deleted (T-45, T-46).
import { PositionSet } from '../base/position-set.js';
import type { EntryId } from '../log/entry.js';
import type { Stored } from '../../../ports/broker-store.js';
import type { TopicLog } from '../log/topic-log.js';
import { settleAllOrThrow } from './transaction-ending.js';
import { hasTransactionEndedCode } from './transaction-errors.js';
import type { TxnMetadataStore } from './txn-metadata-store.js';
import type { FinalState } from './txn-paths.js';

export interface TransactionBufferTopicView {
  readonly name: string;
  readonly log: TopicLog;
  /** Resolves when the entries trimmed so far are also deleted from storage. */
  written(): Stored;
}

/** A transaction that has ended, and whose operations are still recorded. */
interface EndedTransaction {
  readonly state: FinalState;
  /** The position of its last entry, if it has any. */
  readonly lastPosition: number | undefined;
}

export class TransactionBufferRecords {
  readonly #topic: TransactionBufferTopicView;
  readonly #metadataStore: TxnMetadataStore;
  readonly #endedTransactions = new Map<string, EndedTransaction>();
  /** The ended transactions that the next write must look at. The others wait for the watermark. */
  readonly #newlyEnded = new Set<string>();
  /** Committed transactions behind an open one, by their last position. */
  readonly #waitingByLastPosition = new Map<number, string>();
  /** The keys of `#waitingByLastPosition`, in order. */
  readonly #waitingPositions = new PositionSet();
  /** The last entry of each transaction that is recorded as aborted. */
  readonly #lastEntryByAbortedTransaction = new Map<string, EntryId>();
  /** No abort record has a lower ledger id. */
  #lowestAbortedLedgerId = Infinity;
  #areRecordedAbortsApplied = false;
  #watermarkPosition = -1;
  /** Serializes writes, because their order matters. */
  #writeChain: Promise<void> = Promise.resolve();

  constructor(topic: TransactionBufferTopicView, metadataStore: TxnMetadataStore) {
    this.#topic = topic;
    this.#metadataStore = metadataStore;
  }

  /** Reads the stored state. The watermark is a position, or -1 if none is stored. */
  async read(): Promise<{ readonly watermark: number; readonly aborted: ReadonlySet<string> }> {
    const { name, log } = this.#topic;
    const id = await this.#metadataStore.readWatermark(name);
    if (id !== undefined) this.#watermarkPosition = log.lastPositionUpTo(id.ledgerId, id.entryId);
    for (const { transaction, ledgerId, entryId } of await this.#metadataStore.abortedOn(name)) {
      this.#trackAbortRecord(transaction, { ledgerId, entryId });
    }
    const aborted = new Set(this.#lastEntryByAbortedTransaction.keys());
    this.onTrimmed();
    return { watermark: this.#watermarkPosition, aborted };
  }

  /** Call when the entries of the transactions that `read` returned as aborted are removed from the log. */
  onRecordedAbortsApplied(): void {
    this.#areRecordedAbortsApplied = true;
  }

  /**
   * Records one operation per transaction that writes to this topic. Entry positions come from the log.
   * @param check Verifies that the transaction is still open. If it ended in the meantime, this topic was not notified.
   */
  async appendWriteOp(transaction: string, check: () => Promise<void>): Promise<void> {
    const op = { kind: 'WRITE', segment: this.#topic.name, ledgerId: 0, entryId: 0 } as const;
    const path = await this.#metadataStore.appendOp(transaction, op);
    try {
      await check();
    } catch (error) {
      if (hasTransactionEndedCode(error)) await this.#metadataStore.deleteOp(path);
      throw error;
    }
  }

  /**
   * Notes that an outcome was applied. The first outcome wins, because the header may be deleted later, and a
   * transaction without a header looks aborted.
   * @param last The position of the transaction's last entry.
   */
  markEnded(transaction: string, state: FinalState, last: number | undefined): void {
    const known = this.#endedTransactions.get(transaction);
    this.#endedTransactions.set(transaction, {
      state: known?.state ?? state,
      lastPosition: last ?? known?.lastPosition,
    });
    this.#newlyEnded.add(transaction);
  }

  /** Inherits outcomes that the previous buffer could not record. Their dropped entries are no longer in the log. */
  inheritUnrecordedOutcomes(before: TransactionBufferRecords): void {
    for (const [transaction, { state, lastPosition }] of before.#endedTransactions) {
      this.markEnded(transaction, state, lastPosition);
    }
  }

  /**
   * Records ended transactions. Operations, and therefore headers, are kept while they are needed to determine the
   * outcome. Must be retried if it rejects.
   * @param firstHidden Returns the current position of the first entry of any open transaction.
   */
  persistEndedTransactions(firstHidden: () => number): Promise<void> {
    const writing = this.#writeChain.then(() => this.#persistEndedTransactions(firstHidden));
    this.#writeChain = writing.catch(() => undefined);
    return writing;
  }

  /** Resolves when nothing is being written. */
  whenWritten(): Promise<void> {
    return this.#writeChain;
  }

  /** Deletes the abort records of trimmed and compacted entries. Failed deletions are retried on the next call. */
  onTrimmed(): void {
    if (this.#lastEntryByAbortedTransaction.size === 0) return;
    const { name, log } = this.#topic;
    // Compare ledgers: if the store rejected the last entry, earlier entries may still exist.
    const firstKeptId = log.firstLedgerId < 0 ? Infinity : log.firstLedgerId;
    const firstNeededId = this.#areRecordedAbortsApplied ? log.firstLedgerIdWithRemovedEntries : firstKeptId;
    if (this.#lowestAbortedLedgerId >= firstNeededId) return;
    this.#lowestAbortedLedgerId = firstNeededId;
    for (const [transaction, id] of this.#lastEntryByAbortedTransaction) {
      if (id.ledgerId >= firstNeededId) continue;
      this.#lastEntryByAbortedTransaction.delete(transaction);
      // Wait until the entries are deleted from storage, or the next broker would treat them as committed.
      this.#writeChain = this.#writeChain
        .then(() => this.#topic.written())
        .then(() => this.#metadataStore.deleteAborted(name, transaction))
        .catch(() => this.#trackAbortRecord(transaction, id));
    }
  }

  /** Removes the records of a deleted topic. If it rejects, some records may remain. */
  async removeAll(): Promise<void> {
    await removeTopicTransactionRecords(this.#topic.name, this.#metadataStore);
  }

  async #persistEndedTransactions(firstHidden: () => number): Promise<void> {
    // Leave transactions that end meanwhile to the next write. An abort must be recorded before its operations are
    // deleted.
    const ended = [...this.#newlyEnded].map(
      (key) => [key, this.#endedTransactions.get(key) as EndedTransaction] as const,
    );
    for (const [transaction, { state, lastPosition: last }] of ended) {
      if (state !== 'ABORTED' || last === undefined) continue;
      const id = this.#topic.log.entryIdAt(last);
      // Until a trimmed entry is deleted from storage, the next broker would treat it as committed.
      if (id === undefined) await this.#topic.written();
      else if (!this.#lastEntryByAbortedTransaction.has(transaction)) {
        await this.#metadataStore.writeAborted(this.#topic.name, { transaction, ...id });
        this.#trackAbortRecord(transaction, id);
      }
    }
    await this.#moveWatermark(firstHidden());
    for (const [transaction, { state, lastPosition: last }] of ended) {
      // Once the header is gone, only the watermark distinguishes a committed transaction from an unknown one.
      if (state === 'COMMITTED' && last !== undefined && last > this.#watermarkPosition) {
        this.#waitingByLastPosition.set(last, transaction);
        this.#waitingPositions.add(last);
        this.#newlyEnded.delete(transaction);
      } else await this.#forget(transaction);
    }
    for (const last of this.#waitingPositions) {
      if (last > this.#watermarkPosition) break;
      await this.#forget(this.#waitingByLastPosition.get(last) as string);
      this.#waitingByLastPosition.delete(last);
      this.#waitingPositions.delete(last);
    }
    // Clean up after entries that were trimmed before their abort was recorded.
    this.onTrimmed();
  }

  async #moveWatermark(firstHidden: number): Promise<void> {
    const { name, log } = this.#topic;
    const reached = Math.min(firstHidden, log.end) - 1;
    if (reached <= this.#watermarkPosition) return;
    const id = log.entryIdAt(reached);
    // Trimmed entries need no watermark.
    if (id !== undefined) await this.#metadataStore.writeWatermark(name, id);
    this.#watermarkPosition = reached;
  }

  #trackAbortRecord(transaction: string, lastEntry: EntryId): void {
    this.#lastEntryByAbortedTransaction.set(transaction, lastEntry);
    this.#lowestAbortedLedgerId = Math.min(this.#lowestAbortedLedgerId, lastEntry.ledgerId);
  }

  /** Deletes the transaction's operations on this topic. */
  async #forget(transaction: string): Promise<void> {
    const ops = await this.#metadataStore.opsOf(transaction);
    const own = ops.filter(({ op }) => op.kind === 'WRITE' && op.segment === this.#topic.name);
    await settleAllOrThrow(own.map(({ path }) => this.#metadataStore.deleteOp(path)));
    this.#endedTransactions.delete(transaction);
    this.#newlyEnded.delete(transaction);
  }
}

/** Removes the records of a deleted topic, given its full name. If it rejects, some records may remain. */
export async function removeTopicTransactionRecords(topic: string, records: TxnMetadataStore): Promise<void> {
  const ops = await records.writesTo(topic);
  const aborted = await records.abortedOn(topic);
  await settleAllOrThrow([
    ...ops.map(({ path }) => records.deleteOp(path)),
    ...aborted.map(({ transaction }) => records.deleteAborted(topic, transaction)),
    records.deleteWatermark(topic),
  ]);
}
