// Turns payloads, results and errors into redacted text of bounded length.
import type { Redact } from '../../core/outcome/redaction.js';
import { maskText } from '../operations/mask-text.js';
import { renderStart, type RenderedStart } from '../operations/render-value.js';

export { renderValue } from '../operations/render-value.js';

export interface ValuePreview extends RenderedStart {
  /** The API path of the whole value. */
  readonly download: string;
}

/** For short strings such as keys. Redacts first, because a pattern may not match half of a secret. */
export function previewText(text: string, redact?: Redact, maxLength = 1_024): string {
  const redacted = maskText(text, redact);
  return redacted.length > maxLength ? `${withoutHalfCharacter(redacted.slice(0, maxLength))}…` : redacted;
}

export async function previewValue(
  value: unknown,
  redact: Redact | undefined,
  download: string,
  maxLength = 16_384,
): Promise<ValuePreview> {
  const start = await renderStart(value, redact, maxLength);
  return { ...start, text: start.truncated ? withoutHalfCharacter(start.text) : start.text, download };
}

function withoutHalfCharacter(text: string): string {
  return text.replace(/[\ud800-\udbff]$/, '');
}
