// Errors for transactional acknowledgements, with the wire client's error codes and Pulsar's messages.
import type { EntryId } from '../log/entry.js';
import { PulseworkError, TransportError } from '../../../core/base/errors.js';
import { formatTransactionId, type TransactionId } from '../../../core/message/transaction-id.js';
import { parseTransactionKey } from './txn-paths.js';
import type { TransactionState } from './txn-records.js';

/** Identifies an acknowledgement in error messages. */
export interface AckErrorContext {
  readonly topic: string;
  readonly subscription: string;
  /** The transaction key. */
  readonly transaction: string;
}

export function alreadyAcknowledgedError(subject: AckErrorContext, id: EntryId): TransportError {
  return transactionConflictError(subject, `try to ack message:${formatEntryId(id)} already acked before.`);
}

/** @param ofBatch Whether the acknowledgement was for individual messages of a batch. */
export function ackAlreadyPendingError(subject: AckErrorContext, id: EntryId, ofBatch: boolean): TransportError {
  return transactionConflictError(
    subject,
    `try to ack ${ofBatch ? 'batch ' : ''}message:${formatEntryId(id)} in pending ack status.`,
  );
}

export function behindMarkDeleteError(subject: AckErrorContext, id: EntryId, markDelete: EntryId): TransportError {
  const range = `within range of cursor's markDeletePosition: ${formatEntryId(markDelete)}`;
  return transactionConflictError(subject, `try to cumulative ack position: ${formatEntryId(id)} ${range}`);
}

export function behindCumulativeAckError(subject: AckErrorContext, id: EntryId, current: EntryId): TransportError {
  const range = `within range of current currentPosition: ${formatEntryId(current)}`;
  return transactionConflictError(subject, `try to cumulative batch ack position: ${formatEntryId(id)} ${range}`);
}

export function multipleCumulativeAcksError(subject: AckErrorContext): TransportError {
  const text = `${formatErrorPrefix(subject)} invalid cumulative ack received with multiple message ids.`;
  return new TransportError('NOT_ALLOWED', text, { retriable: false });
}

/** The records could not be read, so pending acks are unknown until the subscription is reopened. */
export function replayFailedError(cause: unknown): TransportError {
  return new TransportError('BROKER_ERROR', 'PendingAckHandle not replay error!', { retriable: true, cause });
}

export function pendingAcksClosedError(): TransportError {
  return new TransportError('BROKER_ERROR', 'PendingAckHandle have been closed!', { retriable: true });
}

export function pendingAckStoreClosedError(): PulseworkError {
  return new PulseworkError('ALREADY_CLOSED', 'PendingAckStore is closed');
}

export function transactionEndingError(key: string): TransportError {
  const text = `Transaction ${formatTransactionId(parseTransactionKey(key))} is being committed or aborted`;
  return new TransportError('TRANSACTION_ENDED', text, { retriable: false });
}

export function transactionNotOpenError(id: TransactionId, state: TransactionState): TransportError {
  const text = `Transaction ${formatTransactionId(id)} is ${state} and no longer accepts acknowledgements`;
  return new TransportError('TRANSACTION_ENDED', text, { retriable: false });
}

export function isTransactionConflict(error: unknown): boolean {
  return error instanceof PulseworkError && error.code === 'TRANSACTION_CONFLICT';
}

function transactionConflictError(subject: AckErrorContext, what: string): TransportError {
  return new TransportError('TRANSACTION_CONFLICT', `${formatErrorPrefix(subject)} ${what}`, { retriable: false });
}

function formatErrorPrefix({ topic, subscription, transaction }: AckErrorContext): string {
  return `[${topic}][${subscription}] Transaction:${formatTransactionId(parseTransactionKey(transaction))}`;
}

function formatEntryId({ ledgerId, entryId }: EntryId): string {
  return `${ledgerId}:${entryId}`;
}
