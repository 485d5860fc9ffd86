// Prints a note that applies to many workflows only once, so that it hides no other note.
import { groupBy } from '../../../core/base/group-by.js';
import type { BulkResult } from '../../operations/workflows/bulk-actions.js';
import { CAUSE_BY_UNASKED_WORK, type UnaskedWork } from '../../operations/workflows/unasked-work.js';
import type { WorkflowKey } from '../../../ports/workflow/workflow-store.js';
import { describeKey } from '../../../workflow/define/workflow-errors.js';

export const CANCELLED_NOTE =
  'it was cancelled, or failed because somebody stopped a part of it. Only --id selects it.';

export function describeUnaskedWork(work: UnaskedWork): string {
  return `${CAUSE_BY_UNASKED_WORK[work]}. Only --id selects it.`;
}

/** The table above these lines has every id. */
export function mergeWarnings<Workflow extends WorkflowKey>(
  workflows: readonly Workflow[],
  warningsOf: (workflow: Workflow) => readonly (string | undefined)[],
): string[] {
  const warnings = workflows.flatMap((workflow) =>
    warningsOf(workflow).flatMap((text) => (text === undefined ? [] : { id: workflow.id, text })),
  );
  return [...groupBy(warnings, ({ text }) => text)].map(([text, group]) => {
    const others = group.length > 1 ? ` and ${group.length - 1} more` : '';
    return `${group[0].id}${others}: ${text}`;
  });
}

/** Names every workflow, because no table does. */
export function mergeLeftOut<Workflow extends WorkflowKey>(
  workflows: readonly Workflow[],
  noteOf: (workflow: Workflow) => string,
): string[] {
  return [...groupBy(workflows, noteOf)].map(([note, group]) => `Left out ${listIds(group)}: ${note}`);
}

/** Merges the reasons that differ only in the workflow with which they begin. */
export function mergeReasons(reports: BulkResult['skipped']): string[] {
  const groups = groupBy(reports, ({ name, id, reason }) => {
    const subject = `workflow ${describeKey({ name, id })} `;
    return reason.startsWith(subject)
      ? `each workflow ${JSON.stringify(name)} ${reason.slice(subject.length)}`
      : reason;
  });
  return [...groups].map(([text, group]) => (group.length === 1 ? group[0].reason : `${listIds(group)}: ${text}`));
}

function listIds(workflows: readonly WorkflowKey[]): string {
  return workflows.map(({ id }) => id).join(', ');
}
