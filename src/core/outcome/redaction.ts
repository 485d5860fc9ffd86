// Applies a `redact` option to text. Redact before cutting, normalising or hashing: a pattern may not match the result.
import { describeValue } from '../base/errors.js';
import type { OptionChecker } from '../base/options.js';

/** Patterns whose matches are replaced, or a function that returns the redacted string. */
export type Redact = readonly RegExp[] | ((text: string) => string);

const REDACTED_TEXT = '[redacted]';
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

export function checkRedact(value: unknown, check: OptionChecker): void {
  if (value === undefined || typeof value === 'function') return;
  if (Array.isArray(value) && value.every((pattern) => pattern instanceof RegExp)) return;
  check.problem(`"redact" must be an array of regular expressions or a function, got ${describeValue(value)}`);
}

const globalFlagPatternCache: WeakMap<RegExp, RegExp> = new WeakMap();

/** A pattern that finds every match: with `g`, and without `y`, which would end the search at the first gap. */
function withGlobalFlag(pattern: RegExp): RegExp {
  let global = globalFlagPatternCache.get(pattern);
  if (global === undefined)
    globalFlagPatternCache.set(
      pattern,
      (global = new RegExp(pattern.source, `${pattern.flags.replace(/[gy]/g, '')}g`)),
    );
  return global;
}
