// Decides whether a failed publish is the fault of the message or of its destination.
import { mayBeDeliveryDelayLimitText } from '../../core/base/broker-texts.js';
import { isQuotaExceeded, subcodeOf } from '../../core/base/error-subcodes.js';
import {
  PulseworkError,
  TransportError,
  isError,
  isPermanentError,
  toError,
  type ErrorCode,
} from '../../core/base/errors.js';
import type { EncodedMessage } from '../../core/message/message.js';
import { causeOf } from '../../core/outcome/failure-report.js';
import type { NamedStall } from '../../ports/operation-stalls.js';

/** What a call waits for. Neither field is set for a broker call without a topic, such as an acknowledgement. */
export interface StallTarget {
  /** The full name of the topic that does not accept the message. */
  readonly topic?: string | undefined;
  /** Names the store that a workflow call waits for. */
  readonly store?: string | undefined;
}

export interface PublishFailure extends StallTarget {
  /**
   * - `transient`: a transient failure. The message may or may not be stored.
   * - `topic-rejected`: the broker rejects every message for the topic, for example because the topic is missing.
   * - `message-rejected`: this message can never be published as it is.
   * - `user-code`: a plugin or a schema threw.
   */
  readonly kind: 'transient' | 'topic-rejected' | 'message-rejected' | 'user-code';
  readonly error: Error;
  /** Set if the producer could not be opened. */
  readonly lacksProducer?: true;
}

/** Why a message cannot proceed. */
export interface StallCause extends StallTarget {
  readonly error: Error;
}

const TOPIC_REJECTION_CODES: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'AUTHENTICATION_FAILED',
  'BROKER_ERROR',
  'CERTIFICATE_EXPIRED',
  'CERTIFICATE_NAME_MISMATCH',
  'CERTIFICATE_UNTRUSTED',
  'CONNECTION_LOST',
  'CREDENTIALS_UNAVAILABLE',
  'NOT_ALLOWED',
  'PRODUCER_BUSY',
  'PRODUCER_FENCED',
  'SCHEMA_INCOMPATIBLE',
  'TOPIC_NOT_FOUND',
  'TOPIC_TERMINATED',
  'TRANSACTIONS_UNAVAILABLE',
]);

/** Limits the search through `cause`, which may form a cycle. */
const MAX_CAUSE_DEPTH = 8;

/** Errors that were thrown to user code because of an outage. */
const outageByError: WeakMap<Error, PublishFailure> = new WeakMap();

/** Classifies an error from the transport. @param message omitted if the producer could not be opened. */
export function classifyPublishFailure(
  thrown: unknown,
  topic: string | undefined,
  message?: EncodedMessage,
): PublishFailure {
  const error = toError(thrown);
  if (!isPermanentError(error)) return { kind: 'transient', error, topic };
  const isDestination =
    error instanceof TransportError &&
    TOPIC_REJECTION_CODES.has(error.code) &&
    !exceedsMaxDeliveryDelay(error, message);
  return { kind: isDestination ? 'topic-rejected' : 'message-rejected', error, topic };
}

/** The messages that wait for one topic or store share a stall. */
export function stallOfTopic({ topic, store, error }: StallCause): NamedStall {
  if (store !== undefined) return { name: store, kind: 'storage', error };
  return { name: topic ?? '', kind: topic === undefined ? 'connection' : 'publish', topic, error };
}

/** The dependency that a delivery waits for, as `dependencyDown` names it. */
export function dependencyOf({ topic, store }: StallTarget): string {
  return topic ?? store ?? 'broker';
}

/** Whether the publish should be retried without using an attempt. */
export function isOutage({ kind }: PublishFailure): boolean {
  return kind === 'transient' || kind === 'topic-rejected';
}

/** Whether waiting cannot help: the message is invalid, or the topic is terminated. */
export function isPermanent({ kind, error }: PublishFailure): boolean {
  return kind === 'message-rejected' || (error instanceof TransportError && error.code === 'TOPIC_TERMINATED');
}

/** Whether the broker rejected an entry for the topic's `maxMessageSize` policy, which clients do not know. */
export function exceedsTopicSizeLimit({ error }: PublishFailure): boolean {
  return subcodeOf(error) === 'TOPIC_SIZE_LIMIT';
}

/** Call before throwing a failure to user code, so that `findOutageCause` recognises it if that code rethrows it. */
export function tagErrorAsOutage(failure: PublishFailure): void {
  // Any other error is unexpected and may come from the message itself.
  if (isOutage(failure) && failure.error instanceof PulseworkError) outageByError.set(failure.error, failure);
}

/** The outage that caused an error from a handler or a workflow step, if any. */
export function findOutageCause(thrown: unknown): PublishFailure | undefined {
  let error = thrown;
  for (let depth = 0; depth < MAX_CAUSE_DEPTH && isError(error); depth++) {
    const failure = outageByError.get(error);
    if (failure !== undefined) return failure;
    error = causeOf(error);
  }
  return undefined;
}

/** Only the text tells a delay above the topic's limit from other uses of NOT_ALLOWED. */
function exceedsMaxDeliveryDelay(error: TransportError, message: EncodedMessage | undefined): boolean {
  return (
    error.code === 'NOT_ALLOWED' && message?.deliverAtMs !== undefined && mayBeDeliveryDelayLimitText(error.message)
  );
}

/** Of several failures, one that a retry cannot fix comes first. */
export function worstFailure(results: readonly (PublishFailure | undefined)[]): PublishFailure | undefined {
  const failures = results.filter((result) => result !== undefined);
  return failures.find((failure) => !isOutage(failure)) ?? failures[0];
}

/** Whether other topics may work. */
export function concernsOneTopic(error: Error): boolean {
  return isPermanentError(error) || isQuotaExceeded(error);
}
