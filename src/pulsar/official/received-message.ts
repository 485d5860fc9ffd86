// Converts an official client message to the port's format. The client stores properties in an array, which loses or
// rejects some names. If reading them fails, the message is marked unreadable and dead-lettered.
import { describeValue, toError } from '../../core/base/errors.js';
import { DELIVER_AT_PROPERTY } from '../../core/message/deliver-at.js';
import type { ReceivedMessage } from '../../core/message/message.js';
import type { MessageId } from '../../core/message/message-id.js';
import { NO_PROPERTIES } from '../../core/message/properties.js';
import type { OfficialMessage } from './official-client.js';

/** The largest array index. Larger numbers are ordinary property names. */
const MAX_ARRAY_INDEX = 2 ** 32 - 2;

export function toReceivedMessage(message: OfficialMessage, id: MessageId, connection: number): ReceivedMessage {
  const read = readProperties(message);
  return {
    id,
    connection,
    payload: message.getData(),
    key: undefinedIfEmpty(message.getPartitionKey()),
    orderingKey: toBytesUnlessEmpty(message.getOrderingKey()),
    eventTimeMs: undefinedIfZero(message.getEventTimestamp()),
    publishTimeMs: message.getPublishTimestamp(),
    redeliveryCount: message.getRedeliveryCount(),
    producerName: undefinedIfEmpty(message.getProducerName()),
    ...read,
  };
}

type ParsedProperties = Pick<ReceivedMessage, 'properties' | 'deliverAtMs' | 'unreadable'>;

function readProperties(message: OfficialMessage): ParsedProperties {
  try {
    const properties = copyAddonProperties(message.getProperties());
    const deliverAt = properties[DELIVER_AT_PROPERTY];
    if (deliverAt === undefined || !/^\d{1,15}$/.test(deliverAt)) return { properties };
    Reflect.deleteProperty(properties, DELIVER_AT_PROPERTY);
    return { properties, deliverAtMs: Number(deliverAt) };
  } catch (error) {
    const why = `"pulsar-client" cannot read the properties of this message: ${toError(error).message}`;
    return { properties: NO_PROPERTIES, unreadable: why };
  }
}

function copyAddonProperties(given: unknown): Record<string, string> {
  if (typeof given !== 'object' || given === null) {
    throw new TypeError(`getProperties() returned ${describeValue(given)}`);
  }
  const copy = Object.create(null) as Record<string, string>;
  let end = 0;
  // Iterate by key, because a property named 4294967294 makes the array that long.
  for (const name of Object.keys(given)) {
    copy[name] = String((given as Record<string, unknown>)[name]);
    if (/^(0|[1-9]\d{0,9})$/.test(name) && Number(name) <= MAX_ARRAY_INDEX) end = Math.max(end, Number(name) + 1);
  }
  // A numeric property named `length` ends up as the array's length.
  if (Array.isArray(given) && given.length !== end) copy['length'] = String(given.length);
  return copy;
}

/** The client cannot distinguish an empty string from a missing one. */
function undefinedIfEmpty(text: string): string | undefined {
  return text === '' ? undefined : text;
}

function toBytesUnlessEmpty(text: string): Uint8Array | undefined {
  return text === '' ? undefined : Buffer.from(text);
}

/** 0 means not set. */
function undefinedIfZero(epochMs: number): number | undefined {
  return epochMs === 0 ? undefined : epochMs;
}
