// Detects a change to the decoded payload of an exported letter. An import publishes the bytes, and would ignore it.
import { crc32 } from 'node:zlib';
import { RawJsonNumber, identifiesDouble, parseLossless } from '../../../schemas/lossless-json-codec.js';
import { isLiteralOrInstance } from '../../../schemas/record-values.js';
import { toJson } from '../json-text.js';

/** The checksums of the bytes, of the payload, and of the payload after a tool such as jq has rounded its numbers. */
export function formatChecksum(bytes: Uint8Array | null, payload: unknown): string {
  // The payload is nested as in a line, so that a very deep one is cut at the same level.
  const written = payloadOf(toJson({ payload }));
  return [crc32(bytes ?? ''), crc32(canonicalJson(written, false)), crc32(canonicalJson(written, true))].join(':');
}

/** Whether the payload of the line was changed, but its bytes were not. */
export function hasEditedPayload(checksum: string, bytes: Uint8Array | null, line: string): boolean {
  const [ofBytes, ...ofPayload] = checksum.split(':').map(Number);
  return ofBytes === crc32(bytes ?? '') && !ofPayload.includes(crc32(canonicalJson(payloadOf(line), false)));
}

function payloadOf(line: string): unknown {
  return (parseLossless(line, true) as { readonly payload?: unknown }).payload;
}

/** Ignores the order of keys and the notation of numbers. */
function canonicalJson(value: unknown, rounds: boolean): string {
  if (typeof value === 'bigint' || value instanceof RawJsonNumber) {
    const text = typeof value === 'bigint' ? String(value) : value.text.replace(/\.0+$/, '');
    return rounds || identifiesDouble(text) ? String(Number(text)) : text;
  }
  if (Array.isArray(value)) return `[${value.map((item) => canonicalJson(item, rounds)).join()}]`;
  if (!isLiteralOrInstance(value)) return JSON.stringify(value ?? null);
  const fields = Object.entries(value).map(
    ([name, field]) => `${JSON.stringify(name)}:${canonicalJson(field, rounds)}`,
  );
  return `{${fields.sort().join()}}`;
}
