// Starts a copy of an ended workflow, from its failure or from a step of its timeline.
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { SpanRow, WorkflowView } from '../../src/tools/dashboard/routes/workflow-views.js';
import { Action } from '../frame/actions.js';
import type { Post } from '../frame/api.js';
import { Field } from '../frame/layout.js';
import { href, navigate } from '../frame/router.js';
import { trimForm } from '../frame/trimmed-form.js';
import { ChoiceFields, ForceField, NO_CHOICE, RerunNotice, useRerunPreview } from './rerun-controls.js';
import { PauseDelay } from './run-state.js';

interface Props {
  readonly workflow: WorkflowView;
  /** The first row to run again. Without it, the dialog asks. */
  readonly row?: SpanRow | undefined;
}

export function ForkAction({ workflow, row }: Props): VNode {
  const { name, id, state } = workflow;
  const fork = async (form: FormData, post: Post): Promise<void> => {
    const fields = Object.fromEntries(trimForm(form)) as Record<'forkId', string>;
    await post('workflows/fork', { from: row?.at, ...fields, name, id, state });
    navigate(href(['workflows', name, fields.forkId]));
  };
  return (
    <Action
      key={state}
      label={row ? 'Run again from here' : 'Fork'}
      confirm={{ title: row ? `Run a copy from ${row.name}?` : `Fork ${id}`, label: 'Fork' }}
      run={fork}
      done="Fork started"
    >
      <ForkForm workflow={workflow} row={row} />
    </Action>
  );
}

function ForkForm({ workflow, row }: Props): VNode {
  const { name, id } = workflow;
  // A copy of a completed workflow would otherwise run nothing.
  const needsStep = workflow.status === 'completed';
  const [choice, setChoice] = useState(NO_CHOICE);
  const [withSignals, setWithSignals] = useState(false);
  const [force, setForce] = useState(false);
  const from = row?.at ?? choice.from;
  const preview = useRerunPreview({ action: 'fork', name, id, ...choice, from, force, withSignals });
  return (
    <>
      <PauseDelay workflow={workflow} />
      <p>
        {describeRepeatedWork(row, needsStep || choice.from !== '')} It keeps the other results, and undoes nothing.
        This workflow does not change.
      </p>
      <Field label="New id">
        <input name="forkId" required autocomplete="off" />
      </Field>
      {row === undefined && (
        <ChoiceFields
          choice={choice}
          onChange={setChoice}
          refusals={[preview.error?.message]}
          from={needsStep ? 'required' : 'optional'}
        />
      )}
      {from !== '' && (
        <label>
          <input
            type="checkbox"
            name="withSignals"
            checked={withSignals}
            onChange={(event) => setWithSignals(event.currentTarget.checked)}
          />{' '}
          Deliver the signals that this workflow received after that step
        </label>
      )}
      {from !== '' && <ForceField force={force} onChange={setForce} />}
      <RerunNotice preview={preview} />
    </>
  );
}

function describeRepeatedWork(row: Props['row'], hasStep: boolean): string {
  if (row === undefined && !hasStep) return 'A copy runs the failed and compensated steps again.';
  const start = row ? `this ${row.kind}` : 'the chosen step';
  return `A copy runs ${start}, everything after it and all compensated steps again, with new idempotency keys.`;
}
