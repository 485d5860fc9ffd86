// Encodes keys for indexed columns, which PostgreSQL limits to 2,704 bytes.
import { hash } from 'node:crypto';
import { toStorableText } from '../../../core/formats/stored-text.js';

const MAX_UNHASHED_KEY_BYTES = 2_000;

/** Hashes the key if it is too long. Distinct keys stay distinct. */
export function toIndexableKey(key: string): string {
  const text = toStorableText(key);
  if (Buffer.byteLength(text) <= MAX_UNHASHED_KEY_BYTES) return text;
  // Cannot collide with an unhashed key: one that starts with a quote also ends with a quote.
  return `"sha256 ${hash('sha256', text, 'hex')}`;
}
