// A subscription's acknowledgements in open transactions. A commit applies them and an abort releases them (T-10 to
// T-20). All operations wait for recovery.
import type { Clock } from '../../../ports/clock.js';
import type { AckSet } from '../../../core/client/ack-set.js';
import type { Stored } from '../../../ports/broker-store.js';
import type { MessagePosition } from '../log/entry.js';
import {
  toAckedEntry,
  toCumulativeAckedEntry,
  groupByEntry,
  normalizePosition,
  fromAckedEntry,
  cumulativeAckPositionOf,
} from './acked-entries.js';
import { PendingAckStoreOpener, type PendingAcksState } from './pending-ack-store-opener.js';
import type { PendingAckStore, PendingAckStoreProvider, PendingAckReplayTarget } from './pending-ack-store.js';
import type { EntryOrBatchSubset } from '../dispatch/pending-ack-positions.js';
import { PendingAckTracker, type SubscriptionCursorView, type TransactionPendingAcks } from './pending-ack-tracker.js';
import { hasTransactionEndedCode } from './transaction-errors.js';
import { TransactionSequencer } from './transaction-sequencer.js';
import * as errors from './pending-ack-errors.js';

/** Operations on the subscription. They are called synchronously and must not throw. */
export interface PendingAckSubscription extends SubscriptionCursorView {
  /** Returns undefined if the entry was trimmed, which means that all subscriptions acknowledged it. */
  positionOf(ledgerId: number, entryId: number): number | undefined;
  /** Removes the messages from their consumer after an ack in a transaction that may still abort (T-19). */
  removeFromConsumer(part: EntryOrBatchSubset): void;
  /**
   * Applies a committed ack like a normal one, which also unblocks its key (K-28). Stores the ack even if it is a
   * duplicate, because the earlier write may have failed. Resolves when durable, and is retried if it rejects.
   */
  acknowledge(place: MessagePosition): Stored;
  /** The cumulative form of `acknowledge`. */
  acknowledgeUpTo(place: MessagePosition): Stored;
  /**
   * Redelivers entries after an abort. Shared and Key_Shared take each entry from its consumer and raise its count;
   * Exclusive and Failover rewind (T-17). Also called without positions, to dispatch withheld entries that were never
   * sent.
   */
  redeliver(positions: readonly number[]): void;
}

interface AckRecordingSteps {
  /** @throws TransportError TRANSACTION_CONFLICT, without changing any state. */
  readonly reserveAck: () => void;
  readonly appendToStore: () => Promise<void>;
  /** Turns the reservation into a pending ack. */
  readonly confirmReservation: () => void;
  /** Cancels the reservation. */
  readonly cancelReservation: () => void;
  /** After `confirmReservation`, unless the append failed. */
  readonly onRecorded?: () => void;
}

/** The minimum interval between checks for ended transactions that subscription activity triggers. */
const RECONCILE_INTERVAL_MS = 1_000;

export class PendingAcks {
  readonly #subscription: PendingAckSubscription;
  readonly #clock: Clock;
  readonly #ackTracker: PendingAckTracker;
  readonly #storeOpener: PendingAckStoreOpener;
  readonly #sequencer = new TransactionSequencer();
  /** All acks of each transaction. Includes messages since acked outside it, as that write may have failed (T-14). */
  readonly #acksByTransaction = new Map<string, EntryOrBatchSubset[]>();
  /** Acks that were applied to the cursor in memory but are not yet confirmed as stored. */
  readonly #unpersistedAcksByTransaction = new Map<string, TransactionPendingAcks>();
  #reconciledAtMs = -Infinity;

