// Warns that a cancellation is a repeat, or may leave the effect of a failing step behind.
import type { VNode } from 'preact';
import type { WorkflowSelection } from '../../src/tools/operations/workflows/bulk-selection.js';
import { plural } from '../frame/format.js';
import { Notice } from '../frame/layout.js';
import { Preview } from '../frame/preview.js';
import { usePoll } from '../frame/use-poll.js';

export function SecondCancellation({
  alreadyCancelled = [],
}: Pick<WorkflowSelection, 'alreadyCancelled'>): VNode | null {
  if (alreadyCancelled.length === 0) return null;
  return (
    <Notice tone="warn" title="Another cancellation does not disturb the cleanup, unless you force it">
      {`Already cancelled or timed out: ${alreadyCancelled.map(({ id }) => id).join(', ')}.`}
    </Notice>
  );
}

export function StepsAtRisk({ workflows }: Pick<WorkflowSelection, 'workflows'>): VNode | null {
  // A selected parent also lists the steps of its selected children.
  const stepByKey = new Map(
    workflows.flatMap(({ stepsAtRisk = [] }) => stepsAtRisk.map((each) => [each.idempotencyKey, each.step] as const)),
  );
  if (stepByKey.size === 0) return null;
  return (
    <Notice tone="warn" title={`${plural(stepByKey.size, 'failing step')} may have moved money or had another effect`}>
      A cancellation may not undo that. Ask the provider about each idempotency key.
      <ul class="steps-at-risk" tabIndex={0}>
        {[...stepByKey].map(([key, step]) => (
          <li key={key}>
            {step}: <code>{key}</code>
          </li>
        ))}
      </ul>
    </Notice>
  );
}

/** For the dialog that cancels one workflow. */
export function CancelWarning({ name, id }: { readonly name: string; readonly id: string }): VNode {
  const poll = usePoll<WorkflowSelection>('workflows/selection', { action: 'cancel', name, id }, 60_000);
  return (
    <Preview poll={poll} isOptional>
      {({ alreadyCancelled, workflows }) => (
        <>
          <SecondCancellation alreadyCancelled={alreadyCancelled} />
          <StepsAtRisk workflows={workflows} />
        </>
      )}
    </Preview>
  );
}
