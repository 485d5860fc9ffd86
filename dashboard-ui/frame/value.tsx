// Shows a payload, result or stack trace as text.
import type { ComponentChildren, VNode } from 'preact';
import { useMemo } from 'preact/hooks';
import type { ValuePreview } from '../../src/tools/dashboard/value-preview.js';
import { toast } from './actions.js';
import { download, messageOf } from './api.js';
import { formatBytes } from './format.js';

const EXTENSIONS = { json: 'json', text: 'txt', base64: 'bin' };
const JSON_TOKEN = /("(?:[^"\\]|\\.)*(?:":?)?|[-\w.+]+)/;

export function Value({ label, value }: { readonly label: string; readonly value: ValuePreview }): VNode {
  const { text, format, bytes, truncated, redacted } = value;
  const content = useMemo(() => (format === 'json' ? highlight(text) : text), [text, format]);
  const notes = [
    truncated && formatBytes(bytes),
    format === 'base64' && 'base64',
    redacted && 'redacted',
    truncated && 'truncated',
  ];
  const failed = (error: unknown): void => toast(messageOf(error), 'bad');
  const copy = (): void => void navigator.clipboard.writeText(text).then(() => toast('Copied'), failed);
  const fileName = `${label.toLowerCase().replace(/\W+/g, '-')}.${EXTENSIONS[format]}`;
  return (
    <div class="value" role="group" aria-label={label}>
      <div class="value-header">
        <strong>{label}</strong>
        <span class="muted">{notes.filter(Boolean).join(' · ')}</span>
        {!truncated && isSecureContext && (
          <button type="button" class="link" onClick={copy}>
            Copy
          </button>
        )}
        {value.download !== '' && (truncated || format === 'base64') && (
          <button type="button" class="link" onClick={() => void download(value.download, fileName).catch(failed)}>
            Download
          </button>
        )}
      </div>
      <pre tabIndex={0}>
        {content}
        {truncated && '…'}
      </pre>
    </div>
  );
}

function highlight(json: string): ComponentChildren {
  return json.split(JSON_TOKEN).map((part, at) => {
    if (at % 2 === 0 || part.endsWith('":')) return part;
    return <span class={part.startsWith('"') ? 'json-string' : 'json-literal'}>{part}</span>;
  });
}
