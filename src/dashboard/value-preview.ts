// Turns payloads, results and errors into redacted text of bounded length.
import { redactText, type Redact } from '../core/outcome/redaction.js';
import type { RenderedValue } from '../operations/render-value.js';

export { renderValue } from '../operations/render-value.js';

export interface ValuePreview extends RenderedValue {
  /** The size of the download. */
  readonly bytes: number;
  readonly truncated: boolean;
  /** The API path of the whole value. */
  readonly download: string;
}

/** For short strings such as keys. Redacts first, because a pattern may not match half of a secret. */
export function previewText(text: string, redact?: Redact, maxLength = 1_024): string {
  const redacted = redactText(text, redact);
  return redacted.length > maxLength ? `${truncate(redacted, maxLength)}…` : redacted;
}

export function previewValue(value: RenderedValue, download: string, maxLength = 16_384): ValuePreview {
  const { text, format } = value;
  const bytes = Buffer.byteLength(text, format === 'base64' ? 'base64' : 'utf8');
  return { ...value, text: truncate(text, maxLength), bytes, truncated: text.length > maxLength, download };
}

function truncate(text: string, maxLength: number): string {
  return text.length > maxLength ? text.slice(0, maxLength).replace(/[\ud800-\udbff]$/, '') : text;
}
