// Stores pending acknowledgements in a per-subscription log, as non-segment topics do (T-43). The coordinator reports
// each outcome, which is appended as a marker.
import { pendingAckStoreClosedError } from './pending-ack-errors.js';
import type { PendingAckLog, PendingAckRecord } from './pending-ack-log.js';
import type { AckedEntry, PendingAckStore, PendingAckReplayTarget } from './pending-ack-store.js';

export class LoggedPendingAckStore implements PendingAckStore {
  readonly #log: PendingAckLog;
  #closing: Promise<void> | undefined;

  constructor(log: PendingAckLog) {
    this.#log = log;
  }

  /** Replays the records in order. Commit and abort marks are reapplied, since they may not have taken effect. */
  async replay(target: PendingAckReplayTarget): Promise<void> {
    this.#checkOpen();
    for (const record of await this.#log.read()) {
      const { transaction } = record;
      if (record.kind === 'individual') target.individual(transaction, record.entries);
      else if (record.kind === 'cumulative') target.cumulative(transaction, record.entry);
      else {
        await (record.kind === 'commit' ? target.committed(transaction) : target.aborted(transaction));
        await this.applied(transaction);
      }
    }
  }

  appendIndividual(transaction: string, entries: readonly AckedEntry[]): Promise<void> {
    return this.#append({ kind: 'individual', transaction, entries });
  }

  appendCumulative(transaction: string, entry: AckedEntry): Promise<void> {
    return this.#append({ kind: 'cumulative', transaction, entry });
  }

  appendCommitMark(transaction: string): Promise<void> {
    return this.#append({ kind: 'commit', transaction });
  }

  appendAbortMark(transaction: string): Promise<void> {
    return this.#append({ kind: 'abort', transaction });
  }

  async applied(transaction: string): Promise<void> {
    this.#checkOpen();
    await this.#log.deleteRecordsOf(transaction);
  }

  async reconcile(): Promise<void> {
    // The log has no other source of outcomes to reconcile with.
  }

  async removeAll(): Promise<void> {
    this.#checkOpen();
    const transactions = new Set((await this.#log.read()).map(({ transaction }) => transaction));
    for (const transaction of transactions) await this.#log.deleteRecordsOf(transaction);
  }

  close(): Promise<void> {
    this.#closing ??= this.#log.close();
    return this.#closing;
  }

  async #append(record: PendingAckRecord): Promise<void> {
    this.#checkOpen();
    await this.#log.append(record);
  }

  #checkOpen(): void {
    if (this.#closing !== undefined) throw pendingAckStoreClosedError();
  }
}
