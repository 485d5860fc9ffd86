// Asks the server what a bulk action would do with the selected rows, or with all matches of a search.
import type { BulkPreview } from '../../src/tools/dashboard/routes/bulk-preview.js';
import type { WorkflowRow } from '../../src/tools/dashboard/routes/workflow-views.js';
import type { BulkAction } from '../../src/tools/operations/workflows/bulk-actions.js';
import type { WorkflowKey } from '../../src/ports/workflow/workflow-store.js';
import { get } from '../frame/api.js';
import type { Filters } from '../frame/search-form.js';
import type { Choice } from './rerun-controls.js';

const STOPPED_STATUSES: ReadonlySet<WorkflowRow['status']> = new Set(['cancelled', 'terminated']);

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
  // Without its status, a retry would not find a cancelled or terminated workflow.
  const previews = await Promise.all(
    selected.map(({ name, id, status }) => preview({ name, id, ...(action === 'retry' && { status }) })),
  );
  const unaffected = selected.filter((_, index) => isEmpty(previews[index]));
  return { ...mergePreviews(previews, filters), action, scope, choice, unaffected };
}

function isEmpty(preview: BulkPreview | undefined): boolean {
  return preview?.workflows.length === 0 && (preview.refused ?? preview.leftOut ?? preview.immovable) === undefined;
}

/**
 * One click ticks a whole page, so a tick does not ask for a workflow that was stopped, crashes its workers or would
 * repeat unasked work. A search for the status cancelled or terminated does ask for those workflows.
 */
function mergePreviews(previews: readonly BulkPreview[], filters: Filters): BulkPreview {
  const found = previews.flatMap(({ workflows }) => workflows);
  const stopped = found.filter(
    ({ status, wasCancelled }) => wasCancelled || (STOPPED_STATUSES.has(status) && status !== filters['status']),
  );
  const crashing = found.filter(({ crashesWorkers }) => crashesWorkers);
  return {
    workflows: found.filter((each) => !crashing.includes(each) && !stopped.includes(each) && !each.unasked),
    hasMore: false,
    refused: previews.flatMap(({ refused = [] }) => refused),
    immovable: previews.flatMap(({ immovable = [] }) => immovable),
    alreadyCancelled: previews.flatMap(({ alreadyCancelled = [] }) => alreadyCancelled),
    leftOutCancelled: stopped,
    leftOut: [
      ...previews.flatMap(({ leftOut = [] }) => leftOut),
      ...crashing.map(({ name, id }) => ({ name, id, reason: 'crashes-workers' as const })),
      ...found.flatMap((each) => (each.unasked && !stopped.includes(each) ? { ...each, reason: each.unasked } : [])),
    ],
  };
}
