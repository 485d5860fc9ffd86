// Decodes the text files that users write, as their editors and shells save them.
import { readFileSync } from 'node:fs';

export type TextEncoding = 'utf-8' | 'utf-16le' | 'utf-16be';

/** Settings and JSON start with an ASCII character, so a zero byte identifies UTF-16 without a byte order mark. */
export function detectEncoding([first, second]: Uint8Array): TextEncoding {
  if ((first === 0xff && second === 0xfe) || second === 0) return 'utf-16le';
  return (first === 0xfe && second === 0xff) || first === 0 ? 'utf-16be' : 'utf-8';
}

/** Drops byte order marks, ends every line with `\n`, and replaces invalid bytes with U+FFFD. */
export function decodeTextFile(bytes: Uint8Array): string {
  const text = new TextDecoder(detectEncoding(bytes)).decode(bytes);
  // Concatenated files have a byte order mark on later lines too.
  return text.replaceAll(/\r\n?/g, '\n').replaceAll(/^\uFEFF+/gm, '');
}

export function readTextFile(path: string): string {
  return decodeTextFile(readFileSync(path));
}
