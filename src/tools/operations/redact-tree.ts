// Applies one `redact` rule to a tree of JSON values. Parts without a match are shared, and no object is kept for each item.
import { redactBytes, redactText, type Redact } from '../../core/outcome/redaction.js';
import { RawJsonNumber } from '../../schemas/lossless-json-codec.js';
import { maskText } from './mask-text.js';

/** A few milliseconds of work. */
const CHARS_PER_EVENT_LOOP_TURN = 200_000;
const WORK_PER_FIELD_IN_CHARS = 100;
const PARTS_PER_CHUNK = 1_000;

/** A computation that yields whenever other work should get a turn. */
export type Resumable<T> = Generator<undefined, T, undefined>;

export class RedactableBytes {
  readonly #buffer: Buffer;

  constructor(buffer: Buffer) {
    this.#buffer = buffer;
  }

  redact(rule: Redact | undefined): RedactableBytes {
    const buffer = redactBytes(this.#buffer, rule);
    return buffer === this.#buffer ? this : new RedactableBytes(buffer);
  }

  toJSON(): { readonly base64: string } {
    return { base64: this.#buffer.toString('base64') };
  }
}

interface RedactionResult {
  /** The original value itself if nothing matched. */
  readonly value: unknown;
  /** Its JSON without the parts that matched, so that one match does not hide the enclosing objects too. */
  readonly rest: string;
}

/** Returns `tree` itself if nothing matches. */
export function* redactTree(tree: unknown, rule: Redact): Resumable<unknown> {
  const contents = isContainer(tree) ? yield* redactContainer(tree, rule, { chars: 0 }) : redactScalar(tree, rule);
  return redactField(undefined, contents, rule).value;
}

/** The value of a message property, which a rule for the JSON of a field hides as it hides a field of that name. */
export function redactPropertyValue(name: string, value: string, rule: Redact | undefined): string {
  return rule === undefined ? value : (redactField(name, redactScalar(value, rule), rule).value as string);
}

/**
 * A rule may match inside a string, as /Bearer \S+/ does, or match JSON text, as /"pin":\d+/ does. The second kind hides
 * the smallest field that contains the match.
 */
function redactField(name: string | undefined, { value, rest }: RedactionResult, rule: Redact): RedactionResult {
  if (value === undefined) return { value, rest: '' };
  const label = name === undefined ? '' : `${JSON.stringify(name)}:`;
  const texts = name === undefined ? [rest] : [rest, label + rest, `${label} ${rest}`];
  const matches = texts.some((text) => redactText(text, rule) !== text);
  return matches ? { value: '[redacted]', rest: '' } : { value, rest: label + rest };
}

function redactScalar(original: unknown, rule: Redact): RedactionResult {
  if (original instanceof RedactableBytes) return { value: original.redact(rule), rest: '"…"' };
  if (original instanceof RawJsonNumber) return { value: original, rest: original.text };
  if (typeof original !== 'string') return { value: original, rest: String(original) };
  const value = maskText(original, rule);
  return { value, rest: JSON.stringify(value === original ? value : '…') };
}

/** Joins its parts in chunks, so that a large container does not keep a string for each field. */
class CommaSeparatedText {
  /** The finished chunks, followed by the parts of the next one. */
  readonly #texts: string[] = [];
  #chunkCount = 0;

  add(part: string): void {
    this.#texts.push(part);
    if (this.#texts.length - this.#chunkCount <= PARTS_PER_CHUNK) return;
    const parts = this.#texts.splice(this.#chunkCount);
    this.#texts.push(parts.join(','));
    this.#chunkCount += 1;
  }

  join(): string {
    return this.#texts.join(',');
  }
}

function* redactContainer(original: object, rule: Redact, work: { chars: number }): Resumable<RedactionResult> {
  const names = Array.isArray(original) ? [] : Object.keys(original);
  const fields: readonly unknown[] = Array.isArray(original) ? original : Object.values(original);
  let changed: unknown[] | undefined;
  const unmatched = new CommaSeparatedText();
  for (let index = 0; index < fields.length; index++) {
    const name = names[index];
    const field = fields[index];
    const contents = isContainer(field) ? yield* redactContainer(field, rule, work) : redactScalar(field, rule);
    const { value, rest } = redactField(name, contents, rule);
    if (name !== undefined) names[index] = redactText(name, rule);
    if (value !== field || names[index] !== name) {
      changed ??= fields.slice();
      changed[index] = value;
    }
    if (rest !== '') unmatched.add(rest);
    work.chars += contents.rest.length + WORK_PER_FIELD_IN_CHARS;
    if (work.chars >= CHARS_PER_EVENT_LOOP_TURN) {
      work.chars = 0;
      yield;
    }
  }
  if (Array.isArray(original)) return { value: changed ?? original, rest: `[${unmatched.join()}]` };
  const value = changed === undefined ? original : Object.fromEntries(names.map((name, at) => [name, changed[at]]));
  return { value, rest: `{${unmatched.join()}}` };
}

function isContainer(value: unknown): value is object {
  return (
    typeof value === 'object' && value !== null && !(value instanceof RawJsonNumber || value instanceof RedactableBytes)
  );
}
