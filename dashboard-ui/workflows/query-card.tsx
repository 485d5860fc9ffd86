// Sends a query to a workflow, and shows the answer.
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { WorkflowView } from '../../src/tools/dashboard/routes/workflow-views.js';
import type { ValuePreview } from '../../src/tools/dashboard/value-preview.js';
import { Action } from '../frame/actions.js';
import type { Post } from '../frame/api.js';
import { formatTime } from '../frame/format.js';
import { Card, Field } from '../frame/layout.js';
import { useSession } from '../frame/session.js';
import { Value } from '../frame/value.js';

export function QueryCard({ workflow: { name, id, queries } }: { readonly workflow: WorkflowView }): VNode | null {
  const [latest, setLatest] = useState<{ query: string; answer: ValuePreview; atMs: number }>();
  if (useSession().readOnly) return null;
  const ask = async (form: FormData, post: Post): Promise<void> => {
    const fields = Object.fromEntries(form) as Record<'query', string>;
    const { answer } = await post<{ answer: ValuePreview }>('workflows/query', { ...fields, name, id });
    setLatest({ query: fields.query, answer, atMs: Date.now() });
  };
  const action = (
    <Action label="Query" confirm={{ title: `Query ${id}`, label: 'Send query' }} run={ask}>
      <Field label="Query name" hint={queries.length > 0 && `Known queries: ${queries.join(', ')}`}>
        <input name="query" list="workflow-queries" defaultValue={latest?.query} required autocomplete="off" />
      </Field>
      <datalist id="workflow-queries">
        {queries.map((query) => (
          <option key={query} value={query} />
        ))}
      </datalist>
      <Field label="Input" hint="JSON. Leave it empty to send no input.">
        <textarea name="input" rows={3} spellcheck={false} />
      </Field>
    </Action>
  );
  return (
    <Card title="Queries" note={latest && formatTime(latest.atMs)} actions={action}>
      {latest === undefined ? (
        <p class="muted">A query reads the workflow's state without changing it.</p>
      ) : (
        <Value label={`Answer to ${latest.query}`} value={latest.answer} />
      )}
    </Card>
  );
}
