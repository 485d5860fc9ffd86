// Ends a transaction with one deciding write, then notifies the participants. Only notifications are retried.
import type { Clock } from '../../../ports/clock.js';
import type { PendingAckSubscriptionId } from './pending-ack-store.js';
import { invalidTransitionError, isVersionConflict, transactionNotFoundError } from './transaction-errors.js';
import { transactionKey, type TransactionId } from '../../../core/message/transaction-id.js';
import type { StoredHeader, TxnMetadataStore } from './txn-metadata-store.js';
import type { FinalState } from './txn-paths.js';
import type { TransactionState, TxnHeader, TxnOp } from './txn-records.js';

export interface EndTransactionDependencies {
  readonly store: TxnMetadataStore;
  readonly clock: Clock;
}

/** The allowed state transitions. Repeating the current outcome changes nothing (T-30, T-36). */
const ALLOWED_TRANSITIONS: Readonly<Record<TransactionState, readonly FinalState[]>> = {
  OPEN: ['COMMITTED', 'ABORTED'],
  COMMITTED: ['COMMITTED'],
  ABORTED: ['ABORTED'],
};

/**
 * Resolves when the outcome is decided and the participants are notified. They apply it asynchronously (T-30). A
 * repeated call with either outcome notifies them again, which completes an interrupted call (T-36).
 * @param check Validates the header before the decision.
 * @throws TransportError TRANSACTION_ENDED, or a store error, after which the call can be retried.
 */
export async function endTransaction(
  deps: EndTransactionDependencies,
  id: TransactionId,
  to: FinalState,
  check: (header: TxnHeader) => void = () => undefined,
): Promise<void> {
  const transaction = transactionKey(id);
  for (;;) {
    const found = await deps.store.readHeader(transaction);
    if (found === undefined) throw transactionNotFoundError(id);
    check(found.header);
    const { state } = found.header;
    if (!ALLOWED_TRANSITIONS[state].includes(to)) {
      const ended = state as FinalState;
      // The first request may have failed after deciding the outcome but before notifying the participants.
      await notifyParticipants(deps, transaction, ended);
      throw invalidTransitionError(id, ended, to);
    }
    if (state === to || (await tryFinalizeHeader(deps, found, to))) break;
  }
  await notifyParticipants(deps, transaction, to);
}

/** Returns false if a concurrent call decided first. The header must then be read again. */
async function tryFinalizeHeader(
  { store, clock }: EndTransactionDependencies,
  open: StoredHeader,
  to: FinalState,
): Promise<boolean> {
  try {
    await store.finalizeHeader(open, to, clock.now());
    return true;
  } catch (error) {
    if (isVersionConflict(error)) return false;
    throw error;
  }
}

/** Publishes one event for each segment and each subscription in the transaction (T-36). */
export async function notifyParticipants(
  { store, clock }: EndTransactionDependencies,
  transaction: string,
  decision: FinalState,
): Promise<void> {
  const event = { transaction, decision };
  const participants = new Map<string, TxnOp>();
  for (const { op } of await store.opsOf(transaction)) {
    participants.set(JSON.stringify([op.segment, op.kind === 'ACK' ? op.subscription : null]), op);
  }
  await settleAllOrThrow(
    [...participants.values()].map((op) =>
      op.kind === 'ACK'
        ? store.publishSubscriptionEvent(op.segment, op.subscription, event, clock.now())
        : store.publishSegmentEvent(op.segment, event, clock.now()),
    ),
  );
}

/** Deletes a subscription's operations in one transaction, or in all transactions if none is given. */
export async function deleteAckOps(
  store: TxnMetadataStore,
  { topic, subscription }: PendingAckSubscriptionId,
  transaction?: string,
): Promise<void> {
  const ops = await (transaction === undefined ? store.acksOf(topic, subscription) : store.opsOf(transaction));
  const own = ops.filter(({ op }) => op.kind === 'ACK' && op.segment === topic && op.subscription === subscription);
  await settleAllOrThrow(own.map(({ path }) => store.deleteOp(path)));
}

/** Waits for all promises to settle, then throws the first failure, if any. */
export async function settleAllOrThrow(work: readonly Promise<unknown>[]): Promise<void> {
  const outcomes = await Promise.allSettled(work);
  for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason;
}
