// Retries a workflow, from its failure or from a step of its timeline. The dialog shows a refusal first, and offers its
// two answers.
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { SpanRow, WorkflowView } from '../../src/tools/dashboard/routes/workflow-views.js';
import { KEEP_ORDER_LABEL } from '../../src/workflow/storage/runs/stuck-answers.js';
import { Dialog, toast } from '../frame/actions.js';
import type { Post } from '../frame/api.js';
import { useSession } from '../frame/session.js';
import { ParentWarning } from './labels.js';
import { ChoiceFields, ForceField, NO_CHOICE, RerunNotice, useRerunPreview } from './rerun-controls.js';
import { PauseDelay } from './run-state.js';

interface Props {
  readonly workflow: WorkflowView;
  /** The first row to run again. Without it, the dialog asks. */
  readonly row?: SpanRow | undefined;
}

export function RetryAction({ workflow, row }: Props): VNode | null {
  const { state, status, stuck, isPaused } = workflow;
  const canRetry = status === 'stuck' ? stuck?.forwardRetry !== undefined && !isPaused : workflow.canRetry;
  if (useSession().readOnly || !canRetry) return null;
  return <RetryButton key={state} workflow={workflow} row={row} />;
}

function RetryButton({ workflow, row }: Props): VNode {
  const [isOpen, setOpen] = useState(false);
  const label = workflow.status === 'stuck' ? KEEP_ORDER_LABEL : 'Retry';
  return (
    <>
      <button type="button" class={row ? undefined : 'primary'} onClick={() => setOpen(true)}>
        {row ? 'Run again from here' : label}
      </button>
      {isOpen && <RetryDialog workflow={workflow} row={row} onClose={() => setOpen(false)} />}
    </>
  );
}

function RetryDialog({ workflow, row, onClose }: Props & { readonly onClose: () => void }): VNode {
  const { name, id, state, status, parent, stuck } = workflow;
  const [choice, setChoice] = useState(NO_CHOICE);
  const [force, setForce] = useState(stuck?.forwardRetry === 'forced');
  const request = { name, id, ...choice, from: row?.at ?? choice.from, force };
  const preview = useRerunPreview({ action: 'retry', ...request });
  const confirm = async (_: FormData, post: Post): Promise<void> => {
    await post('workflows/retry', { ...request, state });
    toast('Retry requested');
  };
  return (
    <Dialog
      title={row ? `Retry from ${row.name}?` : `Retry ${id}?`}
      confirmLabel={request.from === '' && preview.data?.warning !== undefined ? 'Retry anyway' : 'Retry'}
      onConfirm={confirm}
      onClose={onClose}
    >
      <RerunNotice preview={preview} />
      <PauseDelay workflow={workflow} />
      <p>{describeEffect({ workflow, row })} The new run replaces this timeline.</p>
      {row === undefined && (
        <ChoiceFields
          choice={choice}
          onChange={setChoice}
          refusals={[preview.error?.message]}
          from={status === 'stuck' ? 'none' : 'optional'}
        />
      )}
      {request.from !== '' && (
        <p>
          The earlier work of a step that runs again is never undone. A later compensation refunds only the new payment.
        </p>
      )}
      {request.from !== '' && <ForceField force={force} onChange={setForce} />}
      {status !== 'stuck' && <ParentWarning parent={parent} />}
    </Dialog>
  );
}

function describeEffect({ workflow: { status }, row }: Props): string {
  if (row !== undefined) {
    return `This ${row.kind}, everything after it and all compensated steps run again, with new idempotency keys.`;
  }
  return status === 'stuck'
    ? 'Nothing is undone. A step that has no result runs again with the same idempotency key.'
    : 'Failed and compensated steps run again. A step that may have had its effect keeps its idempotency key, which the provider may have forgotten.';
}
