// Writes a producer's queued entries to its connection, strictly in order. An entry that has to wait holds back all later
// ones, to keep their order and because deduplication drops lower sequence ids.
import { catchIfPromise, toError } from '../../../core/base/errors.js';
import type { OpenTransaction } from '../../shared/transactions/open-transaction.js';
import type { Connection } from '../network/connection.js';
import { isEndOfMessage, type PendingEntries, type PendingEntry } from './pending-entries.js';
import { transactionEndedBeforeSendError } from './publish-errors.js';
import type { SizePolicy } from './size-policy.js';

export interface EntrySenderDependencies {
  /** Full name, with its partition. */
  readonly topic: string;
  /** Whether the topic is a segment of a scalable topic. */
  readonly isSegment: boolean;
  readonly entries: PendingEntries;
  readonly sizePolicy: SizePolicy;
  /** Undefined while the producer is not registered. */
  readonly connection: () => Connection | undefined;
  /** Must remove the entry. */
  readonly fail: (entry: PendingEntry, error: Error) => void;
}

export class EntrySender {
  /** The highest sequence id that a broker may have seen. */
  highestSentSequenceId = -1;
  readonly #deps: EntrySenderDependencies;
  /** The entry that waits for its transaction's coordinator. */
  #entryAwaitingCoordinator: PendingEntry | undefined;

  constructor(deps: EntrySenderDependencies) {
    this.#deps = deps;
  }

  /** Call on publish. Sequential calls to a slow coordinator would make queued transactions time out. */
  registerEarly(transaction: OpenTransaction): void {
    if (!this.#isRegistered(transaction)) catchIfPromise(transaction.addPartition(this.#deps.topic));
  }

  /** Sends a new entry, or queues it. */
  send(entry: PendingEntry): void {
    const { entries } = this.#deps;
    const connection = this.#deps.connection();
    const isPlainAndFirst = entry.transaction === undefined && entries.nextUnsent() === undefined;
    if (isPlainAndFirst && connection !== undefined && !this.#mayOvertakeSentEntry(entry)) {
      return this.#write(connection, entry);
    }
    entries.push(entry);
    // A failed chunk takes the others with it, so they must all be queued first.
    if (isEndOfMessage(entry)) this.sendReady();
  }

  /** Call whenever an entry is removed, and after a reconnect. */
  sendReady(): void {
    const { entries, topic, fail } = this.#deps;
    for (let entry = entries.nextUnsent(); entry !== undefined; entry = entries.nextUnsent()) {
      const { transaction } = entry;
      const connection = this.#deps.connection();
      if (transaction !== undefined && !this.#isRegistered(transaction)) return this.#register(entry, transaction);
      if (connection === undefined || this.#mayOvertakeSentEntry(entry)) return;
      // An entry of a finished transaction would block its topic.
      if (transaction?.acceptsOperations === false) {
        fail(entry, transactionEndedBeforeSendError(topic));
        continue;
      }
      this.#write(connection, entry);
    }
    this.#deps.sizePolicy.recordAllSent();
  }

  #write(connection: Connection, entry: PendingEntry): void {
    this.#deps.entries.markSent(entry);
    if (entry.highestSequenceId > this.highestSentSequenceId) this.highestSentSequenceId = entry.highestSequenceId;
    connection.sendFrame(entry.frame);
  }

  /**
   * The broker passes a transactional entry through a buffer, so it can store a later plain entry first. A segment also
   * reorders transactional entries among themselves. A batch that is rejected for its size is sent again in parts.
   */
  #mayOvertakeSentEntry({ transaction }: PendingEntry): boolean {
    const { entries, isSegment, sizePolicy } = this.#deps;
    const last = entries.lastSent();
    if (last !== undefined && sizePolicy.needsReceiptFirst(last)) return true;
    return last?.transaction !== undefined && (isSegment || transaction === undefined);
  }

  /** The coordinators of scalable topics need no registration. */
  #isRegistered(transaction: OpenTransaction): boolean {
    return this.#deps.isSegment || transaction.hasPartition(this.#deps.topic);
  }

  #register(entry: PendingEntry, transaction: OpenTransaction): void {
    if (this.#entryAwaitingCoordinator === entry) return;
    const { entries, topic, fail } = this.#deps;
    this.#entryAwaitingCoordinator = entry;
    void transaction
      .addPartition(topic)
      .catch((error: unknown) => {
        if (entries.nextUnsent() === entry) fail(entry, toError(error));
      })
      .then(() => {
        if (this.#entryAwaitingCoordinator === entry) this.#entryAwaitingCoordinator = undefined;
        this.sendReady();
      });
  }
}