  constructor(subscription: PendingAckSubscription, provider: PendingAckStoreProvider, clock: Clock) {
    this.#subscription = subscription;
    this.#clock = clock;
    this.#ackTracker = new PendingAckTracker(
      subscription,
      (transaction) => provider.isCommitRequested?.(transaction) === true,
    );
    this.#storeOpener = new PendingAckStoreOpener({
      open: () => provider.open({ topic: subscription.topic, subscription: subscription.subscription }),
      replay: (store) => store.replay(this.#createReplayTarget()),
    });
  }

  get state(): PendingAcksState {
    return this.#storeOpener.state;
  }

  /** Keys of the transactions with pending acks, so that the caller can look up their outcomes. */
  get transactions(): readonly string[] {
    return [...new Set([...this.#ackTracker.transactions, ...this.#unpersistedAcksByTransaction.keys()])];
  }

  /**
   * Resolves when recovery is complete. No consumer is added before then (T-20). Idempotent.
   * @throws TransportError BROKER_ERROR, retriable, if the stored acks cannot be read, or after `close`.
   */
  open(): Promise<void> {
    return this.#storeOpener.open();
  }

  /** Whether dispatchers must skip the whole entry (T-15). Only `redeliver` makes it available again. */
  shouldSkipDispatch(position: number): boolean {
    return this.#ackTracker.shouldSkipDispatch(position);
  }

  /** The dispatchable messages of a batch, or undefined for all. Dispatchers use this instead of the cursor's set. */
  unackedOf(position: number): AckSet | undefined {
    return this.#ackTracker.unackedOf(position);
  }

  /**
   * Acknowledges the messages atomically (T-11) and resolves when the pending acks are durable. Conflicts with acks
   * that are pending or being recorded, even in the same transaction (T-10). After an error other than
   * TRANSACTION_CONFLICT or TRANSACTION_ENDED, the acks may have been recorded and stay pending until the transaction
   * ends (T-13).
   * @throws TransportError TRANSACTION_CONFLICT; TRANSACTION_ENDED; BROKER_ERROR (retriable) in the states `error` and
   * `closed`.
   */
  acknowledge(transaction: string, places: readonly MessagePosition[]): Promise<void> {
    return this.#storeOpener.runWhenReady(async (store) => {
      const parts = groupByEntry(places, this.#subscription);
      const entries = parts.map((part) => toAckedEntry(part, this.#subscription));
      await this.#recordAckWithRetry(transaction, store, {
        reserveAck: () => this.#ackTracker.reserveAcks(transaction, parts),
        appendToStore: () => store.appendIndividual(transaction, entries),
        onRecorded: () => {
          for (const part of parts) this.#subscription.removeFromConsumer(part);
        },
        confirmReservation: () => {
          this.#ackTracker.confirmReservedAcks(transaction, parts);
          this.#addPending(transaction, parts);
        },
        cancelReservation: () => this.#ackTracker.cancelReservedAcks(parts),
      });
    });
  }

  /**
   * Acknowledges cumulatively. Only one transaction at a time may do so, and its position must advance (T-12).
   * @throws TransportError as for `acknowledge`; NOT_ALLOWED unless `places` has exactly one element.
   */
  acknowledgeUpTo(transaction: string, places: readonly MessagePosition[]): Promise<void> {
    return this.#storeOpener.runWhenReady(async (store) => {
      const { topic, subscription } = this.#subscription;
      const [only, ...more] = places;
      if (only === undefined || more.length > 0) {
        throw errors.multipleCumulativeAcksError({ topic, subscription, transaction });
      }
      const place = normalizePosition(only, this.#subscription);
      const entry = toCumulativeAckedEntry(place, this.#subscription);
      await this.#recordAckWithRetry(transaction, store, {
        reserveAck: () => this.#ackTracker.reserveCumulativeAck(transaction, place),
        appendToStore: () => store.appendCumulative(transaction, entry),
        confirmReservation: () => this.#ackTracker.confirmCumulativeAck(transaction, place),
        cancelReservation: () => this.#ackTracker.cancelReservedCumulativeAck(transaction),
      });
    });
  }

  /** Applies the coordinator's commit. Succeeds for an unknown transaction (T-16). Must be retried if it rejects. */
  commit(transaction: string): Promise<void> {
    return this.#storeOpener.runWhenReady(async (store) => {
      await this.#sequencer.endAfterPendingWrites(transaction, () =>
        this.#commit(transaction, () => store.appendCommitMark(transaction)),
      );
      await store.applied(transaction);
    });
  }

  /** Like `commit`, but releases the messages (T-17). Aborting a cumulative ack does not trigger redelivery. */
  abort(transaction: string): Promise<void> {
    return this.#storeOpener.runWhenReady(async (store) => {
      await this.#sequencer.endAfterPendingWrites(transaction, () =>
        this.#abort(transaction, () => store.appendAbortMark(transaction)),
      );
      await store.applied(transaction);
    });
  }

  /** Notes a non-transactional ack. @param batchIndex -1 for the whole entry. */
  onNonTransactionalAck(position: number, batchIndex: number): void {
    this.#ackTracker.onNonTransactionalAck(position, batchIndex);
  }

  /** Notes a non-transactional ack of the inclusive range. */
  onNonTransactionalAckRange(from: number, to: number): void {
    this.#ackTracker.onNonTransactionalAckRange(from, to);
  }

  /** Called on subscription activity. Periodically checks for ended transactions whose events were lost. */
  reconcileIfDue(): void {
    const { store } = this.#storeOpener;
    const nowMs = this.#clock.now();
    if (store === undefined || nowMs - this.#reconciledAtMs < RECONCILE_INTERVAL_MS) return;
    this.#reconciledAtMs = nowMs;
    void store.reconcile();
  }

  /** Applies the outcomes of the transactions that have ended. */
  async reconcile(): Promise<void> {
    await this.#storeOpener.store?.reconcile();
  }

  /** Removes the records of a deleted subscription and closes. If it rejects, some records may remain. */
  async removeRecordsAndClose(): Promise<void> {
    await this.#storeOpener.runWhenReady(async (store) => {
      await this.#sequencer.whenWritesSettled();
      await store.removeAll();
    });
    await this.close();
  }

  /** Waits for writes in progress. Idempotent. */
  close(): Promise<void> {
    return this.#storeOpener.close(() => this.#sequencer.whenWritesSettled());
  }

  async #recordAckWithRetry(transaction: string, store: PendingAckStore, steps: AckRecordingSteps): Promise<void> {
    try {
      await this.#tryRecordAck(transaction, steps);
    } catch (error) {
      if (!errors.isTransactionConflict(error)) throw error;
      // The conflicting transaction may have ended without a notification.
      await store.reconcile();
      if (this.#storeOpener.state === 'closed') throw errors.pendingAcksClosedError();
      await this.#tryRecordAck(transaction, steps);
    }
  }

  async #tryRecordAck(transaction: string, steps: AckRecordingSteps): Promise<void> {
    if (this.#sequencer.isEnding(transaction) || this.#unpersistedAcksByTransaction.has(transaction)) {
      throw errors.transactionEndingError(transaction);
    }
    // Reserve before recording, so that a conflicting ack leaves no record (T-13).
    steps.reserveAck();
    await this.#sequencer.trackWrite(transaction, persistReservedAck(steps));
  }

  async #commit(transaction: string, mark: () => Promise<void>): Promise<void> {
    const unstored = this.#unpersistedAcksByTransaction.get(transaction);
    if (unstored === undefined) {
      if (!this.#ackTracker.has(transaction) && !this.#acksByTransaction.has(transaction)) return;
      await mark();
    }
    const { individualAcks, cumulativeAckPosition } = unstored ?? this.#removePending(transaction);
    this.#unpersistedAcksByTransaction.set(transaction, { individualAcks, cumulativeAckPosition });
    const stored = individualAcks
      .flatMap((part) => positionsOf(part))
      .map((place) => this.#subscription.acknowledge(place));
    if (cumulativeAckPosition !== undefined) stored.push(this.#subscription.acknowledgeUpTo(cumulativeAckPosition));
    await Promise.all(stored.filter((one) => one !== undefined));
    this.#unpersistedAcksByTransaction.delete(transaction);
  }

  #addPending(transaction: string, parts: readonly EntryOrBatchSubset[]): void {
    const known = this.#acksByTransaction.get(transaction);
    if (known === undefined) this.#acksByTransaction.set(transaction, [...parts]);
    else for (const part of parts) known.push(part);
  }

  #removePending(transaction: string): TransactionPendingAcks {
    const { cumulativeAckPosition } = this.#ackTracker.takePendingAcks(transaction);
    const parts = this.#acksByTransaction.get(transaction) ?? [];
    this.#acksByTransaction.delete(transaction);
    return { individualAcks: parts, cumulativeAckPosition };
  }

  async #abort(transaction: string, mark: () => Promise<void>): Promise<void> {
    this.#acksByTransaction.delete(transaction);
    if (!this.#ackTracker.has(transaction)) return;
    await mark();
    const { individualAcks } = this.#ackTracker.takePendingAcks(transaction);
    this.#subscription.redeliver(individualAcks.map(({ position }) => position));
  }

  #createReplayTarget(): PendingAckReplayTarget {
    const unmarked = (): Promise<void> => Promise.resolve();
    return {
      individual: (transaction, entries) => {
        const parts = entries
          .map((entry) => fromAckedEntry(entry, this.#subscription))
          .filter((part) => part !== undefined);
        this.#ackTracker.restoreAcks(transaction, parts);
        this.#addPending(transaction, parts);
      },
      cumulative: (transaction, entry) => {
        const place = cumulativeAckPositionOf(entry, this.#subscription);
        if (place !== undefined) this.#ackTracker.restoreCumulativeAck(transaction, place);
      },
      committed: (transaction) =>
        this.#sequencer.endAfterPendingWrites(transaction, () => this.#commit(transaction, unmarked)),
      aborted: (transaction) =>
        this.#sequencer.endAfterPendingWrites(transaction, () => this.#abort(transaction, unmarked)),
    };
  }
}

async function persistReservedAck({
  appendToStore,
  onRecorded,
  confirmReservation,
  cancelReservation,
}: AckRecordingSteps): Promise<void> {
  try {
    await appendToStore();
  } catch (error) {
    // After other errors the ack may be recorded. Keep it pending, or a commit could acknowledge redelivered messages.
    if (hasTransactionEndedCode(error)) cancelReservation();
    else confirmReservation();
    throw error;
  }
  confirmReservation();
  onRecorded?.();
}

function positionsOf({ position, indexes }: EntryOrBatchSubset): readonly MessagePosition[] {
  return (indexes ?? [-1]).map((batchIndex) => ({ position, batchIndex }));
}
