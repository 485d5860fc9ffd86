// Remembers the previews of large values. Redacting a megabyte at every poll would slow the worker.
import { hash } from 'node:crypto';
import { serialize } from 'node:v8';
import type { LRUCache } from 'lru-cache';
import { countedCache } from '../../../core/base/bounded.js';
import type { Redact } from '../../../core/outcome/redaction.js';
import { previewValue, type ValuePreview } from '../value-preview.js';

const MAX_CACHED_PREVIEWS = 32;

export class ValuePreviewCache {
  readonly #cache: LRUCache<string, { readonly redact: Redact | undefined; readonly preview: ValuePreview }> =
    countedCache(MAX_CACHED_PREVIEWS);

  async previewOf(
    download: string,
    value: unknown,
    redact: Redact | undefined,
    maxLength: number | undefined,
  ): Promise<ValuePreview> {
    const key = hashValue([download, maxLength, value]);
    const known = key === undefined ? undefined : this.#cache.get(key);
    if (known !== undefined && known.redact === redact) return known.preview;
    const preview = await previewValue(value, redact, download, maxLength);
    if (key !== undefined && preview.truncated) this.#cache.set(key, { redact, preview });
    return preview;
  }
}

/** Undefined for a value that V8 cannot serialize, such as one that contains a function. */
function hashValue(value: unknown): string | undefined {
  try {
    return hash('sha256', serialize(value), 'base64');
  } catch {
    return undefined;
  }
}
