// The codec that transforms workflow data, and the JSON forms of encoded values and events.
import { PulseworkError, toError } from '../base/errors.js';
import { jsonCodec } from '../message/codec.js';
import { localName } from '../message/topic-name.js';

/** Transforms workflow data before it reaches the store or a workflow topic, usually to encrypt it. */
export interface WorkflowCodec {
  encode(plain: Uint8Array): Uint8Array;
  /** Must read everything that earlier settings encoded. @throws if it cannot; the data then waits for another worker */
  decode(encoded: Uint8Array): Uint8Array;
}

export interface EncodedValue {
  readonly $pulsework: 'encoded';
  /** Base64. */
  readonly value: string;
}

/** Releases without a codec see a newer format, and leave the event on the topic. */
export interface EncodedEvent {
  readonly v: 2;
  readonly id: string;
  readonly kind: string;
  readonly encoded: EncodedValue;
}

export const EVENT_TOPIC_PREFIX = 'pulsework-workflow-';

/** Returns the workflow's name if `topic` is an event topic. The `topics` option may have added a prefix. */
export function workflowOfEventTopic(topic: string): string | undefined {
  const name = localName(topic);
  const at = name.indexOf(EVENT_TOPIC_PREFIX);
  return at < 0 ? undefined : name.slice(at + EVENT_TOPIC_PREFIX.length);
}

export function isEncoded(value: unknown): value is EncodedValue {
  return (value as Partial<EncodedValue> | null | undefined)?.$pulsework === 'encoded';
}

export function encodeValue(value: unknown, codec: WorkflowCodec): EncodedValue {
  return { $pulsework: 'encoded', value: Buffer.from(codec.encode(jsonCodec.encode(value))).toString('base64') };
}

/** Returns a plain value unchanged. @throws PulseworkError STORE_FORMAT_UNKNOWN */
export function decodeValue(value: unknown, codec: WorkflowCodec | undefined): unknown {
  if (!isEncoded(value)) return value;
  if (codec === undefined) {
    throw new PulseworkError('STORE_FORMAT_UNKNOWN', 'workflow data is encoded; set the "workflowCodec" option');
  }
  try {
    return jsonCodec.decode(codec.decode(Buffer.from(value.value, 'base64')));
  } catch (cause) {
    const message = `"workflowCodec" cannot decode workflow data: ${toError(cause).message}`;
    throw new PulseworkError('STORE_FORMAT_UNKNOWN', message, { cause });
  }
}

/** Whether a stored record exists but cannot be read here, usually because its key is missing. */
export function isUnreadableData(error: unknown): error is PulseworkError {
  return error instanceof PulseworkError && error.code === 'STORE_FORMAT_UNKNOWN';
}

/** For `catch`. @throws any other error */
export function ignoreUnreadableData(error: unknown): undefined {
  if (!isUnreadableData(error)) throw error;
}

/** The format of a start that has options. Workers, those of 2.0.0 too, ignore the options in any other format. */
export const START_OPTIONS_EVENT_FORMAT = 3;

/** Means the same as format 1. Release 2.0.0 gives it to an expired early event, and to a child's start with kept keys. */
const RELEASED_EVENT_FORMAT = 4;

export type PlainEventFormat = 1 | typeof START_OPTIONS_EVENT_FORMAT | typeof RELEASED_EVENT_FORMAT;

export function isPlainEventFormat(v: unknown): boolean {
  return v === 1 || v === START_OPTIONS_EVENT_FORMAT || v === RELEASED_EVENT_FORMAT;
}

interface UnencodedEvent {
  readonly v: PlainEventFormat;
  readonly id: string;
  readonly kind: string;
}

/** @param topic the name that was passed to `topic()` */
export function isWorkflowEvent(topic: string, payload: unknown): payload is UnencodedEvent {
  const { v, id, kind } = (payload ?? {}) as Readonly<Record<string, unknown>>;
  return (
    topic.includes(EVENT_TOPIC_PREFIX) && isPlainEventFormat(v) && typeof id === 'string' && typeof kind === 'string'
  );
}

/** The payload of a message on a workflow's event topic. */
export function encodeEventPayload(event: UnencodedEvent, codec: WorkflowCodec | undefined): Uint8Array {
  if (codec === undefined) return jsonCodec.encode(event);
  const encoded: EncodedEvent = { v: 2, id: event.id, kind: event.kind, encoded: encodeValue(event, codec) };
  return jsonCodec.encode(encoded);
}

/** Reverses `encodeEventPayload`. An event that cannot be decoded stays encoded, and gains a `problem`. */
export function decodeEventPayload(payload: Uint8Array, codec: WorkflowCodec | undefined): unknown {
  return decodeEventJson(jsonCodec.decode(payload), codec);
}

/** Like `decodeEventPayload`, for a parsed payload. Returns a plain event unchanged. */
export function decodeEventJson(json: unknown, codec: WorkflowCodec | undefined): unknown {
  const event = json as Partial<EncodedEvent> | null;
  if (event?.v !== 2 || !isEncoded(event.encoded)) return event;
  try {
    return decodeValue(event.encoded, codec);
  } catch (error) {
    return { ...event, problem: toError(error).message };
  }
}
