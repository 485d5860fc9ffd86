// Prepares keys and error messages for display.
import type { MessageKey } from '../../core/message/message.js';
import { truncateText } from '../../core/outcome/failure-report.js';
import { redactText } from '../../core/outcome/redaction.js';
import type { HandlerPlan } from '../plan/handler-plan.js';

const decoder = new TextDecoder();

/** Applies the `redact` option of each handler, then truncates. */
export function redactedText(text: string, plans: readonly HandlerPlan[]): string {
  return truncateText([...new Set(plans.map(({ redact }) => redact))].reduce(redactText, text));
}

/** A binary key is shown in hexadecimal, unless that would reveal text that `redact` removes. */
export function displayKey(key: MessageKey, plan: HandlerPlan): string {
  if (typeof key === 'string') return redactedText(key, [plan]);
  const text = decoder.decode(key);
  const shown = redactedText(text, [plan]);
  return isReadable(text) || shown !== text ? shown : truncateText(hexadecimal(key));
}

/** Whether `text` is the key as an operator types it. */
export function isKeyText(key: MessageKey, text: string): boolean {
  if (typeof key === 'string') return key === text;
  const decoded = decoder.decode(key);
  return text === (isReadable(decoded) ? decoded : hexadecimal(key));
}

function isReadable(decoded: string): boolean {
  return !/[\p{Cc}\ufffd]/u.test(decoded);
}

function hexadecimal(bytes: Uint8Array): string {
  return `0x${Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join('')}`;
}
