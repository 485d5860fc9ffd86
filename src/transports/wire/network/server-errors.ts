// Maps the broker's error numbers to error codes and retriability.
import { TransportError, type ErrorCode } from '../../../core/base/errors.js';

interface Meaning {
  readonly name: string;
  readonly code: ErrorCode;
  readonly retriable: boolean;
  readonly remedy?: string | undefined;
}

const retriable = (name: string, code: ErrorCode = 'BROKER_ERROR'): Meaning => ({ name, code, retriable: true });
const final = (name: string, code: ErrorCode, remedy?: string): Meaning => ({ name, code, retriable: false, remedy });

/** Indexed by the protocol's ServerError value. */
const MEANINGS: readonly Meaning[] = [
  retriable('UnknownError'),
  retriable('MetadataError'),
  retriable('PersistenceError'),
  final('AuthenticationError', 'AUTHENTICATION_FAILED'),
  final('AuthorizationError', 'NOT_ALLOWED', 'grant this role the "consume" or "produce" permission'),
  retriable('ConsumerBusy', 'CONSUMER_BUSY'),
  retriable('ServiceNotReady'),
  retriable('ProducerBlockedQuotaExceededError'),
  retriable('ProducerBlockedQuotaExceededException'),
  retriable('ChecksumError'),
  final('UnsupportedVersionError', 'NOT_SUPPORTED'),
  final('TopicNotFound', 'TOPIC_NOT_FOUND', 'create the topic and its namespace, or correct the name'),
  final('SubscriptionNotFound', 'TOPIC_NOT_FOUND'),
  retriable('ConsumerNotFound'),
  retriable('TooManyRequests'),
  final('TopicTerminatedError', 'TOPIC_TERMINATED'),
  retriable('ProducerBusy', 'PRODUCER_BUSY'),
  final('InvalidTopicName', 'TOPIC_NAME_INVALID'),
  final('IncompatibleSchema', 'SCHEMA_INCOMPATIBLE'),
  final('ConsumerAssignError', 'NOT_ALLOWED'),
  retriable('TransactionCoordinatorNotFound', 'TRANSACTIONS_UNAVAILABLE'),
  final('InvalidTxnStatus', 'TRANSACTION_ENDED'),
  final('NotAllowedError', 'NOT_ALLOWED'),
  final('TransactionConflict', 'TRANSACTION_CONFLICT'),
  final('TransactionNotFound', 'TRANSACTION_ENDED'),
  final('ProducerFenced', 'PRODUCER_FENCED'),
];

export const SERVER_ERROR = {
  quotaExceeded: 8,
  checksum: 9,
  topicNotFound: 11,
  topicTerminated: 15,
  notAllowed: 22,
} as const;

/** Unknown errors are retriable. @param subject the request, e.g. `SUBSCRIBE of "persistent://…"`. */
export function serverError(subject: string, number: number, message: string | undefined): TransportError {
  const meaning = MEANINGS[number] ?? retriable(`error ${number}`);
  const detail = message === undefined || message === '' ? '' : `, "${message}"`;
  const remedy = meaning.remedy === undefined ? '' : `; ${meaning.remedy}`;
  const text = `${subject}: the broker answered ${meaning.name}${detail}${remedy}`;
  return new TransportError(meaning.code, text, { retriable: meaning.retriable });
}

/** Whether `serverError` created the error for a backlog quota with the policy `producer_exception`. */
export function isQuotaException(error: Error): boolean {
  return error.message.includes('the broker answered ProducerBlockedQuotaExceededException');
}

export function connectionLost(reason: string, cause?: unknown): TransportError {
  return new TransportError('CONNECTION_LOST', reason, { retriable: true, cause });
}

export function alreadyClosed(subject: string): TransportError {
  return new TransportError('ALREADY_CLOSED', `${subject} is closed`, { retriable: false });
}
