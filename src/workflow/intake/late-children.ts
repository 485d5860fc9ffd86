// Reports a child that has completed although its parent had stopped waiting, so that nothing undoes its work. The result
// may reach a parent that goes on, one that is about to end, or one that has ended.
import { isCommandEntry } from '../../core/formats/workflow-journal.js';
import type { WorkflowKey } from '../../ports/workflow/workflow-store.js';
import { describeKey } from '../define/workflow-errors.js';
import type { ChildResult } from '../events/event-message.js';
import { isAnswerFor } from '../events/run-identity.js';
import type { IntakeDependencies } from './intake-dependencies.js';

const LATE_CHILD_WARNING =
  'child workflow completed after its parent had stopped waiting, and is not compensated; give flow.child() a "compensate"';

/** Call for a result that the parent does not record. A terminated parent leaves its children running on purpose. */
export async function warnIfChildIsLate(
  parent: WorkflowKey,
  end: ChildResult,
  { records, logger }: Pick<IntakeDependencies, 'records' | 'logger'>,
): Promise<void> {
  if (end.error !== undefined || end.isReply === true) return;
  const run = await records.quiet.runs.readOutline(parent).catch(() => undefined);
  if (run === undefined || run.record.status === 'terminated' || !isAnswerFor(run.record, end)) return;
  const { name = '', child: id, awaits } = run.journal.filter(isCommandEntry)[end.at] ?? {};
  if (id === undefined || awaits !== undefined) return;
  if (!run.journal.some((entry) => entry.kind === 'completed' && entry.at === end.at)) {
    logger.warn(LATE_CHILD_WARNING, { workflow: parent.name, id: parent.id, child: describeKey({ name, id }) });
  }
}
