// Builds an outgoing message in two steps, whatever its route. A snapshot validates and encodes it once. Stamping then adds
// the ids, the `onCreate` values and the encryption.
import { isPromise } from '../../core/base/async/is-promise.js';
import { describeValue, catchIfPromise } from '../../core/base/errors.js';
import { describeMistakenTimes } from '../../core/handler/mistaken-time.js';
import {
  CAUSATION_ID_PROPERTY,
  CORRELATION_ID_PROPERTY,
  MESSAGE_ID_PROPERTY,
} from '../../core/message/id-properties.js';
import type { DatedMessageOptions, EncodedMessage, MessageOptions } from '../../core/message/message.js';
import { copyKey, copyToOwnBuffer } from '../../core/message/copy-bytes.js';
import type { OutgoingMessage } from '../../core/message/topic.js';
import { OptionChecker } from '../../core/base/options.js';
import { copyProperties, propertyProblems, type MessageProperties } from '../../core/message/properties.js';
import { withoutEncryptedBatches } from '../../core/message/compacted-topics.js';
import type { Clock } from '../../ports/clock.js';
import { type EncodedPayload, jsonCodec } from '../../core/message/codec.js';
import { SCHEMA_PROPERTY } from '../../core/message/schemas/schema-info.js';
import { encodePayload, mayHaveTable, publishRefusedError, type EncodingContext } from './payload-encoder.js';
import { andThen } from './payload.js';
import { encodeEventPayload, isWorkflowEvent, workflowOfEventTopic } from '../../core/formats/workflow-codec.js';
import { asItWasMade } from '../../core/message/message-copy.js';
import { isDeepStrictEqual } from '../../system/deep-equal.js';
import { markRefusedValue } from '../../core/base/refused-value.js';

const OPTION_NAMES = [
  'key',
  'orderingKey',
  'properties',
  'eventTime',
  'deliverAt',
  'deliverAfterMs',
  'correlationId',
] as const satisfies readonly (keyof MessageOptions)[];

/** Ids that link a message to the delivery that caused it. */
export interface MessageCorrelationIds {
  /** Stable across retries, so that consumers can detect duplicates. */
  readonly messageId?: string | undefined;
  readonly correlationId?: string | undefined;
  /** The id of the message that caused this one. */
  readonly causationId?: string | undefined;
  /** Passed to the `onCreate` hooks. */
  readonly parentProperties?: MessageProperties | undefined;
}

/** A valid message that later changes to the caller's objects cannot affect. */
export interface MessageSnapshot {
  readonly topic: OutgoingMessage['topic'];
  readonly options: DatedMessageOptions;
  /** A promise if the schema is asynchronous. */
  readonly content: EncodedPayload | Promise<EncodedPayload>;
  readonly isWorkflowEvent: boolean;
  readonly producer: EncodedMessage['producer'];
}

/** @throws PulseworkError PUBLISH_REFUSED when the payload or an option is wrong. */
export async function encodeMessage(
  outgoing: OutgoingMessage,
  clock: Clock,
  provenance: MessageCorrelationIds = {},
  audience?: EncodingContext,
): Promise<EncodedMessage> {
  return encodeMessageSyncIfPossible(outgoing, clock, provenance, audience);
}

/** Like `encodeMessage`, but returns and throws synchronously unless the schema is asynchronous. */
export function encodeMessageSyncIfPossible(
  given: OutgoingMessage,
  clock: Clock,
  provenance: MessageCorrelationIds = {},
  audience?: EncodingContext,
): EncodedMessage | Promise<EncodedMessage> {
  return stampMessage(snapshotMessage(given, audience), clock, provenance, audience);
}

/** @throws PulseworkError PUBLISH_REFUSED when the payload or an option is wrong. */
export function snapshotMessage(given: OutgoingMessage, audience: EncodingContext | undefined): MessageSnapshot {
  const outgoing = asItWasMade(given, isDeepStrictEqual);
  const { topic, payload } = outgoing;
  const options = snapshotOptions(outgoing);
  const content = encodePayload(outgoing, audience);
  // If a hook throws, this promise is never awaited.
  catchIfPromise(content);
  const producer = producerOptionsOf(topic, audience);
  return { topic, options, content, isWorkflowEvent: isWorkflowEvent(topic.name, payload), producer };
}

function producerOptionsOf(
  topic: OutgoingMessage['topic'],
  audience: EncodingContext | undefined,
): EncodedMessage['producer'] {
  const { producer } = topic;
  if (producer?.encryptWith === undefined) return producer;
  return mayHaveTable(topic, audience) ? withoutEncryptedBatches(producer) : producer;
}

/**
 * Adds the parts that depend on when and where the message is sent.
 * @throws PulseworkError PUBLISH_REFUSED for a time in the wrong unit, or the error of an `onCreate` hook
 */
export function stampMessage(
  snapshot: MessageSnapshot,
  clock: Clock,
  provenance: MessageCorrelationIds,
  audience: EncodingContext | undefined,
): EncodedMessage | Promise<EncodedMessage> {
  const { topic, options, isWorkflowEvent: isEvent } = snapshot;
  const { parentProperties } = provenance;
  checkTimeUnits(snapshot, clock);
  const created = isEvent
    ? undefined
    : audience?.creationHooks?.applyToMessage(topic.name, options.properties, parentProperties);
  const properties = copyProperties(created ?? options.properties);
  const content = isEvent ? stampEvent(snapshot, parentProperties, audience) : snapshot.content;
  if (isPromise(content)) {
    return content.then((bytes) => toEncodedMessage(bytes, snapshot, properties, clock, provenance));
  }
  return toEncodedMessage(content, snapshot, properties, clock, provenance);
}

