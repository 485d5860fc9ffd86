// Maps the broker's error numbers to error codes and retriability.
import { withSubcode, type ErrorSubcode } from '../../../core/base/error-subcodes.js';
import { TransportError, type ErrorCode } from '../../../core/base/errors.js';

interface ErrorMapping {
  readonly name: string;
  readonly code: ErrorCode;
  readonly retriable: boolean;
  readonly remedy?: string | undefined;
  readonly subcode?: ErrorSubcode | undefined;
}

const retriableMapping = (name: string, code: ErrorCode = 'BROKER_ERROR'): ErrorMapping => ({
  name,
  code,
  retriable: true,
});
const permanentMapping = (name: string, code: ErrorCode, remedy?: string): ErrorMapping => ({
  name,
  code,
  retriable: false,
  remedy,
});

/** Indexed by the protocol's ServerError value. */
const ERROR_MAPPINGS: readonly ErrorMapping[] = [
  retriableMapping('UnknownError'),
  retriableMapping('MetadataError'),
  retriableMapping('PersistenceError'),
  permanentMapping('AuthenticationError', 'AUTHENTICATION_FAILED'),
  permanentMapping('AuthorizationError', 'NOT_ALLOWED', 'grant this role the "consume" or "produce" permission'),
  retriableMapping('ConsumerBusy', 'CONSUMER_BUSY'),
  { ...retriableMapping('ServiceNotReady'), subcode: 'SERVICE_NOT_READY' },
  { ...retriableMapping('ProducerBlockedQuotaExceededError'), subcode: 'QUOTA_HOLDS_PRODUCERS' },
  { ...retriableMapping('ProducerBlockedQuotaExceededException'), subcode: 'QUOTA_REJECTS_PRODUCERS' },
  retriableMapping('ChecksumError'),
  permanentMapping('UnsupportedVersionError', 'NOT_SUPPORTED'),
  permanentMapping('TopicNotFound', 'TOPIC_NOT_FOUND', 'create the topic and its namespace, or correct the name'),
  permanentMapping('SubscriptionNotFound', 'TOPIC_NOT_FOUND'),
  retriableMapping('ConsumerNotFound'),
  retriableMapping('TooManyRequests'),
  permanentMapping('TopicTerminatedError', 'TOPIC_TERMINATED'),
  retriableMapping('ProducerBusy', 'PRODUCER_BUSY'),
  permanentMapping('InvalidTopicName', 'TOPIC_NAME_INVALID'),
  permanentMapping('IncompatibleSchema', 'SCHEMA_INCOMPATIBLE'),
  permanentMapping('ConsumerAssignError', 'NOT_ALLOWED'),
  retriableMapping('TransactionCoordinatorNotFound', 'TRANSACTIONS_UNAVAILABLE'),
  permanentMapping('InvalidTxnStatus', 'TRANSACTION_ENDED'),
  permanentMapping('NotAllowedError', 'NOT_ALLOWED'),
  permanentMapping('TransactionConflict', 'TRANSACTION_CONFLICT'),
  permanentMapping('TransactionNotFound', 'TRANSACTION_ENDED'),
  permanentMapping('ProducerFenced', 'PRODUCER_FENCED'),
];

export const SERVER_ERROR_NUMBERS = {
  unknown: 0,
  authorization: 4,
  serviceNotReady: 6,
  quotaExceeded: 8,
  checksum: 9,
  topicNotFound: 11,
  topicTerminated: 15,
  incompatibleSchema: 18,
  notAllowed: 22,
} as const;

/** Unknown errors are retriable. @param subject the request, e.g. `SUBSCRIBE of "persistent://…"`. */
export function serverError(subject: string, number: number, message: string | undefined): TransportError {
  // A proxy wraps the broker's text in JSON.
  const forwarded = /^\{"errorMsg":"(.*)","reqId":/s.exec(message ?? '')?.[1];
  const reason = forwarded ?? message ?? '';
  const mapping =
    notAllowedMapping(number, reason) ??
    missingActionMapping(number, reason) ??
    ERROR_MAPPINGS[reclassifyServerError(number, reason, forwarded !== undefined)] ??
    retriableMapping(`error ${number}`);
  const detail = reason === '' ? '' : `, "${reason}"`;
  const remedy = mapping.remedy === undefined ? '' : `; ${mapping.remedy}`;
  const text = `${subject}: the broker answered ${mapping.name}${detail}${remedy}`;
  const error = new TransportError(mapping.code, text, { retriable: mapping.retriable });
  return withSubcode(error, isConnectionLimit(reason) ? 'CONNECTION_LIMIT_REACHED' : mapping.subcode);
}

/** A broker has no error number for this. */
function isConnectionLimit(reason: string): boolean {
  return reason.includes('Reached the maximum number of connections');
}

/** Brokers use NotAllowedError for unrelated conditions. All but these two concern the topic or a delivery time. */
function notAllowedMapping(number: number, reason: string): ErrorMapping | undefined {
  if (number !== SERVER_ERROR_NUMBERS.notAllowed) return undefined;
  if (reason.includes('Exceed maximum message size')) {
    const remedy = "the topic's maxMessageSize policy is lower than the broker's limit";
    return { ...permanentMapping('NotAllowedError', 'MESSAGE_TOO_LARGE', remedy), subcode: 'TOPIC_SIZE_LIMIT' };
  }
  return reason.includes('subscribe rate limit') ? retriableMapping('NotAllowedError') : undefined;
}

/** Either action allows a lookup, so only the refusal of a producer or a consumer tells which one is missing. */
function missingActionMapping(number: number, reason: string): ErrorMapping | undefined {
  if (number !== SERVER_ERROR_NUMBERS.authorization) return undefined;
  const request = /not authorized to (produce|subscribe)/i.exec(reason)?.[1]?.toLowerCase();
  if (request === undefined) return undefined;
  const action = request === 'produce' ? 'produce' : 'consume';
  // A grant replaces the role's earlier actions on the topic.
  const remedy = `grant this role the "${action}" permission, together with the actions that it already has`;
  return permanentMapping('AuthorizationError', 'NOT_ALLOWED', remedy);
}

/** Two permanent errors arrive with the number of a transient one. */
function reclassifyServerError(number: number, reason: string, isForwarded: boolean): number {
  // A proxy reports most failed lookups in this way.
  if (
    number === SERVER_ERROR_NUMBERS.serviceNotReady &&
    isForwarded &&
    /\b(namespace|topic)\b.* (not found|does not exist)/i.test(reason)
  ) {
    return SERVER_ERROR_NUMBERS.topicNotFound;
  }
  // A broker registers a schema with an invalid default, as the Python client can write it, but fails for its next producer.
  const isInvalidSchema =
    number === SERVER_ERROR_NUMBERS.unknown && reason.includes('org.apache.avro.AvroTypeException');
  return isInvalidSchema ? SERVER_ERROR_NUMBERS.incompatibleSchema : number;
}

/** The role that subscription names must start with, if a namespace with `subscriptionAuthMode=Prefix` caused the error. */
export function requiredSubscriptionPrefix(error: unknown): string | undefined {
  if (!(error instanceof TransportError)) return undefined;
  return /prefixed by the authentication role, like (.+?)-xxxx/.exec(error.message)?.[1];
}

export function connectionLostError(reason: string, cause?: unknown): TransportError {
  return new TransportError('CONNECTION_LOST', reason, { retriable: true, cause });
}

export function alreadyClosedError(subject: string): TransportError {
  return new TransportError('ALREADY_CLOSED', `${subject} is closed`, { retriable: false });
}
