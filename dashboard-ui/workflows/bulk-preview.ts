// Asks the server what a bulk action would do with the selected rows, or with all matches of a search.
import type { BulkPreview } from '../../src/dashboard/routes/bulk-preview.js';
import type { WorkflowRow } from '../../src/dashboard/routes/workflow-views.js';
import type { BulkAction } from '../../src/operations/workflows/bulk-actions.js';
import type { WorkflowKey } from '../../src/ports/workflow-store.js';
import { get } from '../frame/api.js';
import type { Filters } from '../frame/search-form.js';
import type { Choice } from './rerun-controls.js';

export interface BulkScope {
  /** The selected rows that are still on the page. Without a selection, an action applies to all matches of `filters`. */
  readonly selected: readonly WorkflowRow[] | undefined;
  readonly filters: Filters;
}

export interface BulkPlan extends BulkPreview {
  readonly action: BulkAction;
  readonly scope: BulkScope;
  /** Only for a retry. */
  readonly choice: Choice;
  /** The selected rows to which the action does not apply. */
  readonly unaffected?: readonly WorkflowKey[] | undefined;
}

export async function planBulkAction(action: BulkAction, scope: BulkScope, choice: Choice): Promise<BulkPlan> {
  const preview = (filters: Filters): Promise<BulkPreview> =>
    get('workflows/selection', { ...filters, ...choice, action });
  const { selected, filters } = scope;
  if (selected === undefined) return { ...(await preview(filters)), action, scope, choice };
  // Only its status selects a cancelled or terminated workflow for a retry.
  const previews = await Promise.all(
    selected.map(({ name, id, status }) => preview({ name, id, ...(action === 'retry' && { status }) })),
  );
  const unaffected = selected.filter((_, index) => isEmpty(previews[index]));
  return { ...mergePreviews(previews), action, scope, choice, unaffected };
}

function isEmpty(preview: BulkPreview | undefined): boolean {
  return preview?.workflows.length === 0 && preview.refused === undefined && preview.leftOut === undefined;
}

/** One click ticks a whole page, so a tick does not ask for a workflow that was cancelled or crashes its workers. */
function mergePreviews(previews: readonly BulkPreview[]): BulkPreview {
  const found = previews.flatMap(({ workflows }) => workflows);
  const crashing = found.filter(({ crashesWorkers }) => crashesWorkers);
  return {
    workflows: found.filter(({ crashesWorkers, wasCancelled }) => !crashesWorkers && !wasCancelled),
    hasMore: false,
    refused: previews.flatMap(({ refused = [] }) => refused),
    alreadyCancelled: previews.flatMap(({ alreadyCancelled = [] }) => alreadyCancelled),
    leftOutCancelled: found.filter(({ wasCancelled }) => wasCancelled),
    leftOut: [
      ...previews.flatMap(({ leftOut = [] }) => leftOut),
      ...crashing.map(({ name, id }) => ({ name, id, reason: 'crashes-workers' as const })),
    ],
  };
}
