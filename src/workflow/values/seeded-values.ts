// Cheap pseudo-random numbers from a seed. They have only 32 bits of state, so they are not suitable as ids.
import type { RunOrigin } from '../../core/formats/workflow-journal.js';

export class SeededRandomValues {
  readonly #seed: string;
  readonly #inherited: RunOrigin['seeds'];
  #position = 0;
  #generatedValueCount = 0;

  /** @param inherited seeds that replace `seed` up to a position */
  constructor(seed: string, inherited: RunOrigin['seeds'] = []) {
    this.#seed = seed;
    this.#inherited = inherited;
  }

  /** @param position each position has its own sequence @returns an integer from 0 to 2^32 - 1 */
  next(position: number): number {
    if (position !== this.#position) {
      this.#position = position;
      this.#generatedValueCount = 0;
    }
    const seed = this.#inherited.find(({ upTo }) => position <= upTo)?.seed ?? this.#seed;
    return hash32(`${seed}/${position}/${this.#generatedValueCount++}`);
  }
}

/** Builds a version 4 UUID (RFC 9562) from four 32-bit numbers. */
export function generateUuid(next: () => number): string {
  return formatUuid(Array.from({ length: 4 }, () => next().toString(16).padStart(8, '0')).join(''));
}

/** Builds a version 4 UUID from the first 32 of some hexadecimal digits. */
export function formatUuid(hex: string): string {
  const variant = ((Number.parseInt(hex[16] ?? '0', 16) & 0x3) | 0x8).toString(16);
  return `${hex.slice(0, 8)}-${hex.slice(8, 12)}-4${hex.slice(13, 16)}-${variant}${hex.slice(17, 20)}-${hex.slice(20, 32)}`;
}

/** FNV-1a followed by the MurmurHash3 finalizer, so that similar strings produce very different numbers. */
function hash32(text: string): number {
  let hash = 0x811c9dc5;
  for (let i = 0; i < text.length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), 0x01000193);
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return (hash ^ (hash >>> 16)) >>> 0;
}
