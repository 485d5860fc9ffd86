// Ends a blocked run once its grace period is over.
import { isCommandEntry, unreadableFormatOf, type JournalEntry } from '../../../core/formats/workflow-journal.js';
import { Execution, type ExecutionDependencies } from '../../execution/execution.js';
import { timeoutEntry } from '../commands/workflow-timeout.js';

export type BlockedRunEnd =
  /** `execution` has received `entry`, and runs only compensations. */
  | { readonly kind: 'compensate'; readonly execution: Execution; readonly entry: JournalEntry }
  /** The run has started nothing that could have a compensation. */
  | { readonly kind: 'end' }
  /** The code does not match the history, so the compensations are unknown. */
  | { readonly kind: 'stay' };

/** @returns undefined unless the run is blocked and its grace period is over */
export async function planEndOfBlockedRun(
  blocked: Execution,
  journal: readonly JournalEntry[],
  deps: ExecutionDependencies,
  nowMs: number,
): Promise<BlockedRunEnd | undefined> {
  const timeout = blocked.problem && timeoutEntry(blocked, nowMs);
  const isReadable = unreadableFormatOf(journal) === undefined;
  if (timeout?.graceMs === undefined || !isReadable || !blocked.has('boundsDeadlines')) return undefined;
  if (!journal.filter(isCommandEntry).some(({ command }) => command === 'step' || command === 'child')) {
    return { kind: 'end' };
  }
  const entry = { ...timeout, wasBlocked: true } as const;
  const execution = new Execution(blocked.workflow, blocked.record, deps);
  await execution.replay([...journal, entry]);
  return execution.problem === undefined ? { kind: 'compensate', execution, entry } : { kind: 'stay' };
}
