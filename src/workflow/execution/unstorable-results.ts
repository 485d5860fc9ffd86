// Remembers the runs in which a step returned a value that cannot be stored. Only new code can fix that, so a worker
// does not repeat the step, and its side effects, each time it retries the blocked workflow.
import type { ErrorSubcode } from '../../core/base/error-subcodes.js';
import type { WorkflowRecord } from '../../ports/workflow/workflow-store.js';
import type { RunnableWorkflow } from '../define/runnable-workflow.js';

/** Per definition. Beyond this limit a step is repeated, with the same idempotency key. */
const MAX_TRACKED_RUNS = 10_000;

interface UnstorableResult {
  /** The step's command index. */
  readonly commandIndex: number;
  readonly problem: string;
  readonly subcode?: ErrorSubcode | undefined;
}

const unstorableResultsByWorkflow = new WeakMap<RunnableWorkflow, Map<string, UnstorableResult>>();

export function rememberUnstorableResult(
  workflow: RunnableWorkflow,
  record: WorkflowRecord,
  problem: UnstorableResult,
): void {
  const runs = unstorableResultsByWorkflow.get(workflow) ?? new Map<string, UnstorableResult>();
  if (runs.size < MAX_TRACKED_RUNS) unstorableResultsByWorkflow.set(workflow, runs.set(runKey(record), problem));
}

export function findUnstorableResult(workflow: RunnableWorkflow, record: WorkflowRecord): UnstorableResult | undefined {
  return unstorableResultsByWorkflow.get(workflow)?.get(runKey(record));
}

function runKey({ id, seed }: WorkflowRecord): string {
  return `${seed}/${id}`;
}
