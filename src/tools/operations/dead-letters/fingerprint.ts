// Derives the fingerprint of a group from a stored letter, so that letters of every release are grouped alike.
import { hasRedactedText, isFrameFingerprint, isMessageFingerprint } from '../../../core/base/released-texts.js';
import type { MessageProperties } from '../../../core/message/properties.js';
import {
  ERROR_NAME_PROPERTY,
  FINGERPRINT_PROPERTY,
  REASON_PROPERTY,
} from '../../../core/outcome/failure-properties.js';

/** Pulsework stores at most this much of a reason. Other producers may store megabytes. */
const MAX_REASON_LENGTH = 2_048;
const WORD_PATTERN = /[^\s"'`<>()[\]{},;=]+/g;
const ID_CANDIDATE_PATTERN = /(?<![a-z\d#])[a-z\d#]{6,}/gi;

/**
 * The stored fingerprint of an error names only its class and function, so the normalised reason is added. The result
 * never equals the stored fingerprint of another group, because both work as filters.
 */
export function computeGroupFingerprint(properties: MessageProperties): string {
  const stored = properties[FINGERPRINT_PROPERTY]?.slice(0, MAX_REASON_LENGTH);
  const reason = properties[REASON_PROPERTY];
  const errorName = properties[ERROR_NAME_PROPERTY];
  if (reason === undefined) return stored ?? 'unknown';
  if (errorName !== undefined && stored !== undefined && isMessageFingerprint(stored, errorName)) {
    return `${errorName} - ${normalizeReason(reason)}`;
  }
  if (stored === undefined || errorName !== undefined || containsFunctionName(stored, reason)) {
    return `${stored ?? 'unknown'} - ${normalizeReason(reason)}`;
  }
  // Earlier releases derived the fingerprint from the reason before redacting it.
  return normalizeReason(hasRedactedText(reason) ? reason : stored);
}

function containsFunctionName(stored: string, reason: string): boolean {
  return isFrameFingerprint(stored) && !isFrameFingerprint(reason);
}

/** Replaces email addresses, ids and numbers with `#`. Words stay, so that unrelated errors stay apart. */
export function normalizeReason(reason: string): string {
  const text = reason.slice(0, MAX_REASON_LENGTH);
  return (text.includes('@') ? text.replace(WORD_PATTERN, (word) => (isEmailAddress(word) ? '#' : word)) : text)
    .replace(/[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}/gi, '#')
    .replace(ID_CANDIDATE_PATTERN, (run: string, at: number, whole: string) =>
      looksLikeId(run, whole[at - 1]) ? '#' : run,
    )
    .replace(/[\d#]+(?:[.,:-][\d#]+)*/g, '#');
}

function isEmailAddress(word: string): boolean {
  const at = word.indexOf('@');
  return at > 0 && !word.includes('/') && word.includes('.', at);
}

/** Accepts `7f3c9a2b` and the end of `cus_NffrFeUfNVHib`, but not `Base64Error`. */
function looksLikeId(run: string, before: string | undefined): boolean {
  if (/[\d#][a-z]+[\d#]/i.test(run) || /^(?=.*[\d#])[\da-f#]{8,}$/i.test(run)) return true;
  return before === '_' && run.length >= 12 && /[A-Z]/.test(run) && /[a-z]/.test(run);
}
