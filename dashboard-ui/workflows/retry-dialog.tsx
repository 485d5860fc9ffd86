// Retries or resumes a workflow. The dialog shows the harm first, and offers the first steps that avoid it.
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { WorkflowView } from '../../src/dashboard/routes/workflow-views.js';
import { Dialog, toast } from '../frame/actions.js';
import { post } from '../frame/api.js';
import { Field } from '../frame/layout.js';
import { useSession } from '../frame/session.js';
import { ParentWarning } from './labels.js';
import { PreviewNotice, useRerunPreview } from './repair-controls.js';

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
    : 'Failed and compensated steps run again, with new idempotency keys. The new run replaces this timeline.';
}

export function RetryAction({ workflow }: Props): VNode | null {
  const label = labelOf(workflow);
  if (useSession().readOnly || label === undefined) return null;
  // The key closes an open dialog whose meaning has changed.
  return <RetryButton key={`${label} ${workflow.status}`} workflow={workflow} label={label} />;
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
  const { name, id, status, createdMs, parent } = workflow;
  const [from, setFrom] = useState('');
  const plain = useRerunPreview({ name, id });
  const chosen = useRerunPreview(from === '' ? undefined : { name, id, from });
  const preview = from === '' ? plain : chosen;
  const starts = plain.data?.saferStarts ?? [];
  const retry = async (): Promise<void> => {
    await post(label === 'Resume' ? 'workflows/resume' : 'workflows/retry', { name, id, status, createdMs, from });
    toast(`${label} requested`);
  };
  return (
    <Dialog
      title={`${label} ${id}?`}
      confirmLabel={from === '' && plain.data?.warning !== undefined ? `${label} anyway` : label}
      disabled={preview.data === undefined && preview.error === undefined}
      onConfirm={retry}
      onClose={onClose}
    >
      <PreviewNotice preview={preview} />
      {starts.length > 0 && (
        <Field label="Retry from" hint="Choose the step that was undone. Every later step runs again too.">
          <select value={from} onChange={(event) => setFrom(event.currentTarget.value)}>
            <option value="">where the workflow stopped</option>
            {starts.map(({ at, step }) => (
              <option key={at} value={at}>
                {step}
              </option>
            ))}
          </select>
        </Field>
      )}
      <p>
        {describeEffect(workflow, label)}
        {status === 'terminated' &&
          from === '' &&
          ' A step that the termination interrupted keeps its key. The provider may have forgotten that key.'}
      </p>
      {status !== 'stuck' && <ParentWarning parent={parent} />}
    </Dialog>
  );
}
