// Creates the first run under an id.
import type { NewWorkflow, WorkflowEvent, WorkflowKey } from '../../ports/workflow-store.js';
import type { IntakeDependencies } from './intake-dependencies.js';

type Dependencies = Pick<IntakeDependencies, 'records' | 'clock' | 'feed'>;

/** How many workflows of each name a worker or client has started in its latest millisecond. */
const START_COUNTS_IN_LATEST_MILLISECOND = new WeakMap<
  Dependencies,
  { readonly atMs: number; readonly counts: Map<string, number> }
>();

/**
 * @param inbox the first events. These and start options need a store with the `keepsStartOptions` capability.
 * @returns whether the workflow was created
 */
export async function createWorkflow(
  { key, workflow }: { readonly key: WorkflowKey; readonly workflow: NewWorkflow },
  deps: Dependencies,
  inbox: readonly WorkflowEvent[] = [],
): Promise<boolean> {
  const { version } = workflow;
  const atMs = deps.clock.now();
  const startRank = nextStartOrderTiebreaker(key.name, atMs, deps);
  const ranked = startRank > 0 ? { startRank, ...workflow } : workflow;
  const isNew = await deps.records.runs.create(key, ranked, atMs, inbox);
  if (!isNew || !deps.feed.hasListeners) return isNew;
  const progress = { workflow: key.name, id: key.id, run: 1, atMs, kind: 'started', version } as const;
  deps.feed.emit(progress);
  return true;
}

/** Limits admit workflows in the order of their starts, which the time alone does not settle. */
function nextStartOrderTiebreaker(name: string, atMs: number, deps: Dependencies): number {
  const latest = START_COUNTS_IN_LATEST_MILLISECOND.get(deps);
  const counts = latest?.atMs === atMs ? latest.counts : new Map<string, number>();
  const rank = counts.get(name) ?? 0;
  START_COUNTS_IN_LATEST_MILLISECOND.set(deps, { atMs, counts: counts.set(name, rank + 1) });
  return rank;
}
