// Records at the end of a run whether its branches are independent. A retry needs to know that, but the client that
// plans it has no workflow code.
import type { Execution } from '../../replay/execution.js';
import { recordVerdict } from '../../rerun/recorded-verdict.js';
import { judgeBranches, mayHavePool } from '../../rerun/independent-branches.js';
import type { ActivationWriter } from '../leased/activation-writer.js';
import type { WorkflowEndWrite } from '../leased/workflow-end.js';

export async function withBranchVerdict(
  end: WorkflowEndWrite,
  { workflow, commands }: Execution,
  { context: { deps, lease }, pending }: ActivationWriter,
): Promise<WorkflowEndWrite> {
  const { change, entries } = end;
  if ((change.status !== 'failed' && change.status !== 'cancelled') || !mayHavePool(commands)) return end;
  // The run must end even if its history is too large to read. Without a verdict, a retry assumes a pool and warns.
  const stored = await deps.storeOnce('reading a workflow', (store) => store.read(lease.key)).catch(() => undefined);
  if (stored === undefined) return end;
  const run = {
    record: { ...stored.record, status: change.status, error: change.error },
    journal: [...stored.journal, ...pending.entries, ...entries],
  };
  const verdict = await judgeBranches(workflow, run, deps);
  return verdict === undefined ? end : { ...end, entries: recordVerdict(entries, verdict) };
}
