// Converts outcomes to and from JSON-safe data. Outgoing messages are stored encoded, with their ids, so that a
// duplicate delivery publishes identical messages.
import { redactedFailure, redactedReason } from '../outcome/redacted-error.js';
import type { Redact } from '../outcome/redaction.js';
import { bytesCodec } from '../message/codec.js';
import {
  causeOf,
  truncateStack,
  errorMessage,
  errorName,
  errorStack,
  type DeadLetterCause,
  type Failure,
} from '../outcome/failure-report.js';
import { PulseworkError, describeValue, isError } from '../base/errors.js';
import type { DatedMessageOptions, EncodedMessage, MessageKey } from '../message/message.js';
import { topic, type OutgoingMessage, type Topic } from '../message/topic.js';
import { poison, skip, success, type Outcome, type Poison, type Skip, type Success } from '../outcome/outcome.js';
import { copyProperties } from '../message/properties.js';
import type { SchemaInfo } from '../message/schemas/schema-info.js';
import type { ProducerOptions } from '../message/producer-options.js';
import { sealPayload, unsealPayload } from './sealed-payloads.js';
import type { WorkflowCodec } from './workflow-codec.js';

/** Outcomes after which the message is not retried. */
export type FinalOutcome = Success | Skip | Poison;

/** A stored outcome. Bytes are base64-encoded. `version` increases on incompatible changes. @advanced */
export type RecordedOutcome =
  | (RecordedOutcomeBase & { readonly kind: 'success'; readonly messages: readonly RecordedMessage[] })
  | (RecordedOutcomeBase & { readonly kind: 'skip'; readonly reason: string })
  | (RecordedOutcomeBase & {
      readonly kind: 'poison';
      readonly reason: string;
      readonly cause: DeadLetterCause;
      readonly error?: RecordedError | undefined;
    });

type RecordedOutcomeBase = {
  /** 2 if the payloads of `messages` are encoded with `workflowCodec`. */
  readonly version: 1 | 2;
  /** The handler that wrote the record. */
  readonly handler?: string;
  /** The subscription of that handler. */
  readonly subscription?: string;
  /** The event type of the message, if its handler has routes. */
  readonly eventType?: string | number | boolean;
  /** A hash of the message's payload, if a part of its key is missing. */
  readonly payloadHash?: string;
  /** The start of the ids of the messages that the run added to an outbox, if it added any. */
  readonly outputIdPrefix?: string;
  /** The publish time of the message in epoch milliseconds, if the key is its id and it is not a copy. */
  readonly publishTimeMs?: number;
  /** Replaces `publishTimeMs` for a copy, such as a retry letter. Its original was published no later than this. */
  readonly publishedByMs?: number;
};

/** @advanced */
export interface RecordedMessage {
  /** Full topic name. */
  readonly topic: string;
  /** Base64; null for Pulsar's null value. */
  readonly payload: string | null;
  readonly producer?: ProducerOptions | undefined;
  readonly schema?: SchemaInfo | undefined;
  readonly key?: string | { readonly base64: string } | undefined;
  readonly orderingKey?: string | undefined;
  readonly properties: Readonly<Record<string, string>>;
  readonly eventTimeMs?: number | undefined;
  readonly deliverAtMs?: number | undefined;
}

/** Error details for a dead letter. Only the outermost error has a stack. @advanced */
export interface RecordedError {
  readonly name: string;
  readonly message: string;
  readonly stack?: string | undefined;
  readonly cause?: RecordedError | undefined;
}

/** Matches the depth of the cause chain in dead letters. */
const MAX_CAUSES = 10;

/** An already encoded message, published unchanged. */
export class PreEncodedMessage implements OutgoingMessage {
  readonly topic: Topic<never>;
  readonly payload: Uint8Array | null;
  readonly options: DatedMessageOptions;
  readonly message: EncodedMessage;

  /** @param topicName a full name, unless the caller resolves it later. */
  constructor(topicName: string, message: EncodedMessage) {
    this.topic = { ...topic(topicName), codec: bytesCodec };
    this.payload = message.payload;
    this.options = { key: message.key, orderingKey: message.orderingKey, properties: message.properties };
    this.message = message;
  }
}

export function isFinalOutcome(outcome: Outcome): outcome is FinalOutcome {
  if (outcome.kind === 'success') return outcome.askedAgain !== true;
  return outcome.kind === 'skip' || outcome.kind === 'poison';
}

/** @param messages the outcome's encoded messages. */
export function toRecordedOutcome(
  outcome: FinalOutcome,
  messages: readonly PreEncodedMessage[],
  redact?: Redact,
  codec?: WorkflowCodec,
): RecordedOutcome {
  switch (outcome.kind) {
    case 'success': {
      if (codec === undefined || messages.length === 0) {
        return { version: 1, kind: 'success', messages: messages.map(toRecordedMessage) };
      }
      const sealed = messages.map((each) => withPayload(each, sealPayload(each.payload, codec)));
      return { version: 2, kind: 'success', messages: sealed.map(toRecordedMessage) };
    }
    case 'skip':
      return { version: 1, kind: 'skip', reason: redactedReason(outcome.failure, redact) };
    case 'poison': {
      const failure = redactedFailure(outcome.failure, redact);
      return {
        version: 1,
        kind: 'poison',
        reason: failure.reason,
        cause: outcome.cause,
        ...toRecordedFailure(failure),
      };
    }
  }
}

