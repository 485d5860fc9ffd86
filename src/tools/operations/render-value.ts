// Turns any payload or result into redacted text.
import { isUtf8 } from 'node:buffer';
import { types } from 'node:util';
import type { Redact } from '../../core/outcome/redaction.js';
import { RawJsonNumber, stringifyLossless } from '../../schemas/lossless-json-codec.js';
import { systemClock } from '../../system/system-clock.js';
import { indent, indentedSize } from './json-layout.js';
import { mapParts } from './map-parts.js';
import { maskText } from './mask-text.js';
import { RedactableBytes, redactTree, type Resumable } from './redact-tree.js';

export interface RenderedValue {
  readonly text: string;
  readonly format: 'json' | 'text' | 'base64';
  /** Whether `redact` changed anything. */
  readonly redacted: boolean;
}

export interface RenderedStart extends RenderedValue {
  /** The size of the whole value. */
  readonly bytes: number;
  readonly truncated: boolean;
}

const MAX_DEPTH = 64;

/** The JSON of `renderCompact`. It is already redacted, and is rendered again without parsing. */
export class CompactJson {
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }
}

/** The whole value as redacted text. Bytes are shown as text if they are readable. */
export function renderValue(value: unknown, redact: Redact | undefined): RenderedValue {
  const steps = render(value, redact);
  for (let step = steps.next(); ; step = steps.next()) if (step.done === true) return withIndentation(step.value);
}

/** Like `renderValue`, but leaves JSON unindented, and lets the handlers of a worker run while it redacts a large value. */
export function renderCompact(value: unknown, redact: Redact | undefined): Promise<RenderedValue> {
  return runInTurns(render(value, redact));
}

/** The start of `renderValue`. The whole value is redacted, because a match can end after the cut. */
export async function renderStart(
  value: unknown,
  redact: Redact | undefined,
  maxLength: number,
): Promise<RenderedStart> {
  const { text, format, redacted } = await renderCompact(value, redact);
  const start = format === 'json' ? indent(Buffer.from(text.slice(0, maxLength + 1))) : text;
  const bytes =
    format === 'json'
      ? indentedSize(Buffer.from(text))
      : Buffer.byteLength(text, format === 'base64' ? format : 'utf8');
  // Without the copy, the start would keep the whole text in memory.
  return {
    text: structuredClone(start.slice(0, maxLength)),
    format,
    redacted,
    bytes,
    truncated: start.length > maxLength,
  };
}

async function runInTurns<T>(steps: Resumable<T>): Promise<T> {
  for (let step = steps.next(); ; step = steps.next()) {
    if (step.done === true) return step.value;
    await new Promise<void>((resolve) => systemClock.nextTurn(resolve));
  }
}

function withIndentation(compact: RenderedValue): RenderedValue {
  return compact.format === 'json' ? { ...compact, text: indent(Buffer.from(compact.text)) } : compact;
}

/** Returns JSON without indentation. */
function* render(value: unknown, redact: Redact | undefined): Resumable<RenderedValue> {
  if (value === undefined) return { text: 'undefined', format: 'text', redacted: false };
  if (value instanceof CompactJson) return { text: value.text, format: 'json', redacted: false };
  if (typeof value === 'string') {
    const text = maskText(value, redact);
    return { text, format: 'text', redacted: text !== value };
  }
  if (types.isUint8Array(value)) {
    const text = isUtf8(value) ? Buffer.from(value).toString() : undefined;
    if (text !== undefined && !/[^\P{Cc}\t\r\n]/u.test(text)) return yield* render(text, redact);
    const original = new RedactableBytes(Buffer.from(value));
    const shown = original.redact(redact);
    return { text: shown.toJSON().base64, format: 'base64', redacted: shown !== original };
  }
  const original = toJsonTree(value, []);
  const rules = typeof redact === 'function' ? [redact] : (redact ?? []).map((pattern) => [pattern]);
  let shown = original;
  for (const rule of rules) shown = yield* redactTree(shown, rule);
  return { text: stringifyLossless(shown), format: 'json', redacted: shown !== original };
}

/** A tree of arrays, plain objects, `RedactableBytes` and primitives. */
function toJsonTree(value: unknown, parents: readonly object[]): unknown {
  if (typeof value === 'number' && !Number.isFinite(value)) return String(value);
  if (typeof value === 'function' || typeof value === 'symbol') return `[${typeof value}]`;
  if (typeof value !== 'object' || value === null || value instanceof RawJsonNumber) return value;
  if (types.isUint8Array(value)) return new RedactableBytes(Buffer.from(value));
  if (types.isArrayBuffer(value)) return new RedactableBytes(Buffer.from(value));
  if (parents.includes(value)) return '[circular]';
  if (parents.length >= MAX_DEPTH) return '[nested too deeply]';
  const path = [...parents, value];
  const { toJSON } = value as { readonly toJSON?: unknown };
  if (typeof toJSON === 'function') return toJsonTree(toJSON.call(value) ?? null, path);
  return mapParts(withNamedFields(value), (part) => toJsonTree(part, path));
}

function withNamedFields(value: object): object {
  if (types.isMap(value) && [...value.keys()].every((key) => typeof key === 'string')) {
    return Object.fromEntries(value as Map<string, unknown>);
  }
  return Error.isError(value) ? Object.assign({ name: value.name, message: value.message }, value) : value;
}
