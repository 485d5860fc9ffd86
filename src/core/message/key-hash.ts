// Key hashes for partition routing, Key_Shared and Failover. They must match the Java client, so that every client
// routes a key the same way.
import { boostHash } from './boost-hash.js';
import type { MessageKey } from './message.js';

export const KEY_HASH_FUNCTIONS = { java: javaStringHash, murmur3, boost: boostHash } as const;
export type KeyHashFunctionName = keyof typeof KEY_HASH_FUNCTIONS;

const encoder = new TextEncoder();
/** Reused for short keys to avoid an allocation per message. Valid within one call only. */
const scratchBuffer = new Uint8Array(1024);

/** Binary keys are sent as base64, and producers hash that string to choose the partition. */
export function keyToStringOrBase64(key: MessageKey): string {
  return typeof key === 'string' ? key : Buffer.from(key.buffer, key.byteOffset, key.length).toString('base64');
}

/** Java's String.hashCode with the sign bit cleared. The default hash for partition routing. */
export function javaStringHash(text: string): number {
  let hash = 0;
  for (let i = 0; i < text.length; i++) hash = (Math.imul(hash, 31) + text.charCodeAt(i)) | 0;
  return hash & 0x7fffffff;
}

/** Murmur3 x86 32-bit with seed 0, cut to 31 bits as Pulsar cuts it. @returns 0 to 2^31-1; text is hashed as UTF-8. */
export function murmur3(key: string | Uint8Array): number {
  return murmur3Unsigned(key) & 0x7fffffff;
}

/** Like `murmur3`, with all 32 bits. */
export function murmur3Unsigned(key: string | Uint8Array): number {
  if (typeof key !== 'string') return hashBytes(key, key.length);
  if (key.length * 3 > scratchBuffer.length) return murmur3Unsigned(encoder.encode(key));
  return hashBytes(scratchBuffer, encoder.encodeInto(key, scratchBuffer).written);
}

function hashBytes(bytes: Uint8Array, length: number): number {
  let hash = 0;
  const blocksEnd = length - (length % 4);
  for (let i = 0; i < blocksEnd; i += 4) {
    hash ^= mixBlock(readLittleEndian(bytes, i, 4));
    hash = (hash << 13) | (hash >>> 19);
    hash = (Math.imul(hash, 5) + 0xe6546b64) | 0;
  }
  if (blocksEnd < length) hash ^= mixBlock(readLittleEndian(bytes, blocksEnd, length - blocksEnd));
  hash ^= length;
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return (hash ^ (hash >>> 16)) >>> 0;
}

function readLittleEndian(bytes: Uint8Array, from: number, count: number): number {
  let word = 0;
  for (let i = count - 1; i >= 0; i--) word = (word << 8) | (bytes[from + i] ?? 0);
  return word;
}

function mixBlock(word: number): number {
  const mixed = Math.imul(word, 0xcc9e2d51);
  return Math.imul((mixed << 15) | (mixed >>> 17), 0x1b873593);
}
