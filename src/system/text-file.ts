// Decodes the text files that users write, as their editors and shells save them, and rejects damaged ones.
import { readFileSync } from 'node:fs';

export type TextEncoding = 'utf-8' | 'utf-16le' | 'utf-16be';

/** Follows the name of a file that `decodeText` rejects. */
export const NOT_TEXT_PROBLEM = 'is not UTF-8 text, or UTF-16 with a byte order mark; save it as UTF-8';

/** The encoding that the byte order mark declares, or else UTF-8. */
export function declaredEncoding([first, second]: Uint8Array): TextEncoding {
  if (first === 0xff && second === 0xfe) return 'utf-16le';
  return first === 0xfe && second === 0xff ? 'utf-16be' : 'utf-8';
}

/** Drops byte order marks and ends every line with `\n`. Returns undefined unless every byte is valid text. */
export function decodeText(bytes: Uint8Array, encoding: TextEncoding = declaredEncoding(bytes)): string | undefined {
  let text: string;
  try {
    text = new TextDecoder(encoding, { fatal: true }).decode(bytes);
  } catch {
    return undefined;
  }
  // PowerShell's ">>" appends UTF-16 to a UTF-8 file, which leaves NUL characters.
  if (text.includes('\0')) return undefined;
  // Concatenated files have a byte order mark on later lines too.
  return text.replaceAll(/\r\n?/g, '\n').replaceAll(/(?<=^|\n)\uFEFF+/g, '');
}

/** @param subject names the bytes in the error. @throws if they are not valid text. */
export function requireText(bytes: Uint8Array, subject: string): string {
  const text = decodeText(bytes);
  if (text === undefined) throw new Error(`${subject} ${NOT_TEXT_PROBLEM}`);
  return text;
}

/** @throws if the file is unreadable or is not valid text. */
export function readTextFile(path: string): string {
  return requireText(readFileSync(path), path);
}
