// Compares the timers and timeouts of the new code with those that runs have recorded, and with the time that they needed.
import { formatDuration } from '../../../../core/base/format-duration.js';
import { groupBy } from '../../../../core/base/group-by.js';
import { pluralizeCount } from '../../../../core/base/pluralize.js';
import { isCommandEntry } from '../../../../core/formats/workflow-journal.js';
import type { WorkflowSnapshot } from '../../../../ports/workflow/workflow-store.js';
import { decodeEvent, itemsOfKind } from '../../../../workflow/storage/events/inbox-item.js';
import type { Execution } from '../../../../workflow/execution/execution.js';
import { keysOfCommands, labelOf } from './run-projection.js';

/** Tuning rarely changes a duration by this factor, but a wrong unit does. */
const SUSPICIOUS_FACTOR = 10;
/** Runs that ended before these may be from before an earlier deploy. */
const LATEST_RUNS = 3;

export interface ReplayedHistory {
  readonly run: WorkflowSnapshot;
  readonly execution: Execution;
}

/** A change that affects new runs too. */
export interface DefinitionRisk {
  /** Follows the name of the workflow. */
  readonly text: string;
  /** Identifies the risk, if the text depends on the sampled runs. */
  readonly kind?: string;
  /** The runs that show it. */
  readonly ids: readonly string[];
  readonly fix: string;
}

interface Timer {
  readonly id: string;
  readonly label: string;
  readonly startedMs: number;
  readonly beforeMs: number;
  readonly afterMs: number;
  /** Whether the run received its signal only after the new timeout. */
  readonly isTooShort: boolean;
}

export function findChangedTimers(histories: readonly ReplayedHistory[]): DefinitionRisk[] {
  const timers = histories.flatMap(timersOf).sort((a, b) => b.startedMs - a.startedMs);
  return [...groupBy(timers, ({ label }) => label).values()].flatMap((group): DefinitionRisk | [] => {
    // The latest timer shows what the running release does.
    const [{ id, label, beforeMs, afterMs }] = group;
    const late = group.filter(({ isTooShort }) => isTooShort);
    if (beforeMs === afterMs || (late.length === 0 && !differsGreatly(beforeMs, afterMs))) return [];
    const evidence =
      late.length === 0 ? '' : `, although it came later than that for ${pluralizeCount(late.length, 'run')}`;
    const isSameForAllRuns = group.every((each) => each.afterMs === afterMs);
    return {
      kind: isSameForAllRuns ? `${label} ${afterMs}` : label,
      text: `would wait ${formatDuration(afterMs)} instead of ${formatDuration(beforeMs)} for ${label}${evidence}`,
      ids: late.length === 0 ? [id] : late.map((each) => each.id),
      fix: 'check the duration, which is in milliseconds',
    };
  });
}

export function differsGreatly(oneMs: number, otherMs: number): boolean {
  return Math.max(oneMs, otherMs) >= SUSPICIOUS_FACTOR * Math.min(oneMs, otherMs);
}

function timersOf({ run: { record, journal }, execution: { commands } }: ReplayedHistory): Timer[] {
  const recorded = journal.filter(isCommandEntry);
  const keys = keysOfCommands(recorded);
  const issued = keysOfCommands(commands);
  return recorded.flatMap(({ at, atMs, dueMs }, index): Timer | [] => {
    const command = dueMs === undefined ? undefined : commands[issued.indexOf(keys[index] ?? '')];
    const newDueMs = command?.isWait === true ? command.entryFields(atMs)?.dueMs : undefined;
    if (command === undefined || dueMs === undefined || newDueMs === undefined) return [];
    const beforeMs = Math.max(0, dueMs - atMs);
    const afterMs = Math.max(0, newDueMs - atMs);
    const isTooShort =
      command.kind === 'signal' &&
      afterMs < beforeMs &&
      journal.some((each) => each.kind === 'completed' && each.at === at && !each.timedOut && each.atMs > newDueMs);
    return { id: record.id, label: labelOf(command), startedMs: atMs, beforeMs, afterMs, isTooShort };
  });
}

/** A run that took longer than `timeoutMs` and was not cancelled shows that the running release allows more. */
export function findShortTimeout(completed: readonly WorkflowSnapshot[], timeoutMs = Infinity): DefinitionRisk[] {
  const comparable = completed
    .filter(
      ({ record, journal }) => record.timeoutMs === undefined && journal.every(({ kind }) => kind !== 'cancelled'),
    )
    .sort((a, b) => (b.record.endedMs ?? 0) - (a.record.endedMs ?? 0));
  const isSlow = (run: WorkflowSnapshot): boolean => workingTimeOf(run) > timeoutMs;
  if (!comparable.slice(0, LATEST_RUNS).some(isSlow)) return [];
  const slow = comparable.filter(isSlow);
  return [
    {
      kind: `timeoutMs ${timeoutMs}`,
      text: `would time out after ${formatDuration(timeoutMs)}, but ${slow.length} of ${pluralizeCount(comparable.length, 'completed run')} took longer than this "timeoutMs", up to ${formatDuration(Math.max(...slow.map(workingTimeOf)))}`,
      ids: slow.map(({ record }) => record.id),
      fix: 'check "timeoutMs", which is in milliseconds',
    },
  ];
}

/** Leaves out the time in a queue, a pause or a hold. */
function workingTimeOf({ journal, inbox }: WorkflowSnapshot): number {
  const delayedMs = itemsOfKind(inbox.map(decodeEvent), 'timeout-extension').at(-1)?.totalMs ?? 0;
  const last = journal.findLast(({ kind }) => kind === 'completed');
  return (last?.atMs ?? -Infinity) - (journal.find(isCommandEntry)?.atMs ?? Infinity) - delayedMs;
}
