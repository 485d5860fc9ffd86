// Errors that the client raises for a publish or a producer.
import { TransportError } from '../../../core/base/errors.js';

/** The transaction ended before the connection was back. */
export function transactionEndedBeforeSendError(topic: string): TransportError {
  const text = `SEND to ${topic}: the transaction ended before the broker confirmed the message`;
  return new TransportError('TRANSACTION_ENDED', text, { retriable: false });
}

/** Pulsar 4.0.7 may disconnect the producer without sending the error. */
const UNLOAD_TOPIC_HINT = 'if this keeps happening and the broker logs "take first snapshot failed", unload the topic';

/** Resending could commit the message twice. */
export function receiptLostInTransactionError(topic: string, cause: Error | undefined): TransportError {
  const reason =
    cause?.message ?? `SEND to ${topic}: the producer reconnected before the receipt arrived (${UNLOAD_TOPIC_HINT})`;
  return new TransportError('CONNECTION_LOST', `${reason}; abort the transaction and start a new one`, {
    retriable: true,
    cause,
  });
}

/** @param cause why the producer is not connected, if it is not. */
export function sendTimeoutError(topic: string, timeoutMs: number, cause: Error | undefined): TransportError {
  const text = `SEND to ${topic}: no receipt within ${timeoutMs} ms; the message may or may not be stored`;
  return new TransportError('CALL_TIMED_OUT', cause === undefined ? text : `${text} (${cause.message})`, {
    retriable: true,
    cause,
  });
}

export function messageTooLargeError(topic: string, bytes: number, limit: number): TransportError {
  const text = `message for "${topic}" has ${bytes} bytes, which exceeds the limit of ${limit}`;
  return new TransportError('MESSAGE_TOO_LARGE', text, { retriable: false });
}

/** The broker answered "duplicate", but that may be because of a later message. */
export function ambiguousDuplicateError(topic: string): TransportError {
  const text = `a message for "${topic}" may not be stored: the broker dropped it as a duplicate, possibly because a later message overtook it; publish it with a new sequence id`;
  return new TransportError('BROKER_ERROR', text, { retriable: false });
}

/** Not retriable: a retry would store a duplicate with another unusable id. */
export function messageIdOutOfRangeError(topic: string): TransportError {
  const text = `a message for "${topic}" was stored, but its ledger id or entry id exceeds 2^53-1`;
  return new TransportError('MESSAGE_ID_INVALID', text, { retriable: false });
}

/** Deduplication needs a sequence id above the name's last one, and no safe integer is that large. */
export function sequenceIdsExhaustedError(topic: string, name: string): TransportError {
  const text = `producer name "${name}" on "${topic}" was used with a sequence id above 2^53-1; publish under another name`;
  return new TransportError('NOT_SUPPORTED', text, { retriable: false });
}
