// Coordinator errors, with the wire client's error codes and Pulsar's messages.
import { PulseworkError, TransportError } from '../../../core/base/errors.js';
import { formatTransactionId, type TransactionId } from '../../../core/message/transaction-id.js';
import { parseTransactionKey, type FinalState } from './txn-paths.js';

/** Pulsar's TransactionNotFound (T-36). */
export function transactionNotFoundError(id: TransactionId): TransportError {
  return permanentError('TRANSACTION_ENDED', `Transaction not found: ${formatTransactionId(id)}`);
}

/** The transaction already ended with the opposite outcome, which `state` holds. */
export class ConflictingEndError extends TransportError {
  readonly state: FinalState;

  constructor(message: string, state: FinalState) {
    super('TRANSACTION_ENDED', message, { retriable: false });
    this.state = state;
  }
}

/** Pulsar's InvalidTxnStatus (T-36). */
export function invalidTransitionError(id: TransactionId, from: FinalState, to: FinalState): TransportError {
  return new ConflictingEndError(`Transaction ${formatTransactionId(id)} is ${from}, cannot transition to ${to}`, from);
}

/** Pulsar's UnsupportedTxnAction (T-36). */
export function unsupportedActionError(id: TransactionId, action: unknown): TransportError {
  const text = `Transaction \`${formatTransactionId(id)}\` receive unsupported txnAction ${String(action)}`;
  return permanentError('NOT_SUPPORTED', text);
}

/** Another client owns the transaction (T-47). */
export function notTransactionOwnerError(id: TransactionId, client: string | null): TransportError {
  const name = client === null ? 'an unnamed client' : `client "${client}"`;
  return permanentError('NOT_ALLOWED', `${name} is not the owner of transaction ${formatTransactionId(id)}`);
}

/** Pulsar's ReachMaxActiveTxn (T-06). A retry can succeed once other transactions end. */
export function tooManyTransactionsError(coordinator: number, max: number): TransportError {
  const text = `transaction coordinator ${coordinator} has ${max} open transactions, as many as "maxActiveTransactions"`;
  return new TransportError('BROKER_ERROR', `${text} allows; commit or abort some first`, { retriable: true });
}

/** Pulsar's NotAllowed `… already <STATE> — TxnConflict` (T-44): nothing can be published in it. */
export function notOpenOnTopicError(key: string, topic: string): TransportError {
  const text = `Transaction ${formatTransactionId(parseTransactionKey(key))} is not open on topic "${topic}"`;
  return permanentError('TRANSACTION_ENDED', text);
}

/** The topic was unloaded or deleted meanwhile. */
export function bufferClosedError(): TransportError {
  return new TransportError('BROKER_ERROR', 'the topic and its transactions are being reloaded; try again', {
    retriable: true,
  });
}

export function coordinatorClosedError(coordinator: number): TransportError {
  return permanentError('ALREADY_CLOSED', `transaction coordinator ${coordinator} is closed`);
}

/**
 * Converts a transient store failure to the equivalent of Pulsar's MetadataError. The write may or may not have
 * happened, and the call can be retried. Other errors, such as an unreadable record, are returned unchanged.
 */
export function wrapTransientStoreError(error: unknown): unknown {
  if (!(error instanceof PulseworkError) || !TRANSIENT_STORE_ERROR_CODES.includes(error.code)) return error;
  return new TransportError('BROKER_ERROR', `transactions: ${error.message}`, { retriable: true, cause: error });
}

const TRANSIENT_STORE_ERROR_CODES: readonly string[] = [
  'STORE_FAILED',
  'STORE_FULL',
  'STORE_NOT_WRITABLE',
  'STORE_LOCKED',
];

/** Whether the error means that the transaction is unknown or has already ended. */
export function hasTransactionEndedCode(error: unknown): boolean {
  return error instanceof TransportError && error.code === 'TRANSACTION_ENDED';
}

/** A record changed between reading and writing it. */
export function isVersionConflict(error: unknown): boolean {
  return error instanceof PulseworkError && error.code === 'STORE_VERSION_CONFLICT';
}

function permanentError(
  code: 'TRANSACTION_ENDED' | 'NOT_SUPPORTED' | 'NOT_ALLOWED' | 'ALREADY_CLOSED',
  text: string,
): TransportError {
  return new TransportError(code, text, { retriable: false });
}
