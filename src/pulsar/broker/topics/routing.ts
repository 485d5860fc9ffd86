// Routes messages with the Java client's default hash, so both clients send a key to the same partition.
import { KEY_HASH_FUNCTIONS, keyToStringOrBase64, type KeyHashFunctionName } from '../../../core/message/key-hash.js';
import type { EncodedMessage } from '../../../core/message/message.js';

/** @param turn counts up with each message; used for messages without a key. */
export function partitionFor(
  message: EncodedMessage,
  partitions: number,
  turn: number,
  hash: KeyHashFunctionName = 'java',
): number {
  return (message.key === undefined ? turn : KEY_HASH_FUNCTIONS[hash](keyToStringOrBase64(message.key))) % partitions;
}
