// Decides whether a bulk action has anything to do for a workflow, and how long the workflow has waited for it.
import { hasEnded, isCommandEntry, type JournalEntry } from '../../../core/formats/workflow-journal.js';
import type { WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import { hasOpenPause } from '../../../workflow/pauses/pauses.js';
import { isBlockedForCrashes } from '../../../workflow/storage/runs/crash-counts.js';
import type { WorkflowOperations } from './workflow-operations.js';

/** For each bulk action, the entries that show that a run has had the request. */
const TRACES_OF_REQUEST = {
  resume: resumptionsOf,
  retry: resumptionsOf,
  cancel: (journal) => journal.filter(({ kind }) => kind === 'cancelled'),
  'retry-now': earlyFailuresOf,
} satisfies Record<string, (journal: readonly JournalEntry[]) => readonly JournalEntry[]>;

/** When the workflow was last retried or had this request. 0 means never. */
export async function latestRequestMsOf(
  operations: WorkflowOperations,
  action: keyof typeof TRACES_OF_REQUEST,
  record: WorkflowRecord,
): Promise<number> {
  const { name, id, status, retriedMs = 0 } = record;
  // A blocked workflow reads no request, and its history may be too large to load.
  if (hasEnded(status) || status === 'blocked') return retriedMs;
  const { journal } = await operations.clientFor(name).history(name, id);
  return Math.max(retriedMs, TRACES_OF_REQUEST[action](journal).at(-1)?.atMs ?? 0);
}

function resumptionsOf(journal: readonly JournalEntry[]): JournalEntry[] {
  return journal.filter(({ kind }) => kind === 'resumed');
}

/** Why a bulk resume leaves a workflow alone. Somebody chose the pause, and the resume would crash another worker. */
export type ResumeObstacle = 'paused' | 'crashes-workers';

export async function findResumeObstacle(
  operations: WorkflowOperations,
  record: WorkflowRecord,
  isCrashingWanted: boolean,
): Promise<ResumeObstacle | undefined> {
  if (await isPaused(operations, record)) return 'paused';
  return isBlockedForCrashes(record) && !isCrashingWanted ? 'crashes-workers' : undefined;
}

/** Whether the workflow has a pause of its own, as opposed to one of its type. */
export async function isPaused(operations: WorkflowOperations, record: WorkflowRecord): Promise<boolean> {
  return !hasEnded(record.status) && hasOpenPause(await operations.inboxOf(record));
}

/** The attempts that failed before they were due, because an operator had ended their backoff. */
function earlyFailuresOf(journal: readonly JournalEntry[]): JournalEntry[] {
  const dueMsByStep = new Map<number, number>();
  return journal.filter((entry) => {
    if (entry.kind !== 'attempt-failed') return false;
    const isEarly = entry.atMs < (dueMsByStep.get(entry.at) ?? 0);
    dueMsByStep.set(entry.at, entry.nextMs);
    return isEarly;
  });
}

/** Describes the first step that waits for its next attempt, if any. */
export async function describeWaitingRetry(
  operations: WorkflowOperations,
  { name, id, waits }: WorkflowRecord,
): Promise<string | undefined> {
  const dueTimes = waits.flatMap(({ command, untilMs }) =>
    command === 'step' || command === 'compensate' ? (untilMs ?? []) : [],
  );
  if (dueTimes.length === 0) return undefined;
  const { journal } = await operations.clientFor(name).history(name, id);
  const failure = journal
    .filter((entry) => entry.kind === 'attempt-failed')
    // A step that waits for a dependency is due later than its journal says.
    .findLast(({ nextMs, dependency }) => dueTimes.includes(nextMs) || dependency !== undefined);
  return (
    failure &&
    `attempt ${failure.attempt + 1} of "${journal.filter(isCommandEntry)[failure.at]?.name}" is due at ${new Date(failure.nextMs).toISOString()}: ${failure.error.message}`
  );
}
