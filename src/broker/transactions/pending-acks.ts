// A subscription's acknowledgements in open transactions. A commit applies them and an abort releases them (T-10 to
// T-20). All operations wait for recovery.
import type { Clock } from '../../ports/clock.js';
import type { AckSet } from '../../core/client/ack-set.js';
import type { Stored } from '../../ports/broker-store.js';
import type { MessagePosition } from '../log/entry.js';
import {
  ackedEntry,
  cumulativeAckedEntry,
  groupByEntry,
  normalizePosition,
  partOf,
  cumulativePositionOf,
} from './acked-entries.js';
import * as errors from './pending-ack-errors.js';
import { PendingAckGate, type PendingAcksState } from './pending-ack-gate.js';
import type { PendingAckStore, PendingAckStoreProvider, PendingAckTarget } from './pending-ack-store.js';
import type { EntryPart } from '../dispatch/pending-positions.js';
import { PendingState, type CursorView, type TransactionPendingAcks } from './pending-state.js';
import { isEnded } from './transaction-errors.js';
import { TransactionSequencer } from './transaction-sequencer.js';

/** Operations on the subscription. They are called synchronously and must not throw. */
export interface PendingAckSubscription extends CursorView {
  /** Returns undefined if the entry was trimmed, which means that all subscriptions acknowledged it. */
  positionOf(ledgerId: number, entryId: number): number | undefined;
  /** Removes the messages from their consumer after an ack in a transaction that may still abort (T-19). */
  removeFromConsumer(part: EntryPart): void;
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
  readonly reserve: () => void;
  readonly append: () => Promise<void>;
  /** Turns the reservation into a pending ack. */
  readonly confirm: () => void;
  /** Cancels the reservation. */
  readonly release: () => void;
  /** After `confirm`, unless the append failed. */
  readonly recorded?: () => void;
}

/** The minimum interval between checks for ended transactions that subscription activity triggers. */
const RECONCILE_INTERVAL_MS = 1_000;

export class PendingAcks {
  readonly #subscription: PendingAckSubscription;
  readonly #clock: Clock;
  readonly #pendingState: PendingState;
  readonly #gate: PendingAckGate;
  readonly #sequencer = new TransactionSequencer();
  /** All acks of each transaction. Includes messages since acked outside it, as that write may have failed (T-14). */
  readonly #acksByTransaction = new Map<string, EntryPart[]>();
  /** Acks that were applied to the cursor in memory but are not yet confirmed as stored. */
  readonly #unpersistedAcks = new Map<string, TransactionPendingAcks>();
  #reconciledAtMs = -Infinity;

