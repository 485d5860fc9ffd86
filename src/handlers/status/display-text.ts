// Prepares keys and error messages for display.
import type { MessageKey } from '../../core/message/message.js';
import { truncateErrorText } from '../../core/outcome/failure-report.js';
import { redactText } from '../../core/outcome/redaction.js';
import { combineRedactRules } from '../../reporting/redact-rules.js';
import type { HandlerPlan } from '../plan/handler-plan.js';

const decoder = new TextDecoder();

/** Applies the `redact` option of each handler, then truncates. */
export function redactAndTruncate(text: string, plans: readonly HandlerPlan[]): string {
  return truncateErrorText(redactText(text, combineRedactRules(plans.map(({ redact }) => redact))));
}

/** A binary key is shown in hexadecimal, unless that would reveal text that `redact` removes. */
export function formatKeyForDisplay(key: MessageKey, plan: HandlerPlan): string {
  if (typeof key === 'string') return redactAndTruncate(key, [plan]);
  const text = decoder.decode(key);
  const shown = redactAndTruncate(text, [plan]);
  return isPrintableText(text) || shown !== text ? shown : truncateErrorText(toHexString(key));
}

/** Whether `text` is the key as an operator types it. */
export function keyMatchesText(key: MessageKey, text: string): boolean {
  if (typeof key === 'string') return key === text;
  const decoded = decoder.decode(key);
  return text === (isPrintableText(decoded) ? decoded : toHexString(key));
}

function isPrintableText(decoded: string): boolean {
  return !/[\p{Cc}\ufffd]/u.test(decoded);
}

function toHexString(bytes: Uint8Array): string {
  return `0x${Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join('')}`;
}
