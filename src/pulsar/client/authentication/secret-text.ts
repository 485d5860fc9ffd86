// Reads tokens, keys and certificates as editors, shells and secret stores save them.
import { readFileSync } from 'node:fs';
import { mayBeSecret } from '../../../system/secret-paths.js';
import { requireText } from '../../../system/text-file.js';

/** Decodes UTF-8 or UTF-16, and drops surrounding whitespace. */
export function decodeSecret(contents: string | Uint8Array): string {
  return (typeof contents === 'string' ? contents : requireText(contents, 'a key or certificate')).trim();
}

/** Also removes indentation and blank lines, and accepts line breaks written as `\n`, as in environment variables. */
export function normalizePem(contents: string | Uint8Array): string {
  const lines = decodeSecret(contents)
    .split(/\r|\n|\\n/)
    .map((line) => line.trim());
  // OpenSSL requires a blank line after the headers of a traditional encrypted key.
  return `${lines.filter((line) => line !== '').join('\n')}\n`.replace(/^DEK-Info:.*\n/m, '$&\n');
}

/** @param subject names the file if it is not valid text. @throws also if it is unreadable or empty. */
export function readSecretFile(path: string, subject = `the file ${path}`): string {
  const text = requireText(readWithoutQuotingSecret(path), subject).trim();
  if (text === '') throw new Error(`the file ${path} is empty`);
  return text;
}

/** @param path a Buffer if the user has read the file by mistake. */
function readWithoutQuotingSecret(path: string | Buffer): Buffer {
  let code: string | undefined;
  try {
    return readFileSync(path);
  } catch (error) {
    if (!mayBeSecret(String(path))) throw error;
    ({ code } = error as NodeJS.ErrnoException);
  }
  throw new Error(
    `expected a file path, got a value that names no file (${code}); it is hidden because it may be a secret`,
  );
}
