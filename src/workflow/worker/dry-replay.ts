// Takes a stored run as far as a worker would, without performing a command or writing anything.
import { hasEnded, type JournalEntry } from '../../core/formats/workflow-journal.js';
import type { Clock } from '../../ports/clock.js';
import { applyStateChange } from '../../ports/workflow/workflow-state.js';
import type { WorkflowRecord, WorkflowSnapshot } from '../../ports/workflow/workflow-store.js';
import type { RunnableWorkflow } from '../define/runnable-workflow.js';
import { adaptToChangedCode } from '../execution/changed-code.js';
import { Execution, type ExecutionDependencies } from '../execution/execution.js';
import { annotate } from '../execution/new-entries.js';
import { ConditionsFirst } from './inbox/conditions-first.js';
import { Inbox, type AppliedItem } from './inbox/inbox.js';
import { inputBeforeStart, takeNextInput } from './inbox/next-input.js';
import { extensionForPause, extensionMsOf, storedExtension } from './inbox/timeout-extensions.js';
import { buildContinuation } from './leased/workflow-end.js';

const MAX_SIMULATED_COMMAND_RESULTS = 1_000;

export interface DryRunDependencies extends ExecutionDependencies {
  readonly clock: Clock;
  readonly random: () => number;
  versions(name: string): readonly RunnableWorkflow[];
  workflowFor(record: Pick<WorkflowRecord, 'name' | 'version'>): RunnableWorkflow | undefined;
}

/** The execution has a `problem` if a worker would block the run. */
export async function replaySnapshot(
  workflow: RunnableWorkflow,
  { record, journal, inbox: events }: WorkflowSnapshot,
  deps: ExecutionDependencies,
  nowMs: number,
): Promise<{ readonly execution: Execution; readonly inbox: Inbox; readonly absentFields: readonly string[] }> {
  const inbox = new Inbox(record, hasEnded(record.status) ? [] : events);
  const replayed = new Execution(workflow, record, deps);
  const extension = extensionForPause(replayed, journal, inbox, nowMs) ?? storedExtension(record, inbox);
  // An ended run has recorded any timeout that it had.
  replayed.timeoutExtensionMs = hasEnded(record.status) ? Infinity : extensionMsOf(extension);
  await replayed.replay(journal.length === 0 ? journalOfNewRun(replayed, inbox, nowMs) : journal);
  const { execution, absentFields = [] } = await adaptToChangedCode(replayed, journal, deps, nowMs);
  execution.timeoutExtensionMs = replayed.timeoutExtensionMs;
  return { execution, inbox, absentFields };
}

function journalOfNewRun(execution: Execution, inbox: Inbox, nowMs: number): readonly JournalEntry[] {
  const first = inputBeforeStart(execution, inbox, nowMs);
  return first === undefined ? [] : [...execution.markersBefore(first), first];
}

/**
 * Call after `applyPendingEvents`. If the run continues as new, gives the remaining events to the next run.
 * @returns that run, unless it is blocked or takes no signal or update
 */
export async function applyEventsToNextRun(
  execution: Execution,
  inbox: Inbox,
  deps: DryRunDependencies,
): Promise<Execution | undefined> {
  const { continuation, problem, unusedTurns } = execution;
  if (continuation === undefined || problem !== undefined || !(inbox.has('signal') || inbox.has('update'))) {
    return undefined;
  }
  // The next run would first receive the signals that a retry has kept, and those are not in the inbox yet.
  if (unusedTurns.some(({ message }) => message?.kind === 'signal')) return undefined;
  const change = await buildContinuation(execution, continuation.input, deps);
  if ('problem' in change) return undefined;
  const record = applyStateChange(execution.record, change, deps.clock.now());
  const workflow = deps.workflowFor(record);
  if (workflow === undefined) return undefined;
  const next = new Execution(workflow, record, deps);
  next.timeoutExtensionMs = execution.timeoutExtensionMs;
  await next.replay(journalOfNewRun(next, inbox, record.runStartedMs));
  let takenCount = 0;
  await applyPendingEvents(next, inbox, deps, ({ item }) => {
    if (item.kind === 'signal' || item.kind === 'update') takenCount += 1;
  });
  return takenCount > 0 && next.problem === undefined ? next : undefined;
}

/** Gives the code the events and conditions that a worker has yet to record. */
export async function applyPendingEvents(
  execution: Execution,
  inbox: Inbox,
  { clock, random }: Pick<DryRunDependencies, 'clock' | 'random'>,
  onEvent?: (applied: AppliedItem) => void,
): Promise<void> {
  if (inbox.has('terminate')) return;
  const conditions = new ConditionsFirst();
  // The limit stops a workflow that publishes in an endless loop.
  for (let assumed = 0; !execution.isOver && assumed < MAX_SIMULATED_COMMAND_RESULTS;) {
    const nowMs = execution.record.endedMs ?? clock.now();
    // A worker completes a publish without waiting, before it takes the next event.
    const publish = execution.open.find(({ kind }) => kind === 'publish');
    if (publish !== undefined) {
      assumed += 1;
      const condition = conditions.next(execution, nowMs);
      if (condition === undefined) conditions.onResult();
      const published = { kind: 'completed', at: publish.at, atMs: nowMs } as const;
      await execution.apply(condition === undefined ? published : annotate(execution, condition));
      continue;
    }
    const taken = await takeNextInput(execution, inbox, { nowMs, random });
    if (taken === undefined) return;
    if (taken.kind === 'event') onEvent?.(taken);
    else assumed += 1;
    if (taken.entry !== undefined) await execution.apply(annotate(execution, taken.entry));
  }
}