  constructor(subscription: PendingAckSubscription, provider: PendingAckStoreProvider, clock: Clock) {
    this.#subscription = subscription;
    this.#clock = clock;
    this.#pendingState = new PendingState(subscription);
    this.#gate = new PendingAckGate({
      open: () => provider.open({ topic: subscription.topic, subscription: subscription.subscription }),
      replay: (store) => store.replay(this.#replayTarget()),
    });
  }

  get state(): PendingAcksState {
    return this.#gate.state;
  }

  /** Keys of the transactions with pending acks, so that the caller can look up their outcomes. */
  get transactions(): readonly string[] {
    return [...new Set([...this.#pendingState.transactions, ...this.#unpersistedAcks.keys()])];
  }

  /**
   * Resolves when recovery is complete. No consumer is added before then (T-20). Idempotent.
   * @throws TransportError BROKER_ERROR, retriable, if the stored acks cannot be read, or after `close`.
   */
  open(): Promise<void> {
    return this.#gate.open();
  }

  /** Whether dispatchers must skip the whole entry (T-15). Only `redeliver` makes it available again. */
  withholds(position: number): boolean {
    return this.#pendingState.withholds(position);
  }

  /** The dispatchable messages of a batch, or undefined for all. Dispatchers use this instead of the cursor's set. */
  unackedOf(position: number): AckSet | undefined {
    return this.#pendingState.unackedOf(position);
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
    return this.#gate.runWhenReady(async (store) => {
      const parts = groupByEntry(places, this.#subscription);
      const entries = parts.map((part) => ackedEntry(part, this.#subscription));
      await this.#record(transaction, store, {
        reserve: () => this.#pendingState.reserve(transaction, parts),
        append: () => store.appendIndividual(transaction, entries),
        recorded: () => {
          for (const part of parts) this.#subscription.removeFromConsumer(part);
        },
        confirm: () => {
          this.#pendingState.confirm(transaction, parts);
          this.#addPending(transaction, parts);
        },
        release: () => this.#pendingState.release(parts),
      });
    });
  }

  /**
   * Acknowledges cumulatively. Only one transaction at a time may do so, and its position must advance (T-12).
   * @throws TransportError as for `acknowledge`; NOT_ALLOWED unless `places` has exactly one element.
   */
  acknowledgeUpTo(transaction: string, places: readonly MessagePosition[]): Promise<void> {
    return this.#gate.runWhenReady(async (store) => {
      const { topic, subscription } = this.#subscription;
      const [only, ...more] = places;
      if (only === undefined || more.length > 0)
        throw errors.multipleCumulativeAcks({ topic, subscription, transaction });
      const place = normalizePosition(only, this.#subscription);
      const entry = cumulativeAckedEntry(place, this.#subscription);
      await this.#record(transaction, store, {
        reserve: () => this.#pendingState.reserveUpTo(transaction, place),
        append: () => store.appendCumulative(transaction, entry),
        confirm: () => this.#pendingState.confirmUpTo(transaction, place),
        release: () => this.#pendingState.releaseUpTo(transaction),
      });
    });
  }

  /** Applies the coordinator's commit. Succeeds for an unknown transaction (T-16). Must be retried if it rejects. */
  commit(transaction: string): Promise<void> {
    return this.#gate.runWhenReady(async (store) => {
      await this.#sequencer.end(transaction, () =>
        this.#commit(transaction, () => store.appendCommitMark(transaction)),
      );
      await store.applied(transaction);
    });
  }

  /** Like `commit`, but releases the messages (T-17). Aborting a cumulative ack does not trigger redelivery. */
  abort(transaction: string): Promise<void> {
    return this.#gate.runWhenReady(async (store) => {
      await this.#sequencer.end(transaction, () => this.#abort(transaction, () => store.appendAbortMark(transaction)));
      await store.applied(transaction);
    });
  }

  /** Notes a non-transactional ack. @param batchIndex -1 for the whole entry. */
  onNonTransactionalAck(position: number, batchIndex: number): void {
    this.#pendingState.onNonTransactionalAck(position, batchIndex);
  }

  /** Notes a non-transactional ack of the inclusive range. */
  onNonTransactionalAckRange(from: number, to: number): void {
    this.#pendingState.onNonTransactionalAckRange(from, to);
  }

  /** Called on subscription activity. Periodically checks for ended transactions whose events were lost. */
  reconcileIfDue(): void {
    const { store } = this.#gate;
    const nowMs = this.#clock.now();
    if (store === undefined || nowMs - this.#reconciledAtMs < RECONCILE_INTERVAL_MS) return;
    this.#reconciledAtMs = nowMs;
    void store.reconcile();
  }

  /** Removes the records of a deleted subscription and closes. If it rejects, some records may remain. */
  async remove(): Promise<void> {
    await this.#gate.runWhenReady(async (store) => {
      await this.#sequencer.whenWritesSettled();
      await store.removeAll();
    });
    await this.close();
  }

  /** Waits for writes in progress. Idempotent. */
  close(): Promise<void> {
    return this.#gate.close(() => this.#sequencer.whenWritesSettled());
  }

  async #record(transaction: string, store: PendingAckStore, steps: AckRecordingSteps): Promise<void> {
    try {
      await this.#recordOnce(transaction, steps);
    } catch (error) {
      if (!errors.isTransactionConflict(error)) throw error;
      // The conflicting transaction may have ended without a notification.
      await store.reconcile();
      if (this.#gate.state === 'closed') throw errors.pendingAcksClosed();
      await this.#recordOnce(transaction, steps);
    }
  }

  async #recordOnce(transaction: string, steps: AckRecordingSteps): Promise<void> {
    if (this.#sequencer.isEnding(transaction) || this.#unpersistedAcks.has(transaction))
      throw errors.transactionEnding(transaction);
    // Reserve before recording, so that a conflicting ack leaves no record (T-13).
    steps.reserve();
    await this.#sequencer.record(transaction, recordReserved(steps));
  }

  async #commit(transaction: string, mark: () => Promise<void>): Promise<void> {
    const unstored = this.#unpersistedAcks.get(transaction);
    if (unstored === undefined) {
      if (!this.#pendingState.has(transaction) && !this.#acksByTransaction.has(transaction)) return;
      await mark();
    }
    const { parts, cumulative } = unstored ?? this.#removePending(transaction);
    this.#unpersistedAcks.set(transaction, { parts, cumulative });
    const stored = parts.flatMap((part) => positionsOf(part)).map((place) => this.#subscription.acknowledge(place));
    if (cumulative !== undefined) stored.push(this.#subscription.acknowledgeUpTo(cumulative));
    await Promise.all(stored.filter((one) => one !== undefined));
    this.#unpersistedAcks.delete(transaction);
  }

  #addPending(transaction: string, parts: readonly EntryPart[]): void {
    const known = this.#acksByTransaction.get(transaction);
    if (known === undefined) this.#acksByTransaction.set(transaction, [...parts]);
    else known.push(...parts);
  }

  #removePending(transaction: string): TransactionPendingAcks {
    const { cumulative } = this.#pendingState.take(transaction);
    const parts = this.#acksByTransaction.get(transaction) ?? [];
    this.#acksByTransaction.delete(transaction);
    return { parts, cumulative };
  }

  async #abort(transaction: string, mark: () => Promise<void>): Promise<void> {
    this.#acksByTransaction.delete(transaction);
    if (!this.#pendingState.has(transaction)) return;
    await mark();
    const { parts } = this.#pendingState.take(transaction);
    this.#subscription.redeliver(parts.map(({ position }) => position));
  }

  #replayTarget(): PendingAckTarget {
    const unmarked = (): Promise<void> => Promise.resolve();
    return {
      individual: (transaction, entries) => {
        const parts = entries.map((entry) => partOf(entry, this.#subscription)).filter((part) => part !== undefined);
        this.#pendingState.restore(transaction, parts);
        this.#addPending(transaction, parts);
      },
      cumulative: (transaction, entry) => {
        const place = cumulativePositionOf(entry, this.#subscription);
        if (place !== undefined) this.#pendingState.restoreUpTo(transaction, place);
      },
      committed: (transaction) => this.#sequencer.end(transaction, () => this.#commit(transaction, unmarked)),
      aborted: (transaction) => this.#sequencer.end(transaction, () => this.#abort(transaction, unmarked)),
    };
  }
}

async function recordReserved({ append, recorded, confirm, release }: AckRecordingSteps): Promise<void> {
  try {
    await append();
  } catch (error) {
    // After other errors the ack may be recorded. Keep it pending, or a commit could acknowledge redelivered messages.
    if (isEnded(error)) release();
    else confirm();
    throw error;
  }
  confirm();
  recorded?.();
}

function positionsOf({ position, indexes }: EntryPart): readonly MessagePosition[] {
  return (indexes ?? [-1]).map((batchIndex) => ({ position, batchIndex }));
}
