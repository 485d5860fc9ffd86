// Normalizes string and binary keys for ordering.
import type { EncodedMessage, MessageKey } from './message.js';

/** Returns the ordering key, else the key, else undefined. An empty key counts as a key. */
export function effectiveOrderingKey({
  orderingKey,
  key,
}: Pick<EncodedMessage, 'orderingKey' | 'key'>): string | undefined {
  const given = orderingKey ?? key;
  return given === undefined ? undefined : toByteString(given);
}

/** The key as handlers see it. A binary key is base64-encoded, as in other clients. */
export function keyAsString(key: MessageKey | undefined): string | undefined {
  return key instanceof Uint8Array ? Buffer.from(key).toString('base64') : key;
}

/** Turns a result of `effectiveOrderingKey` back into text. Bytes that are not UTF-8 are base64-encoded. */
export function orderingKeyAsString(byteString: string): string {
  const bytes = Buffer.from(byteString, 'latin1');
  const text = bytes.toString();
  return bytes.equals(Buffer.from(text)) ? text : bytes.toString('base64');
}

/** One character per byte, so that a string equals its UTF-8 bytes, as in the broker's hashing. */
function toByteString(key: MessageKey): string {
  if (typeof key !== 'string') return Buffer.from(key).toString('latin1');
  // oxlint-disable-next-line no-control-regex -- ASCII is what this asks for
  return /^[\x00-\x7f]*$/.test(key) ? key : Buffer.from(key).toString('latin1');
}
