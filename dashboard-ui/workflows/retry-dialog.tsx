// Retries or resumes a workflow. The dialog shows a refusal first, and offers its two answers.
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { WorkflowView } from '../../src/dashboard/routes/workflow-views.js';
import { Dialog, toast } from '../frame/actions.js';
import { post } from '../frame/api.js';
import { useSession } from '../frame/session.js';
import { ParentWarning } from './labels.js';
import { ChoiceFields, NO_CHOICE, PreviewNotice, useRerunPreview } from './repair-controls.js';

interface Props {
  readonly workflow: WorkflowView;
}

interface DialogProps extends Props {
  readonly label: 'Resume' | 'Retry';
}

function labelOf({ status, stuck }: WorkflowView): DialogProps['label'] | undefined {
  if (status !== 'stuck') return 'Retry';
  if (stuck?.canGoForward === true) return 'Retry';
  return stuck?.canResume === false ? undefined : 'Resume';
}

function describeEffect({ status }: WorkflowView, label: DialogProps['label']): string {
  if (label === 'Resume') return 'The failed step or compensation runs again, and the workflow continues.';
  return status === 'stuck'
    ? 'Nothing is undone. The failed step runs again with the same idempotency key. The new run replaces this timeline.'
    : 'Failed and compensated steps run again. A step that may have had its effect keeps its idempotency key, which the provider may have forgotten. The new run replaces this timeline.';
}

export function RetryAction({ workflow }: Props): VNode | null {
  const label = labelOf(workflow);
  if (useSession().readOnly || label === undefined) return null;
  // The key closes an open dialog whose meaning has changed.
  return <RetryButton key={`${label} ${workflow.status} ${workflow.run}`} workflow={workflow} label={label} />;
}

function RetryButton({ workflow, label }: DialogProps): VNode {
  const [isOpen, setOpen] = useState(false);
  return (
    <>
      <button type="button" class="primary" onClick={() => setOpen(true)}>
        {label}
      </button>
      {isOpen && <RetryDialog workflow={workflow} label={label} onClose={() => setOpen(false)} />}
    </>
  );
}

function RetryDialog({ workflow, label, onClose }: DialogProps & { readonly onClose: () => void }): VNode {
  const { name, id, status, createdMs, run, parent } = workflow;
  const [choice, setChoice] = useState(NO_CHOICE);
  const isRetry = label === 'Retry';
  const preview = useRerunPreview(isRetry ? { name, id, ...choice } : undefined);
  const confirm = async (): Promise<void> => {
    const target = { name, id, status, createdMs, run };
    await (isRetry ? post('workflows/retry', { ...target, ...choice }) : post('workflows/resume', target));
    toast(`${label} requested`);
  };
  return (
    <Dialog
      title={`${label} ${id}?`}
      confirmLabel={choice.from === '' && preview.data?.warning !== undefined ? `${label} anyway` : label}
      disabled={isRetry && preview.data === undefined && preview.error === undefined}
      onConfirm={confirm}
      onClose={onClose}
    >
      <PreviewNotice preview={preview} />
      <p>{describeEffect(workflow, label)}</p>
      {isRetry && <ChoiceFields choice={choice} onChange={setChoice} hasFrom={status !== 'stuck'} />}
      {status !== 'stuck' && <ParentWarning parent={parent} />}
    </Dialog>
  );
}
