// The stored form of an outbox message: raw payload bytes, and strings that any database preserves.
import { describeValue, PulseworkError } from '../base/errors.js';
import { murmur3 } from '../message/key-hash.js';
import type { EncodedMessage } from '../message/message.js';
import {
  PreEncodedMessage,
  toRecordedMessage,
  restoreMessageWithPayload,
  type RecordedMessage,
} from './recorded-outcome.js';
import { lostEncryptionError, sealPayload, unsealPayload, wouldLoseEncryption } from './sealed-payloads.js';
import type { WorkflowCodec } from './workflow-codec.js';

/** @advanced */
export interface OutboxRecord {
  /** Short or full topic name. The relaying runtime resolves it unless `headers` marks it as a full name. */
  readonly topic: string;
  /** Messages with the same topic and value stay in order. Undefined without a key or ordering key. */
  readonly orderedBy: string | undefined;
  /** null is Pulsar's null value. */
  readonly payload: Uint8Array | null;
  /** The remaining message fields, as JSON. */
  readonly headers: string;
}

/**
 * Concurrent publishes per topic. Each lane has its own producer and sends one message at a time, because a
 * deduplicating broker would drop a failed message that had been overtaken. Never change this number: a message could
 * be resent by a different producer and escape deduplication.
 */
export const OUTBOX_BASE_PRODUCERS_PER_TOPIC = 16;

/**
 * During a backlog, a lane sends through this many extra producers at once. Only a backlog opens them, because each costs
 * the broker one producer per partition. Never change these two numbers: a row that moved to another producer could be
 * dropped as a duplicate.
 */
export const EXTRA_BACKLOG_PRODUCERS = 4;
const BACKLOG_AGE_THRESHOLD_MS = 1_000;

/** Caps the cost of counting waiting rows, which happens once a second. */
export const PENDING_ROW_COUNT_LIMIT = 100_000;

type OutboxRowHeaders = Omit<RecordedMessage, 'topic' | 'payload'> & {
  readonly version: unknown;
  readonly addedMs?: number | undefined;
  readonly hasFullName?: boolean | undefined;
};

/** Format version of `headers`. Increase it for incompatible changes. */
const HEADERS_VERSION = 1;
/** A relay that knows only version 1 would publish these rows without their schema or encryption. */
const HEADERS_VERSION_WITH_PRODUCER = 2;
/** The payload is encoded with `workflowCodec`. A relay of 2.0.0 leaves such a row in the outbox. */
const HEADERS_VERSION_SEALED = 3;
const KNOWN_VERSIONS: readonly unknown[] = [HEADERS_VERSION, HEADERS_VERSION_WITH_PRODUCER, HEADERS_VERSION_SEALED];

/**
 * @param replyTo full name of the reply topic chosen by the requester.
 * @throws PulseworkError PUBLISH_REFUSED if the message must be encrypted, and there is no `codec`
 */
export function encodeOutboxRecord(
  topic: string,
  message: EncodedMessage,
  replyTo?: string,
  addedMs?: number,
  codec?: WorkflowCodec,
): OutboxRecord {
  if (wouldLoseEncryption(message.producer, codec)) throw lostEncryptionError(topic);
  const {
    topic: _topic,
    payload: _payload,
    ...rest
  } = toRecordedMessage(new PreEncodedMessage(topic, { ...message, payload: null }));
  const { key, orderingKey } = rest;
  const order = key ?? (orderingKey === undefined ? undefined : { ordering: orderingKey });
  const version = codec === undefined ? plainVersionOf(message) : HEADERS_VERSION_SEALED;
  return {
    topic: replyTo ?? topic,
    // JSON distinguishes string keys from binary keys, and escapes characters that databases reject.
    orderedBy: order === undefined ? undefined : JSON.stringify(order),
    payload: codec === undefined ? message.payload : sealPayload(message.payload, codec),
    headers: JSON.stringify({ version, addedMs, ...(replyTo !== undefined && { hasFullName: true }), ...rest }),
  };
}

function plainVersionOf({ schema, producer }: EncodedMessage): number {
  return schema === undefined && producer === undefined ? HEADERS_VERSION : HEADERS_VERSION_WITH_PRODUCER;
}

export interface OutboxMessage {
  readonly message: EncodedMessage;
  /** Whether the row's `topic` is a full name that the runtime must not remap. */
  readonly hasFullTopicName: boolean;
}

/** @throws PulseworkError STORE_FORMAT_UNKNOWN if the format version is unsupported, or `codec` cannot decode the row. */
export function decodeOutboxRow(
  { payload, headers }: Pick<OutboxRecord, 'topic' | 'payload' | 'headers'>,
  codec?: WorkflowCodec,
): OutboxMessage {
  const recorded = parseHeaders(headers);
  const plain = recorded.version === HEADERS_VERSION_SEALED ? unsealPayload(payload, codec) : payload;
  return { message: restoreMessageWithPayload(recorded, plain), hasFullTopicName: recorded.hasFullName === true };
}

/** Like `decodeOutboxRow`, but leaves the payload out, so it needs no codec. */
export function decodeOutboxHeaders({ headers }: Pick<OutboxRecord, 'headers'>): OutboxMessage {
  const recorded = parseHeaders(headers);
  return { message: restoreMessageWithPayload(recorded, null), hasFullTopicName: recorded.hasFullName === true };
}

function parseHeaders(headers: string): OutboxRowHeaders {
  const recorded = JSON.parse(headers) as OutboxRowHeaders;
  const { version } = recorded;
  if (!KNOWN_VERSIONS.includes(version)) {
    throw new PulseworkError(
      'STORE_FORMAT_UNKNOWN',
      `an outbox message has unsupported format version ${describeValue(version)}; upgrade Pulsework`,
    );
  }
  return recorded;
}

/** Chooses a stable lane by key, or by row id for a message without a key. */
export function outboxBaseProducerIndex({
  id,
  orderedBy,
}: {
  readonly id: number;
  readonly orderedBy: string | undefined;
}): number {
  return orderedBy === undefined
    ? id % OUTBOX_BASE_PRODUCERS_PER_TOPIC
    : murmur3(orderedBy) % OUTBOX_BASE_PRODUCERS_PER_TOPIC;
}

/**
 * Chooses an extra producer of the lane for a row that was claimed late. The choice uses only stored values, so every leader
 * resends a row through the same producer. Rows from releases without slots have no `addedMs`.
 */
export function backlogProducerIndex(
  row: OutboxRecord & { readonly id: number; readonly number: number },
): number | undefined {
  const { id, number, orderedBy, headers } = row;
  if (number / 1_000 - readAddedAtMs(headers) <= BACKLOG_AGE_THRESHOLD_MS) return undefined;
  return (
    Math.floor((orderedBy === undefined ? id : murmur3(orderedBy)) / OUTBOX_BASE_PRODUCERS_PER_TOPIC) %
    EXTRA_BACKLOG_PRODUCERS
  );
}

function readAddedAtMs(headers: string): number {
  try {
    return (JSON.parse(headers) as OutboxRowHeaders).addedMs ?? Infinity;
  } catch {
    // Publishing the row reports the problem.
    return Infinity;
  }
}

/**
 * Returns the next sequence id. It follows the clock in microseconds, so that a database restored from a backup does
 * not reuse ids that the broker would drop as duplicates.
 */
export function nextOutboxSequenceId(last: number, nowMs: number): number {
  return Math.max(last + 1, Math.floor(nowMs) * 1_000);
}
