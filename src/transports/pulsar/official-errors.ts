// Translates the official client's errors, which carry only a message of the form `<prefix>: <Result>`.
import { TransportError, toError, type ErrorCode } from '../../core/base/errors.js';

interface ErrorMapping {
  readonly code: ErrorCode;
  readonly retriable: boolean;
}

const transient = (code: ErrorCode): ErrorMapping => ({ code, retriable: true });
const permanent = (code: ErrorCode): ErrorMapping => ({ code, retriable: false });

/** Keyed by result name, without any `Result` prefix. Unlisted results are retriable. */
const ERROR_MAPPINGS: Readonly<Record<string, ErrorMapping>> = {
  TimeOut: transient('CONNECTION_LOST'),
  ConnectError: transient('CONNECTION_LOST'),
  NotConnected: transient('CONNECTION_LOST'),
  ReadError: transient('CONNECTION_LOST'),
  Disconnected: transient('CONNECTION_LOST'),
  Interrupted: transient('CONNECTION_LOST'),
  ConsumerBusy: transient('CONSUMER_BUSY'),
  ProducerBusy: transient('PRODUCER_BUSY'),
  ProducerFenced: permanent('PRODUCER_FENCED'),
  AuthenticationError: permanent('AUTHENTICATION_FAILED'),
  ErrorGettingAuthenticationData: permanent('AUTHENTICATION_FAILED'),
  AuthorizationError: permanent('NOT_ALLOWED'),
  NotAllowedError: permanent('NOT_ALLOWED'),
  ConsumerAssignError: permanent('NOT_ALLOWED'),
  AlreadyClosed: permanent('ALREADY_CLOSED'),
  ConsumerNotInitialized: permanent('ALREADY_CLOSED'),
  ProducerNotInitialized: permanent('ALREADY_CLOSED'),
  InvalidTopicName: permanent('TOPIC_NAME_INVALID'),
  TopicNotFound: permanent('TOPIC_NOT_FOUND'),
  SubscriptionNotFound: permanent('TOPIC_NOT_FOUND'),
  TopicTerminated: permanent('TOPIC_TERMINATED'),
  MessageTooBig: permanent('MESSAGE_TOO_LARGE'),
  IncompatibleSchema: permanent('SCHEMA_INCOMPATIBLE'),
  InvalidConfiguration: permanent('NOT_SUPPORTED'),
  InvalidMessage: permanent('NOT_SUPPORTED'),
  InvalidUrl: permanent('NOT_SUPPORTED'),
  OperationNotSupported: permanent('NOT_SUPPORTED'),
  UnsupportedVersionError: permanent('NOT_SUPPORTED'),
  CryptoError: permanent('NOT_SUPPORTED'),
  CumulativeAcknowledgementNotAllowedError: permanent('NOT_SUPPORTED'),
  InvalidTxnStatusError: permanent('NOT_SUPPORTED'),
  TransactionConflict: permanent('NOT_SUPPORTED'),
  TransactionNotFound: permanent('NOT_SUPPORTED'),
};

/** Extracts the result name from a client error, or returns undefined if it has none. */
export function resultOf(error: unknown): string | undefined {
  const match = /: (?:Result)?([A-Z]\w*)$/.exec(toError(error).message);
  return match?.[1];
}

/** @param subject the operation, e.g. `subscribing to "persistent://…"`. */
export function transportError(subject: string, error: unknown): TransportError {
  const cause = toError(error);
  if (cause instanceof TransportError) return cause;
  const { code, retriable } = ERROR_MAPPINGS[resultOf(error) ?? ''] ?? transient('BROKER_ERROR');
  return new TransportError(code, `${subject}: ${cause.message}`, { retriable, cause });
}

/** Translates a send error. After a timeout the message may or may not be stored. */
export function publishError(topic: string, error: unknown, rejection?: Error): TransportError {
  const subject = `publishing to "${topic}"`;
  if (resultOf(error) !== 'TimeOut') return transportError(subject, error);
  const why = rejection === undefined ? '' : ` (${toError(rejection.cause).message})`;
  const text = `${subject} timed out${why}; the message may or may not be stored`;
  return new TransportError('CALL_TIMED_OUT', text, { retriable: true, cause: toError(error) });
}

export function alreadyClosed(subject: string): TransportError {
  return new TransportError('ALREADY_CLOSED', `${subject} is closed`, { retriable: false });
}

export function connectionLost(subject: string): TransportError {
  return new TransportError('CONNECTION_LOST', `${subject} is not connected`, { retriable: true });
}

export function notSupported(text: string): TransportError {
  return new TransportError('NOT_SUPPORTED', text, { retriable: false });
}

/** Awaits a close, ignoring ALREADY_CLOSED. */
export async function closeQuietly(closing: Promise<unknown>, subject: string): Promise<void> {
  try {
    await closing;
  } catch (error) {
    const failure = transportError(subject, error);
    if (failure.code !== 'ALREADY_CLOSED') throw failure;
  }
}
