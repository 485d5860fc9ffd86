// The form fields for a time range, in the browser's time zone.
import type { VNode } from 'preact';
import { toLocalIso } from './format.js';
import { Field } from './layout.js';

export function TimeRangeFields({ isRequired = false }: { readonly isRequired?: boolean }): VNode {
  return (
    <>
      <Field label="Since">
        <input type="datetime-local" name="since" step="any" required={isRequired} />
      </Field>
      <Field label="Until">
        <input type="datetime-local" name="until" step="any" />
      </Field>
    </>
  );
}

/** The form's values, with the range as `sinceMs` and `untilMs`. */
export function readFormWithRange(form: FormData): Record<string, string | number | undefined> {
  const { since = '', until = '', ...others } = Object.fromEntries(form) as Record<string, string>;
  return { ...others, sinceMs: Date.parse(since) || undefined, untilMs: Date.parse(until) || undefined };
}

/** The reverse of `readFormWithRange`. */
export function withRangeAsFields({
  sinceMs,
  untilMs,
  ...others
}: Readonly<Record<string, string>>): Record<string, string> {
  return { ...others, since: toLocalIso(Number(sinceMs)) ?? '', until: toLocalIso(Number(untilMs)) ?? '' };
}
