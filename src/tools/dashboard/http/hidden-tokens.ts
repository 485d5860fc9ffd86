// Whoever has a callback's token can answer it, which a read-only viewer must not. Workflow code can put a token in any
// result, error or message, so tokens are found by their form in the finished response.
import { maskTokens } from '../../../workflow/events/callback-tokens.js';

/** Binary values appear as base64. A shorter one has no room for a token. */
const MIN_BASE64_LENGTH = 40;
/** Skips short words, of which a response can have millions. */
const BASE64_WORD = `[A-Za-z\\d+/]{${MIN_BASE64_LENGTH - 2}}[A-Za-z\\d+/]*={0,2}`;
/** The claims of a JWT follow a dot, and are JSON in the URL-safe alphabet. A "+" or "/" means standard base64. */
const JWT_CLAIMS = '(?<=\\.)eyJ[\\w-]+(?![\\w+/-])';
const ENCODED_WORD = new RegExp(`(${JWT_CLAIMS})|${BASE64_WORD}`, 'g');

/** Latin-1 keeps all other bytes intact. */
export function hideTokens(body: string | Buffer): Buffer {
  return Buffer.from(maskText(Buffer.from(body).toString('latin1')), 'latin1');
}

function maskText(text: string): string {
  return maskTokens(text).replaceAll(ENCODED_WORD, maskEncodedWord);
}

function maskEncodedWord(word: string, claims: string | undefined): string {
  if (word.length < MIN_BASE64_LENGTH) return word;
  const encoding = claims === undefined ? 'base64' : 'base64url';
  const decoded = Buffer.from(word, encoding).toString('latin1');
  const masked = maskText(decoded);
  return masked === decoded ? word : Buffer.from(masked, 'latin1').toString(encoding);
}
