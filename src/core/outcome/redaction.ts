// Applies a `redact` option to text. Redact before cutting, normalising or hashing: a pattern may not match the result.
import { describeValue } from '../base/errors.js';
import type { OptionChecker } from '../base/options.js';
import { REDACTED_TEXT } from '../base/released-texts.js';

/** Patterns whose matches are replaced, or a function that returns the redacted string. */
export type Redact = readonly RegExp[] | ((text: string) => string);

const REDACTION_FAILED_TEXT = '[redaction failed]';

/** If the function throws or returns a non-string, everything is redacted so that a bug cannot leak a secret. */
export function redactText(text: string, redact: Redact | undefined): string {
  if (redact === undefined) return text;
  if (typeof redact === 'function') {
    try {
      const result: unknown = redact(text);
      return typeof result === 'string' ? result : REDACTION_FAILED_TEXT;
    } catch {
      return REDACTION_FAILED_TEXT;
    }
  }
  return redact.reduce((result, pattern) => result.replace(withGlobalFlag(pattern), REDACTED_TEXT), text);
}

/** The rules behind each result of `combineRedact`, so that a further combination still sees their patterns. */
const partsByCombinedRule: WeakMap<Redact, readonly Redact[]> = new WeakMap();

/** Returns a rule that hides what any of `rules` hides. Functions run first, in the given order. */
export function combineRedact(rules: readonly Redact[]): Redact {
  const complete = rules.find((rule) => rules.every((other) => beginsWith(rule, other)));
  if (complete !== undefined) return complete;
  const parts = [...new Set(rules.flatMap((rule) => partsByCombinedRule.get(rule) ?? [rule]))];
  const functions = parts.filter((rule) => typeof rule === 'function');
  const patterns = [...new Set(parts.filter((rule) => typeof rule !== 'function').flat())];
  const combined = (text: string): string => redactAllMatches(functions.reduce(redactText, text), patterns);
  partsByCombinedRule.set(combined, parts);
  return combined;
}

/** The patterns of a list apply in order, so a list hides all that another hides only if it begins with the other. */
function beginsWith(rule: Redact, other: Redact): boolean {
  if (typeof other === 'function') return rule === other;
  return other.every((pattern, index) => typeof rule !== 'function' && String(rule[index]) === String(pattern));
}

/** Searches the unchanged text, because replacing one match can make another pattern miss the rest of its secret. */
function redactAllMatches(text: string, patterns: readonly RegExp[]): string {
  const matches = patterns.flatMap((pattern) => [...text.matchAll(withGlobalFlag(pattern))]);
  let result = '';
  let end = 0;
  for (const match of matches.sort((a, b) => a.index - b.index)) {
    if (match[0] === '') continue;
    if (match.index >= end) result += text.slice(end, match.index) + REDACTED_TEXT;
    end = Math.max(end, match.index + match[0].length);
  }
  return result + text.slice(end);
}

/** Matches the multi-byte characters of UTF-8 in text that was decoded as Latin-1. */
const UTF8_SEQUENCES = /(?:[\xc2-\xdf][\x80-\xbf]|[\xe0-\xef][\x80-\xbf]{2}|[\xf0-\xf4][\x80-\xbf]{3}){1,1000}/g;

/** Redacts text in UTF-8 or Latin-1, also within binary data. Returns `bytes` itself if nothing matches. */
export function redactBytes(bytes: Buffer, redact: Redact | undefined): Buffer {
  if (redact === undefined) return bytes;
  const decode = (latin1: string): string =>
    latin1.replace(UTF8_SEQUENCES, (sequence) => Buffer.from(sequence, 'latin1').toString());
  const utf8 = bytes.toString();
  const latin1 = utf8.includes('\ufffd') ? bytes.toString('latin1') : undefined;
  const text = latin1 === undefined ? utf8 : decode(latin1);
  const redacted = redactText(text, redact);
  if (latin1 === undefined) return redacted === text ? bytes : Buffer.from(redacted);
  // Latin-1 keeps all other bytes intact, but a pattern may match only part of a secret there.
  const intact = Buffer.from(redactText(latin1, redact), 'latin1');
  if (redacted !== text && decode(intact.toString('latin1')) !== redacted) return Buffer.from(redacted);
  return intact.equals(bytes) ? bytes : intact;
}

export function isRedact(value: unknown): value is Redact {
  return typeof value === 'function' || (Array.isArray(value) && value.every((pattern) => pattern instanceof RegExp));
}

export function checkRedact(value: unknown, check: OptionChecker): void {
  if (value === undefined || isRedact(value)) return;
  check.problem(`"redact" must be an array of regular expressions or a function, got ${describeValue(value)}`);
}

const globalFlagPatternCache: WeakMap<RegExp, RegExp> = new WeakMap();

/** A pattern that finds every match: with `g`, and without `y`, which would end the search at the first gap. */
function withGlobalFlag(pattern: RegExp): RegExp {
  let global = globalFlagPatternCache.get(pattern);
  if (global === undefined) {
    globalFlagPatternCache.set(
      pattern,
      (global = new RegExp(pattern.source, `${pattern.flags.replace(/[gy]/g, '')}g`)),
    );
  }
  return global;
}
