// Formats JSON for editing. Only white space changes, so every number keeps its digits.
import { stringifyLossless } from '../../../schemas/lossless-json-codec.js';

const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g;
const MAX_INDENT = 16;

/** Writes bytes as base64 strings, which the schema codecs accept as input. */
export function jsonOf(value: unknown): string {
  return stringifyLossless(plain(value ?? null));
}

function plain(value: unknown): unknown {
  if (typeof value === 'number' && !Number.isFinite(value)) return String(value);
  if (typeof value !== 'object' || value === null) return value;
  if (value instanceof Uint8Array) return Buffer.from(value).toString('base64');
  if (Symbol.iterator in value) return Array.from(value as Iterable<unknown>, plain);
  if (typeof (value as { toJSON?: unknown }).toJSON === 'function') return value;
  return Object.fromEntries(Object.entries(value).map(([name, field]) => [name, plain(field)]));
}

export function indentJson(text: string): string {
  let depth = 0;
  const newline = (): string => `\n${'  '.repeat(Math.min(MAX_INDENT, depth))}`;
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
