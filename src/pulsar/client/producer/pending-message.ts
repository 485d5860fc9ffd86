// A published message on its way to a producer, its size and its copy.
import type { EncodedMessage } from '../../../core/message/message.js';
import { NO_PROPERTIES, copyProperties, type MessageProperties } from '../../../core/message/properties.js';
import type { OpenTransaction } from '../../shared/transactions/open-transaction.js';

export interface PendingMessage {
  /** The caller's message, or a copy if it has to wait for capacity. */
  readonly message: EncodedMessage;
  readonly sequenceId: number;
  /** The size counted against `maxPendingBytes`. */
  readonly bytes: number;
  /** When it was published; undefined for now. */
  readonly publishedAtMs: number | undefined;
  readonly transaction?: OpenTransaction | undefined;
}

/** Copies a message that will be encoded later, so that the caller can reuse its buffers. */
export function defensiveCopy(message: EncodedMessage): EncodedMessage {
  const { payload, key, orderingKey, properties, eventTimeMs, deliverAtMs } = message;
  return {
    payload: payload === null ? null : Buffer.from(payload),
    key: key instanceof Uint8Array ? Buffer.from(key) : key,
    orderingKey: orderingKey && Buffer.from(orderingKey),
    properties: copyPropertiesIfAny(properties),
    eventTimeMs,
    deliverAtMs,
  };
}

/** Skips the costly null-prototype allocation in the common case of no properties. */
function copyPropertiesIfAny(properties: MessageProperties): MessageProperties {
  return Object.keys(properties).length === 0 ? NO_PROPERTIES : copyProperties(properties);
}

/** The approximate size of the tags and lengths in a message's metadata. */
const METADATA_OVERHEAD_BYTES = 32;

/** Estimates the encoded size. Non-ASCII strings are undercounted. */
export function sizeOf({ payload, key, orderingKey, properties }: EncodedMessage): number {
  let bytes = METADATA_OVERHEAD_BYTES + (payload === null ? 0 : payload.length);
  if (key !== undefined) bytes += key.length;
  if (orderingKey !== undefined) bytes += orderingKey.length;
  for (const name of Object.keys(properties)) bytes += name.length + (properties[name]?.length ?? 0);
  return bytes;
}
