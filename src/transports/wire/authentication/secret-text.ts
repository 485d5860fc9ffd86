// Reads tokens, keys and certificates as editors, shells and secret stores save them.
import { readFileSync } from 'node:fs';
import { decodeTextFile } from '../../../system/text-file.js';

/** Decodes UTF-8 or UTF-16, and drops surrounding whitespace. */
export function decodeSecret(contents: string | Uint8Array): string {
  return (typeof contents === 'string' ? contents : decodeTextFile(contents)).trim();
}

/** Also removes indentation and blank lines, and accepts line breaks written as `\n`, as in environment variables. */
export function normalizePem(contents: string | Uint8Array): string {
  const lines = decodeSecret(contents)
    .split(/\r|\n|\\n/)
    .map((line) => line.trim());
  // OpenSSL requires a blank line after the headers of a traditional encrypted key.
  return `${lines.filter((line) => line !== '').join('\n')}\n`.replace(/^DEK-Info:.*\n/m, '$&\n');
}

/** @throws if the file is unreadable or empty. */
export function readSecretFile(path: string): string {
  // The error of `readFileSync` would put a misplaced secret in the log.
  if (/-----BEGIN|^\s*(\{|eyJ)/.test(path)) throw new Error('expected a file path, got the contents of a file');
  const text = decodeSecret(readFileSync(path));
  if (text === '') throw new Error(`the file ${path} is empty`);
  return text;
}
