// Measures and truncates strings in UTF-8 bytes, the unit of broker limits.
import { CUT_MARK } from './released-texts.js';

const encoder = new TextEncoder();

export function utf8Length(text: string): number {
  return encoder.encode(text).length;
}

/** Truncates to `maxBytes`, including a marker, without splitting a character. */
export function truncateToBytes(text: string, maxBytes: number): string {
  if (text.length * 3 <= maxBytes || utf8Length(text) <= maxBytes) return text;
  const target = new Uint8Array(Math.max(0, maxBytes - CUT_MARK.length));
  const { read } = encoder.encodeInto(text, target);
  return text.slice(0, read) + CUT_MARK;
}

/** Quotes `text` for a POSIX shell, if it needs that. */
export function shellQuote(text: string): string {
  return /^[\w./:=@-]+$/.test(text) ? text : `'${text.replaceAll("'", String.raw`'\''`)}'`;
}
