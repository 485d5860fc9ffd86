// Starts a copy of an ended workflow, from its failure or from a step of its timeline.
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { SpanRow, WorkflowView } from '../../src/dashboard/routes/workflow-views.js';
import { Action } from '../frame/actions.js';
import { post } from '../frame/api.js';
import { Field } from '../frame/layout.js';
import { href, navigate } from '../frame/router.js';
import { ChoiceFields, ForceField, NO_CHOICE, RerunNotice, useRerunPreview } from './rerun-controls.js';
import { PauseDelay } from './run-state.js';

interface Props {
  readonly workflow: WorkflowView;
  /** The first row to run again. Without it, the dialog asks. */
  readonly row?: SpanRow | undefined;
}

export function ForkAction({ workflow, row }: Props): VNode {
  const { name, id, status, createdMs, run } = workflow;
  const fork = async (form: FormData): Promise<void> => {
    const fields = Object.fromEntries(form) as Record<'forkId', string>;
    const forkId = fields.forkId.trim();
    await post('workflows/fork', { from: row?.at, ...fields, forkId, name, id, status, createdMs, run });
    navigate(href(['workflows', name, forkId]));
  };
  return (
    <Action
      key={run}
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
  const [choice, setChoice] = useState(NO_CHOICE);
  const [withSignals, setWithSignals] = useState(false);
  const [force, setForce] = useState(false);
  const from = row?.at ?? choice.from;
  const preview = useRerunPreview({ action: 'fork', name, id, ...choice, from, force, withSignals });
  return (
    <>
      <PauseDelay workflow={workflow} />
      <p>
        {describeRepeatedWork(row, choice.from)} It keeps the other results, and undoes nothing. This workflow does not
        change.
      </p>
      <Field label="New id">
        <input name="forkId" required autocomplete="off" />
      </Field>
      {row === undefined && <ChoiceFields choice={choice} onChange={setChoice} />}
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

function describeRepeatedWork(row: Props['row'], from: string): string {
  if (row === undefined && from === '') return 'A copy runs the failed and compensated steps again.';
  const start = row ? `this ${row.kind}` : 'the chosen step';
  return `A copy runs ${start}, everything after it and all compensated steps again, with new idempotency keys.`;
}
