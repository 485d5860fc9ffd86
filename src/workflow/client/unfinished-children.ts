// A workflow ends without waiting for its children, which may still be running or compensating. A retry must wait for
// them, or their work would overlap with the work of the new run.
import { PulseworkError } from '../../core/base/errors.js';
import { sleep } from '../../core/base/async/waits.js';
import { isDamagedData } from '../../core/formats/damaged-data.js';
import { hasEnded } from '../../core/formats/workflow-journal.js';
import type { WorkflowKey, WorkflowRecord, WorkflowSnapshot } from '../../ports/workflow/workflow-store.js';
import type { ClientHost } from './client-host.js';
import { describeKey, wrongStateError } from '../define/workflow-errors.js';
import { workflowKeyString } from '../events/workflow-ids.js';
import { isChildOf, uncompletedChildren } from '../storage/events/left-children.js';

export const CHILD_END_TIMEOUT_MS = 10_000;
export const CHILD_POLL_INTERVAL_MS = 200;

interface UnfinishedChild {
  readonly key: WorkflowKey;
  /** Until this time, a child that does not exist may still have its start among the parent's unsent messages. */
  readonly creationDeadlineMs: number;
}

/** @throws WorkflowError ILLEGAL_STATE if a child or one of its descendants does not end in time; PulseworkError STORE_FAILED if one is damaged */
export async function awaitChildren(host: ClientHost, workflow: WorkflowSnapshot): Promise<void> {
  const deadlineMs = host.clock.elapsedMs() + CHILD_END_TIMEOUT_MS;
  const seen = new Set([workflowKeyString(workflow.record)]);
  const parents = [workflow];
  for (const parent of parents) {
    for (const { key, creationDeadlineMs } of childrenWithoutResult(host, parent)) {
      if (seen.has(workflowKeyString(key))) continue;
      seen.add(workflowKeyString(key));
      const child = await awaitChildEnd(host, { key, creationDeadlineMs }, parent.record, deadlineMs).catch(
        (error: unknown) => {
          throw isDamagedData(error) ? damagedChildError(workflow.record, key, error) : error;
        },
      );
      if (child === undefined) continue;
      const { status } = child.record;
      if (!hasEnded(status)) {
        const remedy = 'wait for the child to end, or cancel or terminate it';
        throw wrongStateError(
          workflow.record,
          `cannot be retried while its child ${describeKey(key)} is ${status}; ${remedy}`,
        );
      }
      parents.push(child);
    }
  }
}

function damagedChildError(workflow: WorkflowKey, child: WorkflowKey, cause: Error): PulseworkError {
  const problem = `workflow ${describeKey(workflow)} cannot be retried, because the history of its child ${describeKey(child)} is damaged`;
  const remedy =
    'remove the child with "pulsework workflows purge", which runs no compensations; a retry with "from" then repeats all its steps with new idempotency keys';
  return new PulseworkError('STORE_FAILED', `${problem}; ${remedy}`, { cause });
}

function childrenWithoutResult(
  { names }: ClientHost,
  { record, journal }: WorkflowSnapshot,
): readonly UnfinishedChild[] {
  return uncompletedChildren(journal).map(({ key, hasFailed }) => {
    const mayAppear = !hasFailed && names.includes(key.name);
    return { key, creationDeadlineMs: mayAppear ? (record.endedMs ?? 0) + CHILD_END_TIMEOUT_MS : -Infinity };
  });
}

/** Returns the child as it is at the deadline, or undefined if this parent has no such child. */
async function awaitChildEnd(
  host: ClientHost,
  { key, creationDeadlineMs }: UnfinishedChild,
  parent: WorkflowRecord,
  deadlineMs: number,
): Promise<WorkflowSnapshot | undefined> {
  for (;;) {
    const child = await host.records.quiet.runs.read(key);
    const isLate = host.clock.elapsedMs() >= deadlineMs;
    if (child === undefined) {
      if (isLate || host.clock.now() >= creationDeadlineMs) return undefined;
    } else if (!isChildOf(child.record, parent)) return undefined;
    else if (isLate || hasEnded(child.record.status)) return child;
    await sleep(host.clock, CHILD_POLL_INTERVAL_MS);
  }
}
