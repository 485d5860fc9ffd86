// Converts an outgoing message for the addon. Rejects input that the addon would drop, crash on or silently change,
// such as binary keys, null payloads and NUL characters.
import { TransportError, describeValue } from '../../core/base/errors.js';
import { DELIVER_AT_PROPERTY } from '../../core/message/deliver-at.js';
import type { EncodedMessage, MessageKey } from '../../core/message/message.js';
import { invalidPublishError } from '../../core/message/message-checks.js';
import { withoutReplicationPosition } from '../../core/message/replication-position.js';
import { utf8Length } from '../../core/base/text.js';
import type { OfficialOutgoingMessage } from './official-client.js';
import { notSupportedError } from './official-errors.js';

/**
 * The client writes keys and properties into a 64 KiB buffer without a bounds check, and about 100 kB has crashed a
 * process (apache/pulsar-client-python#223). Half the buffer leaves room for the client's own fields.
 */
const MAX_METADATA_BYTES = 32 * 1024;
/** Protobuf overhead per property. */
const PROPERTY_OVERHEAD_BYTES = 8;

const NUL = '\0';
/** Dead letter properties that describe a failure. They may quote a binary payload, which must not block the dead letter. */
const FAILURE_PROPERTY_PATTERN = /^pulsework-(reason|fingerprint|error-name|error-message|stack|cause-chain)$/;
const strictUtf8Decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/**
 * @param topic used in error messages.
 * @param limit the message size limit in bytes.
 * @throws ConfigurationError for an invalid message; TransportError MESSAGE_TOO_LARGE, NOT_SUPPORTED.
 */
export function toOfficialMessage(
  topic: string,
  message: EncodedMessage,
  sequenceId: number,
  limit: number,
): OfficialOutgoingMessage {
  // A negative sequence id would crash the process.
  const wrong = invalidPublishError(message, sequenceId);
  if (wrong !== undefined) throw wrong;
  const official: OfficialOutgoingMessage = {
    data: toPayloadBuffer(topic, message.payload),
    properties: toOfficialProperties(topic, withoutReplicationPosition(message)),
    sequenceId,
  };
  if (message.key !== undefined) official.partitionKey = toPartitionKey(topic, message.key);
  if (message.orderingKey !== undefined) official.orderingKey = decodeOrderingKey(topic, message.orderingKey);
  if (message.eventTimeMs !== undefined) {
    official.eventTimestamp = validateTimestamp(topic, 'event time', message.eventTimeMs);
  }
  if (message.deliverAtMs !== undefined) {
    official.deliverAt = validateTimestamp(topic, 'delivery time', Math.ceil(message.deliverAtMs));
  }
  checkMessageSize(topic, official, limit);
  return official;
}

function toPayloadBuffer(topic: string, payload: Uint8Array | null): Buffer {
  if (payload !== null) return Buffer.from(payload.buffer, payload.byteOffset, payload.byteLength);
  throw notSupportedError(
    `message for topic "${topic}" has a null payload, which "pulsar-client" would publish as an empty payload; use pulsework/wire`,
  );
}

/** The copy has no prototype, because the addon also reads inherited properties. */
function toOfficialProperties(topic: string, { properties, deliverAtMs }: EncodedMessage): Record<string, string> {
  const copy = Object.create(null) as Record<string, string>;
  for (const [name, value] of Object.entries(properties)) {
    if (!name.includes(NUL) && !value.includes(NUL)) copy[name] = value;
    // One byte for one byte: the dead letter was already cut to fit the size limit.
    else if (FAILURE_PROPERTY_PATTERN.test(name)) copy[name] = value.replaceAll(NUL, '?');
    else throw containsNulError(topic, `property ${JSON.stringify(name)}`);
  }
  // The client does not expose the delivery time of a received message.
  if (deliverAtMs !== undefined) copy[DELIVER_AT_PROPERTY] = String(Math.ceil(deliverAtMs));
  return copy;
}

function toPartitionKey(topic: string, key: MessageKey): string {
  if (typeof key !== 'string') {
    throw notSupportedError(
      `message for topic "${topic}" has a binary key, which "pulsar-client" does not support; use a string key or pulsework/wire`,
    );
  }
  if (key.includes(NUL)) throw containsNulError(topic, 'its key');
  return key;
}

function decodeOrderingKey(topic: string, bytes: Uint8Array): string {
  let text: string;
  try {
    text = strictUtf8Decoder.decode(bytes);
  } catch {
    throw notSupportedError(
      `message for topic "${topic}" has an ordering key that is not valid UTF-8, which "pulsar-client" does not support; use pulsework/wire`,
    );
  }
  if (text.includes(NUL)) throw containsNulError(topic, 'its ordering key');
  return text;
}

function containsNulError(topic: string, what: string): TransportError {
  return notSupportedError(
    `message for topic "${topic}": ${what} contains a NUL character, and "pulsar-client" would drop the text after that character; remove the character or use pulsework/wire`,
  );
}

/** The addon would ignore an invalid time or treat it as now. */
function validateTimestamp(topic: string, what: string, epochMs: number): number {
  if (Number.isSafeInteger(epochMs) && epochMs >= 0) return epochMs;
  throw notSupportedError(
    `the ${what} of a message for topic "${topic}" must be a non-negative integer in epoch milliseconds, got ${describeValue(epochMs)}`,
  );
}

/** An oversized message would make the broker close the connection, which other producers and consumers share. */
function checkMessageSize(topic: string, message: OfficialOutgoingMessage, limit: number): void {
  let metadata = utf8Length(message.partitionKey ?? '') + utf8Length(message.orderingKey ?? '');
  const properties = Object.entries(message.properties);
  for (const [name, value] of properties) metadata += utf8Length(name) + utf8Length(value);
  const bytes = message.data.length + metadata;
  if (bytes > limit) {
    throw tooLargeError(`message for topic "${topic}" has ${bytes} bytes, but "maxMessageBytes" is ${limit}`);
  }
  metadata += properties.length * PROPERTY_OVERHEAD_BYTES;
  if (metadata <= MAX_METADATA_BYTES) return;
  const text = `message for topic "${topic}" has ${metadata} bytes of keys and properties, but "pulsar-client" supports at most ${MAX_METADATA_BYTES}`;
  throw tooLargeError(`${text}; shorten the keys and properties or use pulsework/wire`);
}

function tooLargeError(text: string): TransportError {
  return new TransportError('MESSAGE_TOO_LARGE', text, { retriable: false });
}