/** @throws PulseworkError STORE_FORMAT_UNKNOWN if the version or kind is unsupported, or `codec` cannot decode it. */
export function fromRecordedOutcome(recorded: RecordedOutcome, codec?: WorkflowCodec): FinalOutcome {
  if (recorded.version === 2 && recorded.kind === 'success') {
    const sealed = recorded.messages.map(fromRecordedMessage);
    return success(...sealed.map((each) => withPayload(each, unsealPayload(each.payload, codec))));
  }
  const { version, kind } = recorded as { version?: unknown; kind?: unknown };
  if (version !== 1) throw unknownFormatError(`version ${describeValue(version)}`);
  switch (recorded.kind) {
    case 'success':
      return success(...recorded.messages.map(fromRecordedMessage));
    case 'skip':
      return skip(recorded.reason);
    case 'poison': {
      const { reason, cause, error } = recorded;
      const failure = error === undefined ? { reason } : { reason, error: fromRecordedError(error) };
      return { ...poison(reason), failure, cause };
    }
    default:
      throw unknownFormatError(`kind ${describeValue(kind)}`);
  }
}

function withPayload({ topic: { name }, message }: PreEncodedMessage, payload: Uint8Array | null): PreEncodedMessage {
  return new PreEncodedMessage(name, { ...message, payload });
}

/** Keeps the kind, so that a duplicate is settled as before. */
export function withoutPayloads(recorded: RecordedOutcome): RecordedOutcome {
  const reason = 'the recorded reason was erased';
  if (recorded.kind === 'success') return { ...recorded, version: 1, messages: [] };
  return recorded.kind === 'skip' ? { ...recorded, reason } : { ...recorded, reason, error: undefined };
}

function unknownFormatError(what: string): PulseworkError {
  return new PulseworkError('STORE_FORMAT_UNKNOWN', `a stored outcome has unsupported ${what}; upgrade Pulsework`);
}

export function toRecordedMessage({ topic: { name }, message }: PreEncodedMessage): RecordedMessage {
  const { payload, key, orderingKey, properties, eventTimeMs, deliverAtMs } = message;
  return {
    topic: name,
    payload: payload === null ? null : toBase64(payload),
    ...(message.producer === undefined ? {} : { producer: message.producer }),
    ...(message.schema === undefined ? {} : { schema: message.schema }),
    ...(key === undefined ? {} : { key: typeof key === 'string' ? key : { base64: toBase64(key) } }),
    ...(orderingKey === undefined ? {} : { orderingKey: toBase64(orderingKey) }),
    // Copy key by key, because a property may be named `__proto__`.
    properties: copyProperties(properties),
    ...(eventTimeMs === undefined ? {} : { eventTimeMs }),
    ...(deliverAtMs === undefined ? {} : { deliverAtMs }),
  };
}

/** The inverse of `toRecordedMessage`. */
export function fromRecordedMessage(recorded: RecordedMessage): PreEncodedMessage {
  const payload = recorded.payload === null ? null : fromBase64(recorded.payload);
  return new PreEncodedMessage(recorded.topic, restoreMessageWithPayload(recorded, payload));
}

/** Restores a message whose payload is stored separately. */
export function restoreMessageWithPayload(
  recorded: Omit<RecordedMessage, 'topic' | 'payload'>,
  payload: Uint8Array | null,
): EncodedMessage {
  const { key, orderingKey, properties, eventTimeMs, deliverAtMs } = recorded;
  return {
    payload,
    producer: recorded.producer,
    schema: recorded.schema,
    key: fromRecordedKey(key),
    orderingKey: orderingKey === undefined ? undefined : fromBase64(orderingKey),
    properties: copyProperties(properties),
    eventTimeMs,
    deliverAtMs,
  };
}

function fromRecordedKey(key: RecordedMessage['key']): MessageKey | undefined {
  return typeof key === 'object' ? fromBase64(key.base64) : key;
}

function toRecordedFailure({ error }: Failure): { readonly error?: RecordedError } {
  if (error === undefined) return {};
  return { error: { ...toRecordedError(error, MAX_CAUSES), stack: truncateStack(errorStack(error)) } };
}

function toRecordedError(error: Error, causesLeft: number): RecordedError {
  const cause = causesLeft === 0 ? undefined : causeOf(error);
  const shown = { name: errorName(error), message: errorMessage(error) };
  if (cause === undefined) return shown;
  return isError(cause)
    ? { ...shown, cause: toRecordedError(cause, causesLeft - 1) }
    : { ...shown, cause: { name: 'Error', message: describeValue(cause) } };
}

function fromRecordedError({ name, message, stack, cause }: RecordedError): Error {
  const error = new Error(message, cause === undefined ? undefined : { cause: fromRecordedError(cause) });
  for (const [field, value] of Object.entries({ name, stack: stack ?? '' })) {
    Object.defineProperty(error, field, { value, configurable: true, writable: true });
  }
  return error;
}

function toBase64(value: Uint8Array): string {
  return Buffer.from(value.buffer, value.byteOffset, value.byteLength).toString('base64');
}

function fromBase64(text: string): Uint8Array {
  return new Uint8Array(Buffer.from(text, 'base64'));
}
