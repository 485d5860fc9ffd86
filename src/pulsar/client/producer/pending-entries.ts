// A producer's entries in send order: first those that await a receipt, then those that no broker has seen. Receipts
// arrive in that order, so a receipt for any entry but the oldest means that an entry or receipt was lost.
import { Fifo } from '../../../core/base/fifo.js';
import type { StoredPosition, PendingReceipts } from './pending-receipts.js';
import type { OpenTransaction } from '../../shared/transactions/open-transaction.js';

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
  readonly highestSequenceId: number;
  /** Resent unchanged after a reconnect. Regrouping a batch would lose messages under deduplication. */
  readonly frame: Buffer;
  /** The receipts of the entry's messages. All chunks of a message share this object. */
  readonly receipts: PendingReceipts;
  /** The chunks of a message follow each other, with one sequence id. */
  readonly chunk?: OutgoingChunk;
  /** The sequence id was sent more than once, so a socket may still be using this frame after a receipt. */
  wasResent: boolean;
  /** The broker may have stored a higher sequence id without this entry. */
  mayBeOvertakenByHigherSequenceId?: boolean;
  /** The broker's last SEND_ERROR for this entry. */
  sendError?: Error;
  /** Re-encodes a batch as smaller entries. Set only if the broker may reject the batch for its size. */
  split?: () => readonly PendingEntry[];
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
  readonly #sent = new Fifo<PendingEntry>();
  readonly #unsent = new Fifo<PendingEntry>();
  #emptyWaiters: (() => void)[] = [];

  get size(): number {
    return this.#sent.size + this.#unsent.size;
  }

  push(entry: PendingEntry): void {
    this.#unsent.push(entry);
  }

  oldest(): PendingEntry | undefined {
    return this.#sent.peek() ?? this.#unsent.peek();
  }

  /** The newest entry that awaits a receipt. */
  lastSent(): PendingEntry | undefined {
    return this.#sent.last();
  }

  nextUnsent(): PendingEntry | undefined {
    return this.#unsent.peek();
  }

  /** Records that an entry was written to a connection. It must be `nextUnsent`, unless there is none. */
  markSent(entry: PendingEntry): void {
    this.#unsent.shift();
    this.#sent.push(entry);
  }

  /** Removes the entry that a receipt confirms. */
  removeOnReceipt(sequenceId: number): PendingEntry | ReceiptMismatch {
    if (this.#sent.peek()?.sequenceId !== sequenceId) {
      return this.#sent.some((entry) => entry.sequenceId === sequenceId) ? 'gap' : 'late';
    }
    const completed = this.#sent.shift() as PendingEntry;
    this.#notifyIfEmpty();
    return completed;
  }

  /** Removes an entry that the broker reported as a duplicate. Only a last chunk is reported that way. */
  removeDuplicate(sequenceId: number): PendingEntry | undefined {
    const removed = this.#sent.remove((entry) => entry.sequenceId === sequenceId && isEndOfMessage(entry));
    this.#notifyIfEmpty();
    return removed;
  }

  /** Removes a failed entry, and any remaining chunks of its message. */
  remove(failed: PendingEntry): void {
    const matches = ({ receipts }: PendingEntry): boolean => receipts === failed.receipts;
    if (failed.chunk !== undefined) {
      this.#sent.removeAll(matches);
      this.#unsent.removeAll(matches);
    } else if (this.#unsent.peek() === failed) this.#unsent.shift();
    else this.#sent.remove(matches);
    this.#notifyIfEmpty();
  }

  /** Queues `parts` in place of the last sent entry. */
  replaceLastSent(parts: readonly PendingEntry[]): void {
    const last = this.lastSent();
    this.#sent.remove((entry) => entry === last);
    for (const entry of [...parts, ...this.#unsent.takeAll()]) this.#unsent.push(entry);
    this.#notifyIfEmpty();
  }

  /**
   * The broker names a batch by its lowest id in receipts and checksum errors, and by its highest id in other errors.
   * Several entries match only if the message is chunked or was published twice.
   */
  findSent(sequenceId: number): PendingEntry[] {
    return this.sent().filter((entry) => entry.sequenceId === sequenceId || entry.highestSequenceId === sequenceId);
  }

  /** The entries that await a receipt. */
  sent(): PendingEntry[] {
    return this.#sent.toArray();
  }

  /**
   * Queues the sent entries to be sent again. Transactional ones are taken out instead, because a second copy would be
   * committed too.
   * @returns one entry for each transactional message or batch that was taken out.
   */
  rewind(): PendingEntry[] {
    const sent = this.#sent.takeAll();
    const lost = new Map<PendingReceipts, PendingEntry>();
    for (const entry of sent) {
      entry.wasResent = true;
      if (entry.transaction !== undefined && !lost.has(entry.receipts)) lost.set(entry.receipts, entry);
    }
    for (const entry of [...sent, ...this.#unsent.takeAll()]) if (!lost.has(entry.receipts)) this.#unsent.push(entry);
    this.#notifyIfEmpty();
    return [...lost.values()];
  }

  takeAll(): PendingEntry[] {
    const all = [...this.#sent.takeAll(), ...this.#unsent.takeAll()];
    this.#notifyIfEmpty();
    return all;
  }

  /** Resolves once every entry is stored or has failed. */
  whenEmpty(): Promise<void> {
    if (this.size === 0) return Promise.resolve();
    return new Promise((resolve) => this.#emptyWaiters.push(resolve));
  }

  #notifyIfEmpty(): void {
    if (this.#emptyWaiters.length === 0 || this.size > 0) return;
    for (const resolve of this.#emptyWaiters.splice(0)) resolve();
  }
}
