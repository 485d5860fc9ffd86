// Formats and redacts JSON as text, so that every number keeps its digits.
import { stringifyLossless } from '../../../schemas/lossless-json-codec.js';

/** The closing quote is optional, because redaction may have removed it. */
const STRING = /"[^"\\]*(?:\\.[^"\\]*)*"?/gs;
const TOKEN = new RegExp(String.raw`${STRING.source}|\[redacted\]|\{\s*\}|\[\s*\]|[{}[\],:]|\s+`, 'gs');
const MAX_INDENT = 16;

export function isJson(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/** Writes bytes as base64 strings, which the schema codecs accept as input. */
export function jsonOf(value: unknown, hides: (bytes: Buffer) => boolean = () => false): string {
  return stringifyLossless(plain(value ?? null, hides));
}

function plain(value: unknown, hides: (bytes: Buffer) => boolean): unknown {
  if (typeof value === 'number' && !Number.isFinite(value)) return String(value);
  if (typeof value !== 'object' || value === null) return value;
  if (value instanceof Uint8Array)
    return hides(Buffer.from(value)) ? '[redacted]' : Buffer.from(value).toString('base64');
  if (Symbol.iterator in value) return Array.from(value as Iterable<unknown>, (item) => plain(item, hides));
  if (typeof (value as { toJSON?: unknown }).toJSON === 'function') return value;
  return Object.fromEntries(Object.entries(value).map(([name, field]) => [name, plain(field, hides)]));
}

export function indentJson(text: string): string {
  let depth = 0;
  const newline = (): string => `\n${'  '.repeat(Math.min(MAX_INDENT, Math.max(0, depth)))}`;
  return text.replace(TOKEN, (token) => {
    if (token === '}' || token === ']') {
      depth -= 1;
      return newline() + token;
    }
    if (token === '{' || token === '[') depth += 1;
    else if (token !== ',') return token === ':' ? ': ' : token.trim();
    return token + newline();
  });
}

/** Redacts the whole text, and then each unescaped string in it. Accepts any text. */
export function redactJson(text: string, redact: (text: string) => string): string {
  if (!isJson(text)) return redact(text);
  return redact(text).replace(STRING, (token) => {
    const value = isJson(token) ? (JSON.parse(token) as string) : token;
    const redacted = redact(value);
    return redacted === value ? token : JSON.stringify(redacted);
  });
}
