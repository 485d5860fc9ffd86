// The children and forks of a workflow, and its position while it is queued behind a limit.
import type { WorkflowKey, WorkflowRecord } from '../../ports/workflow-store.js';
import type { KnownFork } from '../../workflow/records/fork-links.js';
import type { Span } from './spans.js';
import type { WorkflowOperations } from './workflow-operations.js';

/** Each field is undefined if there is nothing to say. */
export interface RelatedRuns {
  /** Those of the current run, in start order. */
  readonly children: readonly WorkflowKey[] | undefined;
  readonly forks: readonly KnownFork[] | undefined;
  /** `limit` describes the limit. `ahead` is an estimate, which a custom store may lack. */
  readonly queue: { readonly limit: string; readonly ahead: number | undefined } | undefined;
}

export async function findRelatedRuns(
  operations: WorkflowOperations,
  record: WorkflowRecord,
  spans: readonly Span[],
): Promise<RelatedRuns> {
  const children = new Map<string, WorkflowKey>();
  for (const { name, childId: id } of spans)
    if (id !== undefined) children.set(JSON.stringify([name, id]), { name, id });
  const forks = (await operations.clientFor(record.name).forksOf(record)).filter(({ status }) => status !== 'gone');
  const [wait] = record.waits;
  const isQueued = record.status === 'running' && wait?.limiter !== undefined;
  return {
    children: children.size > 0 ? [...children.values()] : undefined,
    forks: forks.length > 0 ? forks : undefined,
    queue: isQueued ? { limit: wait.name, ahead: await operations.countAhead(record) } : undefined,
  };
}
