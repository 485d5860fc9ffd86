// Ends or moves a sleep or a delayed start.
import type { VNode } from 'preact';
import type { SleepView, WorkflowView } from '../../src/tools/dashboard/routes/workflow-views.js';
import { Action } from '../frame/actions.js';
import type { Post } from '../frame/api.js';
import { formatTime } from '../frame/format.js';
import { Field } from '../frame/layout.js';
import { PauseDelay } from './run-state.js';

export function WakeAction({ workflow }: { readonly workflow: WorkflowView }): VNode | null {
  const { name, id, state, sleeps } = workflow;
  if (sleeps.length === 0) return null;
  const wake = (form: FormData, post: Post): Promise<unknown> => {
    const { choice = '', until = '' } = Object.fromEntries(form) as Record<string, string>;
    const { name: sleep, dueMs } = JSON.parse(choice) as SleepView;
    const untilMs = until === '' ? undefined : Date.parse(until);
    return post('workflows/wake', { name, id, state, sleep, start: sleep === undefined, dueMs, untilMs });
  };
  return (
    <Action label="Wake" confirm={{ title: `Wake ${id}?`, label: 'Wake workflow' }} run={wake} done="Wake stored">
      <PauseDelay workflow={workflow} />
      <Field label="Sleep">
        <select name="choice">
          {sleeps.map((sleep) => (
            <option value={JSON.stringify(sleep)}>
              {`${sleep.name ?? 'The delayed start'}, until ${formatTime(sleep.dueMs)}`}
            </option>
          ))}
        </select>
      </Field>
      <Field label="New time" hint="Leave it empty to continue the workflow now.">
        <input type="datetime-local" name="until" step="any" />
      </Field>
    </Action>
  );
}
