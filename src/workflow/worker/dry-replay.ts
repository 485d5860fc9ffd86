// Takes a stored run as far as a worker would, without performing a command or writing anything.
import { hasEnded } from '../../core/records/workflow-journal.js';
import type { WorkflowSnapshot } from '../../ports/workflow-store.js';
import type { ActivationDependencies } from '../base/activation-dependencies.js';
import type { RunnableWorkflow } from '../define/runnable-workflow.js';
import { adaptToChangedCode } from '../replay/changed-code.js';
import { Execution, type ExecutionDependencies } from '../replay/execution.js';
import { annotate } from '../replay/new-entries.js';
import { ConditionsFirst } from './inbox/conditions-first.js';
import { Inbox, type AppliedItem } from './inbox/inbox.js';
import { inputBeforeStart, takeNextInput } from './inbox/next-input.js';

const MAX_SIMULATED_COMMAND_RESULTS = 1_000;

/** The execution has a `problem` if a worker would block the run. */
export async function replaySnapshot(
  workflow: RunnableWorkflow,
  { record, journal, inbox: events }: WorkflowSnapshot,
  deps: ExecutionDependencies,
  nowMs: number,
): Promise<{ readonly execution: Execution; readonly inbox: Inbox; readonly absentFields: readonly string[] }> {
  const replayed = new Execution(workflow, record, deps);
  const inbox = new Inbox(record, hasEnded(record.status) ? [] : events);
  const first = journal.length === 0 ? inputBeforeStart(replayed, inbox, nowMs) : undefined;
  await replayed.replay(first === undefined ? journal : [...replayed.markersBefore(first), first]);
  const { execution, absentFields = [] } = await adaptToChangedCode(replayed, journal, deps, nowMs);
  return { execution, inbox, absentFields };
}

/** Gives the code the events and conditions that a worker has yet to record. */
export async function applyPendingEvents(
  execution: Execution,
  inbox: Inbox,
  { clock, random }: Pick<ActivationDependencies, 'clock' | 'random'>,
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
