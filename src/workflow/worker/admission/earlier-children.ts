// Keeps a new run from beginning while the children of the previous run clean up, because their compensations could
// undo its work. It polls, since a grandchild reports its end only to its own parent.
import { minutes, seconds } from '../../../core/base/options.js';
import { hasEnded } from '../../../core/formats/workflow-journal.js';
import type { Clock } from '../../../ports/clock.js';
import type { Logger } from '../../../ports/logger.js';
import type { WorkflowChange, WorkflowKey } from '../../../ports/workflow/workflow-store.js';
import { describeKey } from '../../define/workflow-errors.js';
import { workflowKeyString } from '../../events/workflow-ids.js';
import { itemsOfKind } from '../../storage/events/inbox-item.js';
import { childrenLeftBy, isChildOf, type LeftChildren } from '../../storage/events/left-children.js';
import { workflowTimeoutMs } from '../commands/workflow-timeout.js';
import type { LeasedWorkflow } from '../leased/leased-workflow.js';

const MAX_WAIT_MS = minutes(10);
/** For this long, a child that does not exist may still have its start among the parent's unsent messages. */
const MAX_CREATION_DELAY_MS = seconds(10);
const MIN_POLL_INTERVAL_MS = 200;
const MAX_POLL_INTERVAL_MS = seconds(15);

interface Dependencies {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly historyLimits: { readonly maxLoadedBytes: number };
}

/** @returns how to park the run, or undefined once it may begin */
export async function checkEarlierChildren(
  leased: LeasedWorkflow,
  deps: Dependencies,
): Promise<{ readonly change: WorkflowChange; readonly wakeMs: number } | undefined> {
  const [left] = itemsOfKind(leased.inbox.items, 'left-children');
  if (left === undefined) return undefined;
  const child = await findUnfinishedDescendant(leased, left, deps);
  const nowMs = deps.clock.now();
  const untilMs = left.endedMs + MAX_WAIT_MS;
  if (child !== undefined && nowMs < untilMs) {
    const name = `the cleanup of ${describeKey(child)}, a child of the previous run`;
    const delayMs = Math.min(MAX_POLL_INTERVAL_MS, Math.max(MIN_POLL_INTERVAL_MS, (nowMs - left.endedMs) / 4));
    const change = { status: 'running', waits: [{ command: 'sleep', name, isStartDelay: true }] } as const;
    return { change, wakeMs: Math.min(untilMs, nowMs + Math.ceil(delayMs)) };
  }
  if (child !== undefined) {
    deps.logger.warn('workflow run begins although a child of the previous run has not finished its cleanup', {
      workflow: leased.record.name,
      id: leased.record.id,
      child: describeKey(child),
    });
  }
  await endWait(leased, nowMs);
  return undefined;
}

/** The wait does not count towards the run's timeout, just as the cleanup of the previous run itself does not. */
async function endWait(leased: LeasedWorkflow, nowMs: number): Promise<void> {
  const { definition: workflow, record, inbox, writer, timeoutExtensionMs } = leased;
  const totalMs = nowMs - record.runStartedMs;
  const run = workflow && { workflow, record, timeoutExtensionMs };
  if (record.waits.length > 0 && totalMs > 0 && run !== undefined && workflowTimeoutMs(run) !== undefined) {
    await leased.extendTimeout({ totalMs, countedUntilMs: nowMs, isHeld: false });
  }
  writer.pending.consumedInboxSeqs.push(...inbox.removeAll('left-children'));
}

async function findUnfinishedDescendant(
  { lease }: LeasedWorkflow,
  left: LeftChildren,
  { clock, historyLimits }: Dependencies,
): Promise<WorkflowKey | undefined> {
  const seen = new Set([workflowKeyString(lease.key)]);
  const families = [{ parent: lease.key, ...left }];
  for (const { parent, children, endedMs } of families) {
    // The last child is the likeliest to be unfinished, which ends the search.
    for (const { key, hasFailed } of children.toReversed()) {
      if (seen.has(workflowKeyString(key))) continue;
      const child = await lease.records.runs.readOutline(key, { maxJournalBytes: historyLimits.maxLoadedBytes });
      if (child === undefined && !hasFailed && clock.now() < endedMs + MAX_CREATION_DELAY_MS) return key;
      if (child === undefined || !isChildOf(child.record, parent)) continue;
      if (!hasEnded(child.record.status)) return key;
      seen.add(workflowKeyString(key));
      families.push({ parent: key, ...childrenLeftBy(child) });
    }
  }
  return undefined;
}