function checkTimeUnits(
  { topic, options: { eventTime, deliverAt, deliverAfterMs } }: MessageSnapshot,
  clock: Clock,
): void {
  if ((eventTime ?? deliverAt ?? deliverAfterMs) === undefined) return;
  const problem = describeMistakenTimes({ eventTime, deliverAt, deliverAfterMs }, clock.now());
  if (problem !== undefined) throw markRefusedValue(publishRefusedError(topic.name, problem));
}

/** A workflow event has its `onCreate` values and its encryption in the payload. */
function stampEvent(
  snapshot: MessageSnapshot,
  parentProperties: MessageProperties | undefined,
  audience: EncodingContext | undefined,
): MessageSnapshot['content'] {
  const { topic, options, content } = snapshot;
  const { creationHooks, workflowCodec } = audience ?? {};
  if (creationHooks === undefined && workflowCodec === undefined) return content;
  if (isPromise(content)) {
    return content.then((late) => stampEvent({ ...snapshot, content: late }, parentProperties, audience));
  }
  const given: unknown = content.payload && jsonCodec.decode(content.payload);
  if (!isWorkflowEvent(topic.name, given)) return content;
  const event =
    creationHooks?.applyToEvent(workflowOfEventTopic(topic.name) ?? topic.name, given, parentProperties) ?? given;
  // The topic's schema also limits the attributes that a hook adds.
  const checked = event === given ? content : encodePayload({ topic, options, payload: event }, audience);
  return workflowCodec === undefined
    ? checked
    : andThen(checked, () => ({ payload: encodeEventPayload(event, workflowCodec) }));
}

function snapshotOptions({ topic, options }: OutgoingMessage): DatedMessageOptions {
  if (isEmptyOrOnlyStringKey(options)) return { key: options.key };
  const problems = optionProblems(options);
  if (problems.length > 0) throw publishRefusedError(topic.name, problems.join('; '));
  const { key, orderingKey, properties, eventTime, deliverAt, deliverAfterMs, correlationId } = options;
  return {
    key: copyKey(key),
    orderingKey: orderingKey && copyToOwnBuffer(orderingKey),
    properties: properties && copyProperties(properties),
    eventTime: eventTime && new Date(eventTime),
    deliverAt: deliverAt && new Date(deliverAt),
    deliverAfterMs,
    correlationId,
  };
}

function toEncodedMessage(
  { payload, key }: EncodedPayload,
  { topic, options, producer }: MessageSnapshot,
  properties: Record<string, string>,
  clock: Clock,
  provenance: MessageCorrelationIds,
): EncodedMessage {
  // Properties that are forwarded from a retry letter must not describe the new payload.
  if (SCHEMA_PROPERTY in properties) Reflect.deleteProperty(properties, SCHEMA_PROPERTY);
  const correlationId = options.correlationId ?? provenance.correlationId;
  if (provenance.messageId !== undefined) properties[MESSAGE_ID_PROPERTY] = provenance.messageId;
  if (correlationId !== undefined) properties[CORRELATION_ID_PROPERTY] = correlationId;
  if (provenance.causationId !== undefined) properties[CAUSATION_ID_PROPERTY] = provenance.causationId;
  return {
    payload,
    schema: topic.codec.pulsar?.schema,
    producer,
    key: copyKey(key ?? options.key),
    orderingKey: options.orderingKey,
    properties,
    eventTimeMs: options.eventTime?.getTime(),
    deliverAtMs:
      options.deliverAfterMs === undefined ? options.deliverAt?.getTime() : clock.now() + options.deliverAfterMs,
  };
}

/** Most messages have no options or only a key, which is cheaper to recognise than to run every check. */
function isEmptyOrOnlyStringKey(options: unknown): boolean {
  if (typeof options !== 'object' || options === null || Object.getPrototypeOf(options) !== Object.prototype) {
    return false;
  }
  const { length } = Object.keys(options);
  return length === 0 || (length === 1 && typeof (options as MessageOptions).key === 'string');
}

function optionProblems(options: MessageOptions): readonly string[] {
  const check = new OptionChecker();
  const given: unknown = options;
  if (!check.object('options', given)) return check.problems;
  check.unknownOptions(options, OPTION_NAMES);
  if (
    options.key !== undefined &&
    typeof options.key !== 'string' &&
    !((options.key as unknown) instanceof Uint8Array)
  ) {
    check.problem(`"key" must be a string or a Uint8Array, got ${describeValue(options.key)}`);
  }
  if (options.orderingKey !== undefined && !((options.orderingKey as unknown) instanceof Uint8Array)) {
    check.problem(`"orderingKey" must be a Uint8Array, got ${describeValue(options.orderingKey)}`);
  }
  for (const name of ['eventTime', 'deliverAt'] as const) {
    const date: unknown = options[name];
    if (date !== undefined && !(date instanceof Date && !Number.isNaN(date.getTime()))) {
      check.problem(`"${name}" must be a valid Date, got ${describeValue(date)}`);
    }
  }
  check.durationMs('deliverAfterMs', options.deliverAfterMs);
  if (options.deliverAt !== undefined && options.deliverAfterMs !== undefined) {
    check.problem('set "deliverAt" or "deliverAfterMs", not both');
  }
  check.nonEmptyString('correlationId', options.correlationId);
  return [...check.problems, ...propertyProblems(options.properties)];
}
