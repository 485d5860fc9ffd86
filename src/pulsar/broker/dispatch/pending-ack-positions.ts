// Which entries, and which messages of batches, are acknowledged in which transactions. An entry is held as a whole by one
// transaction, or each of its messages by one of its own.
import { positionsInRange } from '../base/positions-in-range.js';

/** A whole entry, or some messages of a batch. */
export interface EntryOrBatchSubset {
  readonly position: number;
  /** Single messages of a batch, ascending; undefined: the whole entry. */
  readonly indexes: readonly number[] | undefined;
}

/** The transaction that holds the whole entry, or the transaction for each batch index. */
type PendingAckTransactions = string | Map<number, string>;

export class PendingAckPositions {
  readonly #transactionsByPosition = new Map<number, PendingAckTransactions>();
  readonly #positionsByTransaction = new Map<string, Set<number>>();

  /** The number of entries with pending acks. */
  get size(): number {
    return this.#transactionsByPosition.size;
  }

  get transactions(): Iterable<string> {
    return this.#positionsByTransaction.keys();
  }

  has(transaction: string): boolean {
    return this.#positionsByTransaction.has(transaction);
  }

  /** Returns `whole`, the pending batch indexes, or undefined if the entry has no pending ack. */
  pendingAcksAt(position: number): 'whole' | ReadonlyMap<number, string> | undefined {
    const holders = this.#transactionsByPosition.get(position);
    return typeof holders === 'string' ? 'whole' : holders;
  }

  /** Whether any of these messages is pending in any transaction. */
  isAnyPending({ position, indexes }: EntryOrBatchSubset): boolean {
    const holders = this.#transactionsByPosition.get(position);
    if (holders === undefined) return false;
    if (typeof holders === 'string' || indexes === undefined) return true;
    return indexes.some((index) => holders.has(index));
  }

  /** The part must not overlap a pending ack. */
  add(transaction: string, { position, indexes }: EntryOrBatchSubset): void {
    if (indexes === undefined) {
      this.#transactionsByPosition.set(position, transaction);
    } else {
      const before = this.#transactionsByPosition.get(position);
      const holders = before instanceof Map ? before : new Map<number, string>();
      for (const index of indexes) holders.set(index, transaction);
      this.#transactionsByPosition.set(position, holders);
    }
    const positions = this.#positionsByTransaction.get(transaction);
    if (positions === undefined) this.#positionsByTransaction.set(transaction, new Set([position]));
    else positions.add(position);
  }

  /** Removes the part from any transaction. Single messages cannot be removed from an entry held as a whole. */
  remove({ position, indexes }: EntryOrBatchSubset): void {
    const holders = this.#transactionsByPosition.get(position);
    if (holders === undefined) return;
    if (indexes === undefined) this.#removeEntry(position, holders);
    else if (holders instanceof Map) this.#removeIndexes(position, holders, indexes);
  }

  /** Removes the inclusive range. */
  removeRange(from: number, to: number): void {
    for (const position of positionsInRange(this.#transactionsByPosition, from, to)) {
      this.remove({ position, indexes: undefined });
    }
  }

  /** Removes and returns the transaction's pending acks in ascending order. */
  takePendingAcks(transaction: string): readonly EntryOrBatchSubset[] {
    const positions = [...(this.#positionsByTransaction.get(transaction) ?? [])].sort((a, b) => a - b);
    const parts = positions.map((position) => {
      const holders = this.#transactionsByPosition.get(position);
      return { position, indexes: holders instanceof Map ? batchIndexesHeldBy(holders, transaction) : undefined };
    });
    for (const part of parts) this.remove(part);
    return parts;
  }

  #removeEntry(position: number, holders: PendingAckTransactions): void {
    this.#transactionsByPosition.delete(position);
    for (const transaction of typeof holders === 'string' ? [holders] : new Set(holders.values())) {
      this.#unlinkFromTransaction(transaction, position);
    }
  }

  #removeIndexes(position: number, holders: Map<number, string>, indexes: readonly number[]): void {
    const affected = new Set<string>();
    for (const index of indexes) {
      const transaction = holders.get(index);
      if (transaction !== undefined) affected.add(transaction);
      holders.delete(index);
    }
    if (holders.size === 0) this.#transactionsByPosition.delete(position);
    const left = new Set(holders.values());
    for (const transaction of affected) if (!left.has(transaction)) this.#unlinkFromTransaction(transaction, position);
  }

  #unlinkFromTransaction(transaction: string, position: number): void {
    const positions = this.#positionsByTransaction.get(transaction);
    positions?.delete(position);
    if (positions?.size === 0) this.#positionsByTransaction.delete(transaction);
  }
}

function batchIndexesHeldBy(holders: ReadonlyMap<number, string>, transaction: string): readonly number[] {
  const own = [...holders].filter(([, holder]) => holder === transaction).map(([index]) => index);
  return own.sort((a, b) => a - b);
}
