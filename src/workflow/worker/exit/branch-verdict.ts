// Records at the end of a run whether its branches are independent. A retry needs to know that, but the client that
// plans it has no workflow code.
import type { WorkflowRecords } from '../../records/workflow-records.js';
import type { Execution, ExecutionDependencies } from '../../replay/execution.js';
import { judgeBranches, mayHavePool } from '../../rerun/independent-branches.js';
import { recordVerdict } from '../../rerun/recorded-verdict.js';
import type { LeasedWorkflow } from '../leased/leased-workflow.js';
import type { WorkflowEndWrite } from '../leased/workflow-end.js';

export type BranchVerdictDependencies = ExecutionDependencies & { readonly records: WorkflowRecords };

export async function withBranchVerdict(
  end: WorkflowEndWrite,
  { workflow, commands }: Execution,
  { lease, writer }: LeasedWorkflow,
  deps: BranchVerdictDependencies,
): Promise<WorkflowEndWrite> {
  const { change, entries } = end;
  if ((change.status !== 'failed' && change.status !== 'cancelled') || !mayHavePool(commands)) return end;
  // The run must end even if its history is too large to read. Without a verdict, a retry assumes a pool and warns.
  const stored = await deps.records.quiet.runs.read(lease.key).catch(() => undefined);
  if (stored === undefined) return end;
  const run = {
    record: { ...stored.record, status: change.status, error: change.error },
    journal: [...stored.journal, ...writer.pending.entries, ...entries],
  };
  const verdict = await judgeBranches(workflow, run, deps);
  return verdict === undefined ? end : { ...end, entries: recordVerdict(entries, verdict) };
}
