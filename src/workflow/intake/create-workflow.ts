// Creates the first run under an id.
import type { LeaseOffer } from '../../ports/workflow/early-calls.js';
import type { NewWorkflow, WorkflowEvent, WorkflowKey } from '../../ports/workflow/workflow-store.js';
import type { IntakeDependencies } from './intake-dependencies.js';

type Dependencies = Pick<IntakeDependencies, 'records' | 'clock' | 'feed' | 'startRanks' | 'withLeaseOffer'>;

/**
 * @param inbox the first events
 * @returns whether the workflow was created
 */
export async function createWorkflow(
  { key, workflow }: { readonly key: WorkflowKey; readonly workflow: NewWorkflow },
  deps: Dependencies,
  inbox: readonly WorkflowEvent[] = [],
): Promise<boolean> {
  const { version } = workflow;
  const atMs = deps.clock.now();
  const startRank = deps.startRanks.next(key.name, atMs);
  const ranked = startRank > 0 ? { startRank, ...workflow } : workflow;
  const create = (offer?: LeaseOffer): Promise<boolean> => deps.records.runs.create(key, ranked, atMs, inbox, offer);
  const isNew = await (deps.withLeaseOffer?.(key, create) ?? create());
  if (!isNew || !deps.feed.hasListeners) return isNew;
  const progress = { workflow: key.name, id: key.id, run: 1, atMs, kind: 'started', version } as const;
  deps.feed.emit(progress);
  return true;
}
