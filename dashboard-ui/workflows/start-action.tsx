// The button and form that start a workflow.
import type { VNode } from 'preact';
import { Action } from '../frame/actions.js';
import type { Post } from '../frame/api.js';
import { Field } from '../frame/layout.js';
import { href, navigate } from '../frame/router.js';

interface Props {
  readonly names: readonly string[];
  /** The type that the form offers first. */
  readonly chosen: string | undefined;
}

export function StartAction({ names, chosen }: Props): VNode {
  const start = async (form: FormData, post: Post): Promise<void> => {
    const fields = Object.fromEntries(form) as Record<'name' | 'id', string>;
    // The search trims an id too.
    const id = fields.id.trim();
    await post('workflows/start', { ...fields, id });
    navigate(href(['workflows', fields.name, id]));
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
          {names
            .toSorted((a, b) => Number(b === chosen) - Number(a === chosen))
            .map((name) => (
              <option key={name}>{name}</option>
            ))}
        </select>
      </Field>
      <Field label="New id">
        <input name="id" required pattern=".*\S.*" autocomplete="off" />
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
