// Translates the official client's errors, which carry only a message of the form `<prefix>: <Result>`.
import { subcodeOf, withSubcode, type ErrorSubcode } from '../../core/base/error-subcodes.js';
import { TransportError, toError, type ErrorCode } from '../../core/base/errors.js';

interface ErrorMapping {
  readonly code: ErrorCode;
  readonly retriable: boolean;
  readonly subcode?: ErrorSubcode | undefined;
}

const retriableMapping = (code: ErrorCode): ErrorMapping => ({ code, retriable: true });
const nonRetriableMapping = (code: ErrorCode): ErrorMapping => ({ code, retriable: false });

/** Keyed by result name, without any `Result` prefix. Unlisted results are retriable. */
const ERROR_MAPPING_BY_RESULT: Readonly<Record<string, ErrorMapping>> = {
  TimeOut: retriableMapping('CONNECTION_LOST'),
  ConnectError: retriableMapping('CONNECTION_LOST'),
  NotConnected: retriableMapping('CONNECTION_LOST'),
  ReadError: retriableMapping('CONNECTION_LOST'),
  Disconnected: retriableMapping('CONNECTION_LOST'),
  Interrupted: retriableMapping('CONNECTION_LOST'),
  ConsumerBusy: retriableMapping('CONSUMER_BUSY'),
  ProducerBusy: retriableMapping('PRODUCER_BUSY'),
  ProducerBlockedQuotaExceededError: { ...retriableMapping('BROKER_ERROR'), subcode: 'QUOTA_HOLDS_PRODUCERS' },
  ProducerBlockedQuotaExceededException: { ...retriableMapping('BROKER_ERROR'), subcode: 'QUOTA_REJECTS_PRODUCERS' },
  ProducerFenced: nonRetriableMapping('PRODUCER_FENCED'),
  AuthenticationError: nonRetriableMapping('AUTHENTICATION_FAILED'),
  ErrorGettingAuthenticationData: nonRetriableMapping('AUTHENTICATION_FAILED'),
  AuthorizationError: nonRetriableMapping('NOT_ALLOWED'),
  NotAllowedError: nonRetriableMapping('NOT_ALLOWED'),
  ConsumerAssignError: nonRetriableMapping('NOT_ALLOWED'),
  AlreadyClosed: nonRetriableMapping('ALREADY_CLOSED'),
  ConsumerNotInitialized: nonRetriableMapping('ALREADY_CLOSED'),
  ProducerNotInitialized: nonRetriableMapping('ALREADY_CLOSED'),
  InvalidTopicName: nonRetriableMapping('TOPIC_NAME_INVALID'),
  TopicNotFound: nonRetriableMapping('TOPIC_NOT_FOUND'),
  SubscriptionNotFound: nonRetriableMapping('TOPIC_NOT_FOUND'),
  TopicTerminated: nonRetriableMapping('TOPIC_TERMINATED'),
  MessageTooBig: nonRetriableMapping('MESSAGE_TOO_LARGE'),
  IncompatibleSchema: nonRetriableMapping('SCHEMA_INCOMPATIBLE'),
  InvalidConfiguration: nonRetriableMapping('NOT_SUPPORTED'),
  InvalidMessage: nonRetriableMapping('NOT_SUPPORTED'),
  InvalidUrl: nonRetriableMapping('NOT_SUPPORTED'),
  OperationNotSupported: nonRetriableMapping('NOT_SUPPORTED'),
  UnsupportedVersionError: nonRetriableMapping('NOT_SUPPORTED'),
  CryptoError: nonRetriableMapping('NOT_SUPPORTED'),
  CumulativeAcknowledgementNotAllowedError: nonRetriableMapping('NOT_SUPPORTED'),
  InvalidTxnStatusError: nonRetriableMapping('NOT_SUPPORTED'),
  TransactionConflict: nonRetriableMapping('NOT_SUPPORTED'),
  TransactionNotFound: nonRetriableMapping('NOT_SUPPORTED'),
};

/** Extracts the result name from a client error, or returns undefined if it has none. */
export function resultCodeNameOf(error: unknown): string | undefined {
  const match = /: (?:Result)?([A-Z]\w*)$/.exec(toError(error).message);
  return match?.[1];
}

