// The button and form that start a workflow.
import type { VNode } from 'preact';
import { Action } from '../frame/actions.js';
import { post } from '../frame/api.js';
import { Field } from '../frame/layout.js';
import { href, navigate } from '../frame/router.js';

export function StartAction({ names }: { readonly names: readonly string[] }): VNode {
  const start = async (form: FormData): Promise<void> => {
    const fields = Object.fromEntries(form) as Record<'name' | 'id', string>;
    await post('workflows/start', fields);
    navigate(href(['workflows', fields.name, fields.id]));
  };
  return (
    <Action
      label="Start a workflow"
      confirm={{ title: 'Start a workflow', label: 'Start' }}
      run={start}
      done="Workflow started"
    >
      <Field label="Type">
        <select name="name">
          {names.map((name) => (
            <option key={name}>{name}</option>
          ))}
        </select>
      </Field>
      <Field label="New id">
        <input name="id" required autocomplete="off" />
      </Field>
      <Field label="Input" hint="JSON. Leave it empty to send no input.">
        <textarea name="input" rows={5} spellcheck={false} />
      </Field>
      <Field label="Search attributes" hint={'Optional JSON, such as {"region":"eu"}.'}>
        <input name="attributes" autocomplete="off" spellcheck={false} />
      </Field>
    </Action>
  );
}
