// Entries that await a receipt, in send order. Receipts arrive in that order, so a receipt for any entry but the oldest
// means that an entry or receipt was lost.
import { Fifo } from './fifo.js';
import type { StoredPosition, PendingReceipts } from './pending-receipts.js';
import type { OpenTransaction } from '../../../transactions/open-transaction.js';

/** Identifies an entry as a chunk of a message. */
export interface OutgoingChunk {
  readonly index: number;
  readonly chunkedMessage: {
    isLast(index: number): boolean;
    recordChunkStored(index: number, place: StoredPosition): StoredPosition | undefined;
  };
}

/** One frame: a single message, a batch, or a chunk of a message. */
export interface PendingEntry {
  /** The id that the receipt will carry. */
  readonly sequenceId: number;
  /** Resent unchanged after a reconnect. Regrouping a batch would lose messages under deduplication. */
  readonly frame: Buffer;
  /** The receipts of the entry's messages. All chunks of a message share this object. */
  readonly receipts: PendingReceipts;
  /** The chunks of a message follow each other, with one sequence id. */
  readonly chunk?: OutgoingChunk;
  /** The sequence id was sent more than once, so a socket may still be using this frame after a receipt. */
  wasResent: boolean;
  /** The frame was queued while the producer was disconnected, and no broker has seen it yet. */
  isUnsent?: boolean;
  /** The broker may have stored a higher sequence id without this entry. */
  mayBeOvertakenByHigherSequenceId?: boolean;
  /** The broker's last SEND_ERROR for this entry. */
  sendError?: Error;
  readonly transaction?: OpenTransaction | undefined;
}

export type ReceiptMismatch =
  /** The entry has already failed. Ignore the receipt. */
  | 'late'
  /** Earlier receipts are missing. All pending entries must be resent. */
  | 'gap';

/** True for an unchunked entry or a last chunk. */
export function isEndOfMessage({ chunk }: PendingEntry): boolean {
  return chunk === undefined || chunk.chunkedMessage.isLast(chunk.index);
}

export class PendingEntries {
  readonly #entries = new Fifo<PendingEntry>();
  #emptyWaiters: (() => void)[] = [];

  get size(): number {
    return this.#entries.size;
  }

  push(entry: PendingEntry): void {
    this.#entries.push(entry);
  }

  oldest(): PendingEntry | undefined {
    return this.#entries.peek();
  }

  /** Removes the entry that a receipt confirms. */
  removeOnReceipt(sequenceId: number): PendingEntry | ReceiptMismatch {
    if (this.#entries.peek()?.sequenceId !== sequenceId) {
      return this.#entries.some((entry) => entry.sequenceId === sequenceId) ? 'gap' : 'late';
    }
    const completed = this.#entries.shift() as PendingEntry;
    this.#notifyIfEmpty();
    return completed;
  }

  /** Removes an entry that the broker reported as a duplicate. Only a last chunk is reported that way. */
  removeDuplicate(sequenceId: number): PendingEntry | undefined {
    const removed = this.#entries.remove((entry) => entry.sequenceId === sequenceId && isEndOfMessage(entry));
    this.#notifyIfEmpty();
    return removed;
  }

  /** Removes a rejected entry, and any remaining chunks of its message. */
  removeRejected(sequenceId: number): PendingEntry | undefined {
    const removed = this.#entries.remove((entry) => entry.sequenceId === sequenceId);
    if (removed?.chunk !== undefined) this.removeChunks(removed.receipts);
    this.#notifyIfEmpty();
    return removed;
  }

  /** Removes the remaining chunks of a failed message. */
  removeChunks(receipts: PendingReceipts): void {
    this.#entries.removeAll((entry) => entry.receipts === receipts);
    this.#notifyIfEmpty();
  }

  /** Several entries match only if the message is chunked or was published twice. */
  findBySequenceId(sequenceId: number): PendingEntry[] {
    return this.toArray().filter((entry) => entry.sequenceId === sequenceId);
  }

  /**
   * Takes out the transactional entries that must not be sent, and returns one per message. A second copy would be committed
   * too, and an entry of a finished transaction would block its topic.
   */
  takeUnsendable(): PendingEntry[] {
    const isUnsendable = ({ transaction, isUnsent }: PendingEntry): boolean =>
      transaction !== undefined && (isUnsent !== true || !transaction.acceptsOperations);
    const taken = new Map(
      this.toArray()
        .filter(isUnsendable)
        .map((entry) => [entry.receipts, entry]),
    );
    if (taken.size > 0) this.#entries.removeAll(({ receipts }) => taken.has(receipts));
    this.#notifyIfEmpty();
    return [...taken.values()];
  }

  toArray(): PendingEntry[] {
    return this.#entries.toArray();
  }

  takeAll(): PendingEntry[] {
    const all = this.#entries.takeAll();
    this.#notifyIfEmpty();
    return all;
  }

  /** Resolves once nothing waits for a receipt. */
  whenEmpty(): Promise<void> {
    if (this.size === 0) return Promise.resolve();
    return new Promise((resolve) => this.#emptyWaiters.push(resolve));
  }

  #notifyIfEmpty(): void {
    if (this.#emptyWaiters.length === 0 || this.size > 0) return;
    for (const resolve of this.#emptyWaiters.splice(0)) resolve();
  }
}