/** @param subject the operation, e.g. `subscribing to "persistent://…"`. */
export function toTransportError(subject: string, error: unknown): TransportError {
  const cause = toError(error);
  if (cause instanceof TransportError) return cause;
  const { code, retriable, subcode } =
    ERROR_MAPPING_BY_RESULT[resultCodeNameOf(error) ?? ''] ?? retriableMapping('BROKER_ERROR');
  return withSubcode(new TransportError(code, `${subject}: ${cause.message}`, { retriable, cause }), subcode);
}

const CHECK_CERTIFICATE_HINT =
  'set PULSAR_TLS_CA_FILE, or "tls.trustCertsFilePath" of pulsar(), to the PEM file of the broker\'s certificate authority, and use a host name that its certificate lists';
const FILE_FORMAT_HINT = 'save the certificate authority as a PEM file in UTF-8';
const CHECK_ADDRESS_HINT = 'check the service URL and the network';
const CHECK_CREDENTIALS_HINT =
  'the broker may have rejected the credentials, so check the token, password or certificate';

/**
 * Translates the error of a lookup, which is the first call to need a connection. The client reports a wrong certificate
 * and a wrong token alike as ConnectError, and retries a closed port until its timeout.
 * @param cause why the connection failed, from the client's log. A rejected token leaves no such line.
 */
export function toLookupError(topic: string, error: unknown, cause: string | undefined): TransportError {
  const failure = toTransportError(`looking up the partitions of "${topic}"`, error);
  const result = resultCodeNameOf(error);
  if (result !== 'ConnectError' && result !== 'TimeOut' && failure.code !== 'AUTHENTICATION_FAILED') return failure;
  const hintWithoutCause = result === 'TimeOut' ? CHECK_ADDRESS_HINT : CHECK_CREDENTIALS_HINT;
  const remedy = cause === undefined ? hintWithoutCause : `${cause}; ${hintForConnectFailure(cause)}`;
  const text = `${failure.message}; ${remedy}; "pulsework doctor" shows the exact cause`;
  return new TransportError(failure.code, text, { retriable: failure.retriable, cause: failure.cause });
}

function hintForConnectFailure(cause: string): string {
  if (cause.startsWith('Handshake')) return CHECK_CERTIFICATE_HINT;
  return cause.startsWith('load_verify_file') ? FILE_FORMAT_HINT : CHECK_ADDRESS_HINT;
}

/** Translates a send error. After a timeout the message may or may not be stored. */
export function toPublishError(topic: string, error: unknown, rejection?: Error): TransportError {
  if (resultCodeNameOf(error) !== 'TimeOut') return toTransportError(`publishing to "${topic}"`, error);
  return sendTimeoutError(topic, rejection, toError(error));
}

/** @param rejection why the broker rejected the producer's latest reconnect. */
export function sendTimeoutError(topic: string, rejection?: Error, cause?: Error): TransportError {
  const why = rejection === undefined ? '' : ` (${toError(rejection.cause).message})`;
  const text = `publishing to "${topic}" timed out${why}; the message may or may not be stored`;
  return withSubcode(new TransportError('CALL_TIMED_OUT', text, { retriable: true, cause }), subcodeOf(rejection));
}

export function alreadyClosedError(subject: string): TransportError {
  return new TransportError('ALREADY_CLOSED', `${subject} is closed`, { retriable: false });
}

export function connectionLostError(subject: string): TransportError {
  return new TransportError('CONNECTION_LOST', `${subject} is not connected`, { retriable: true });
}

export function notSupportedError(text: string): TransportError {
  return new TransportError('NOT_SUPPORTED', text, { retriable: false });
}

/** Awaits a close, ignoring ALREADY_CLOSED. */
export async function ignoreAlreadyClosed(closing: Promise<unknown>, subject: string): Promise<void> {
  try {
    await closing;
  } catch (error) {
    const failure = toTransportError(subject, error);
    if (failure.code !== 'ALREADY_CLOSED') throw failure;
  }
}
