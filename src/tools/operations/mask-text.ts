// Masks a text for display, which a worker may have cut after applying only the rule of its own handler.
import { CUT_MARK, REDACTED_TEXT } from '../../core/base/released-texts.js';
import { redactText, type Redact } from '../../core/outcome/redaction.js';

/** A pattern may not match the start of a secret, so this many characters before a cut are hidden too. */
const HIDDEN_BEFORE_CUT = 1_024;
/** A worker cuts an error at 2 KB or later, so the mark in a much shorter text is part of the user's data. */
const MIN_BYTES_OF_CUT_TEXT = 1_024;

export function maskText(text: string, rule: Redact | undefined): string {
  if (rule === undefined) return text;
  const redacted = redactText(text, rule);
  if (Buffer.byteLength(text) < MIN_BYTES_OF_CUT_TEXT) return redacted;
  const parts = redacted.split(CUT_MARK);
  const last = parts.pop() ?? '';
  return parts.map(withoutEnd).join('') + last;
}

function withoutEnd(part: string): string {
  return `${part.slice(0, -HIDDEN_BEFORE_CUT).toWellFormed()}${REDACTED_TEXT}…`;
}
