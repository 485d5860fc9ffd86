// Reports a parent that waits long for the end of a child which it has stopped. The parent undoes nothing meanwhile, and
// its status is `running`. A stuck or blocked child has an alert of its own.
import { minutes } from '../../../core/base/options.js';
import type { WorkflowKey } from '../../../ports/workflow/workflow-store.js';
import { isChild, type ChildCommand } from '../../execution/commands/child.js';
import type { Execution } from '../../execution/execution.js';
import type { TroubleMonitor } from '../../reporting/trouble-monitor.js';
import type { Lease } from '../leased/lease.js';

/** Shorter than the lifetime of a report. */
const CHECK_INTERVAL_MS = minutes(5);
/** A child that stays due for this long has no worker. */
const OVERDUE_THRESHOLD_MS = minutes(1);
const MAX_READS = 20;

/**
 * Returns when to call `checkStoppedChildren`, or undefined if the run waits for no such child.
 * @param scanIntervalMs is long in the test kit, where frequent checks would make a long cleanup slow
 */
export function nextChildCheckMs(execution: Execution, nowMs: number, scanIntervalMs: number): number | undefined {
  return stoppedChildren(execution).length === 0 ? undefined : nowMs + Math.max(CHECK_INTERVAL_MS, scanIntervalMs);
}

export async function checkStoppedChildren(
  execution: Execution,
  lease: Pick<Lease, 'key' | 'records'>,
  trouble: TroubleMonitor,
  nowMs: number,
): Promise<void> {
  const awaitedLong = stoppedChildren(execution).filter(
    ({ cancelledMs = nowMs }) => nowMs - cancelledMs >= CHECK_INTERVAL_MS,
  );
  for (const { child } of awaitedLong.slice(0, MAX_READS)) {
    const key: WorkflowKey = { name: child.name, id: child.id };
    const record = await lease.records.runs.getWithoutValues(key);
    if (record !== undefined && record.status !== 'running') continue;
    const isOverdue = record === undefined || (record.wakeMs ?? Infinity) < nowMs - OVERDUE_THRESHOLD_MS;
    // This worker runs the other children itself.
    const hasWorker = !isOverdue || !execution.isRemoteChild(key.name);
    if (hasWorker && waitsForOtherWork(execution)) continue;
    trouble.onChildAwaited(lease.key, key, { hasWorker });
    return;
  }
}

function stoppedChildren(execution: Execution): readonly ChildCommand[] {
  const stopped = execution.open.filter(isChild).filter(({ isStopped }) => isStopped);
  if (stopped.length === 0 || !waitsForOtherWork(execution)) return stopped;
  return stopped.filter(({ child }) => execution.isRemoteChild(child.name));
}

/** Such a run is not held up by the cleanup of a child, which may have lost a race. */
function waitsForOtherWork({ open }: Execution): boolean {
  return open.some(
    (command) => !command.isDeadline && !command.isAbandoned && !(isChild(command) && command.isStopped),
  );
}
