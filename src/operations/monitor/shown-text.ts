// Prepares keys and error messages for display.
import { Buffer, isUtf8 } from 'node:buffer';
import type { MessageKey } from '../../core/message/message.js';
import { cutText } from '../../core/outcome/failure-report.js';
import { redactText } from '../../core/outcome/redaction.js';
import type { HandlerPlan } from '../../runtime/plan/handler-plan.js';

/** Applies the `redact` option of each handler, then truncates. */
export function redactedText(text: string, plans: readonly HandlerPlan[]): string {
  return cutText([...new Set(plans.map(({ redact }) => redact))].reduce(redactText, text));
}

/** A binary key is shown in hexadecimal, unless that would reveal text that `redact` removes. */
export function displayKey(key: MessageKey, plan: HandlerPlan): string {
  if (typeof key === 'string') return redactedText(key, [plan]);
  const text = Buffer.from(key).toString();
  const shown = redactedText(text, [plan]);
  const isReadable = isUtf8(key) && !/\p{Cc}/u.test(text);
  return isReadable || shown !== text ? shown : `0x${Buffer.from(key).toString('hex')}`;
}
