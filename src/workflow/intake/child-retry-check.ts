// The client that retries a parent cannot read a child of another service, so the child's worker checks the cut too.
import { toRedactedJournalError } from '../../core/formats/workflow-journal.js';
import type { WorkflowSnapshot } from '../../ports/workflow/workflow-store.js';
import { WorkflowError, describeKey } from '../define/workflow-errors.js';
import { findFamilyWork, summarizeChild, type FamilyReader } from '../rerun/family-work.js';
import { listStandingWork } from '../rerun/standing-work.js';
import type { IntakeDependencies } from './intake-dependencies.js';
import type { IntakeResult } from './intake-result.js';
import { replyToParent, type ParentCommand } from './parent-replies.js';

/** @returns the reply that fails the parent's command, or undefined if the child can continue */
export async function refuseChildRetry(
  child: WorkflowSnapshot,
  command: ParentCommand,
  { records, logger, redact }: IntakeDependencies,
): Promise<IntakeResult | undefined> {
  const { name, id, status } = child.record;
  if (status === 'completed') return undefined;
  const reader: FamilyReader = {
    // Only an operator can decide about a descendant that is gone.
    names: [],
    readChild: async (each) => summarizeChild(await records.runs.read(each.key), each),
  };
  const standing = await findFamilyWork(reader, child, { kind: 'retry' });
  if (standing.length === 0) return undefined;
  const message = `workflow ${describeKey(child.record)} has work that may still stand: ${listStandingWork(standing)}. Retry it before its parent`;
  const error = new WorkflowError('WORKFLOW_FAILED', message, { workflow: { name, id } });
  logger.error('child workflow could not be retried', {
    workflow: name,
    id,
    parent: describeKey(command.parent),
    error,
  });
  // The parent's rollback must still ask about the work that the child has left.
  const leftWork = child.journal.findLast((entry) => entry.kind === 'ended')?.leftWork;
  return replyToParent(command, 'refused', { error: toRedactedJournalError(error, redact), ...leftWork });
}
