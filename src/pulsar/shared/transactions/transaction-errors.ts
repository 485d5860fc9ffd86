// Transaction errors.
import { TransportError } from '../../../core/base/errors.js';
import { formatTransactionId, type TransactionId } from '../../../core/message/transaction-id.js';

export function transactionEndedError(id: TransactionId, why: string): TransportError {
  return nonRetriableError('TRANSACTION_ENDED', `transaction ${formatTransactionId(id)} is not open any more: ${why}`);
}

export function transactionAbortedError(id: TransactionId, cause: Error): TransportError {
  const text = `transaction ${formatTransactionId(id)} was aborted, not committed, because a publish or acknowledgement in it failed: ${cause.message}`;
  return nonRetriableError('TRANSACTION_ABORTED', text, cause);
}

export function outcomeUnknownError(id: TransactionId, cause: unknown): TransportError {
  const text = `transaction ${formatTransactionId(id)}: the broker did not confirm the commit`;
  return nonRetriableError(
    'TRANSACTION_OUTCOME_UNKNOWN',
    `${text}; whether it is committed or aborted is unknown`,
    cause,
  );
}

export function transactionsUnavailableError(why: string, cause?: unknown): TransportError {
  return nonRetriableError('TRANSACTIONS_UNAVAILABLE', `transactions: ${why}`, cause);
}

export function scalableTopicMismatchError(topic: string, isScalableTransaction: boolean): TransportError {
  const kinds = isScalableTransaction
    ? 'is not named "topic://", but the transaction is scalable'
    : 'is scalable, but the transaction is not';
  const remedy =
    'use "topic://" names for all of its topics or for none, and set "scalable: true" if you begin it yourself';
  return nonRetriableError('NOT_ALLOWED', `${topic} ${kinds}; ${remedy}`);
}

type TransactionErrorCode =
  | 'NOT_ALLOWED'
  | 'TRANSACTION_ENDED'
  | 'TRANSACTION_ABORTED'
  | 'TRANSACTION_OUTCOME_UNKNOWN'
  | 'TRANSACTIONS_UNAVAILABLE';

function nonRetriableError(code: TransactionErrorCode, text: string, cause?: unknown): TransportError {
  return new TransportError(code, text, { retriable: false, cause });
}
