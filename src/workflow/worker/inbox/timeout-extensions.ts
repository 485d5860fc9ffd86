// Computes how much time pauses and holds add to a workflow's timeout. A pause adds only the time for which it has kept
// due work waiting. This needs no replay, because admission checks the timeout first.
import { mayOmitWaits, type JournalEntry, type WorkflowWait } from '../../../core/formats/workflow-journal.js';
import type { WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import { endsPause, isParkedByPause, pausedSinceMs } from '../../pauses/pauses.js';
import { itemsOfKind, type InboxItem } from '../../storage/events/inbox-item.js';
import { isMistake } from '../../storage/runs/mistake-blocks.js';
import type { TimeoutExtension } from '../../storage/events/timeout-extension.js';
import { isStep } from '../../execution/commands/step.js';
import type { Execution } from '../../execution/execution.js';
import {
  graceEndMs,
  timeoutStartMs,
  workflowDeadlineMs,
  workflowTimeoutMs,
  type TimedRun,
} from '../commands/workflow-timeout.js';
import type { Inbox } from './inbox.js';

const NO_EXTENSION: TimeoutExtension = { totalMs: 0, countedUntilMs: 0, isHeld: false };
const KINDS_THAT_BRING_WORK: ReadonlySet<InboxItem['kind']> = new Set([
  'signal',
  'update',
  'cancel',
  'child-ended',
  'permit',
  'retry-now',
] as const);

export function storedExtension(record: WorkflowRecord, inbox: Inbox): TimeoutExtension {
  if (!inbox.has('timeout-extension')) return NO_EXTENSION;
  const latest = itemsOfKind(inbox.items, 'timeout-extension').at(-1);
  // Release 1.2 passes the event on to a retry, like an unread signal.
  return latest !== undefined && latest.countedUntilMs >= timeoutStartMs(record) ? latest : NO_EXTENSION;
}

export function extensionMsOf({ isHeld, totalMs }: TimeoutExtension): number {
  return isHeld ? Infinity : totalMs;
}

/** Returns a new extension if a hold has begun or ended. A mistake in the code holds the run too. */
export function extensionForHold(execution: Execution, inbox: Inbox, nowMs: number): TimeoutExtension | undefined {
  if (workflowTimeoutMs(execution) === undefined) return undefined;
  const hasMistake = isMistake(execution.problem);
  if (execution.problem !== undefined && !hasMistake) return undefined;
  const isHeld = (hasMistake || hasHeldStep(execution)) && !execution.isCancelled;
  if (isHeld === (execution.timeoutExtensionMs === Infinity)) return undefined;
  const { totalMs, countedUntilMs } = storedExtension(execution.record, inbox);
  if (!isHeld) return { totalMs: totalMs + Math.max(0, nowMs - countedUntilMs), countedUntilMs: nowMs, isHeld };
  const sinceMs = Math.max(countedUntilMs, execution.nowMs, timeoutStartMs(execution.record));
  return sinceMs < (workflowDeadlineMs(execution) ?? 0) ? { totalMs, countedUntilMs: sinceMs, isHeld } : undefined;
}

function hasHeldStep({ open }: Execution): boolean {
  return open.some((each) => isStep(each) && each.kind === 'step' && each.attempt.kind === 'stuck');
}

/** Returns a new extension if a pause has delayed work that was due before the deadline. */
export function extensionForPause(
  { workflow, record }: Pick<TimedRun, 'workflow' | 'record'>,
  journal: readonly JournalEntry[],
  inbox: Inbox,
  nowMs: number,
): TimeoutExtension | undefined {
  const pause = workflowTimeoutMs({ workflow, record }) === undefined ? undefined : findPause(record, inbox, nowMs);
  if (pause === undefined) return undefined;
  const { totalMs, countedUntilMs, isHeld } = storedExtension(record, inbox);
  const run = { workflow, record, timeoutExtensionMs: totalMs };
  const hasTimedOut = journal.some((entry) => entry.kind === 'cancelled' && entry.timeoutMs !== undefined);
  const deadlineMs = hasTimedOut ? graceEndMs(run) : (workflowDeadlineMs(run) ?? 0);
  const sinceMs = Math.max(countedUntilMs, pause.fromMs, workDueMs(record, journal, inbox));
  if (isHeld || sinceMs >= Math.min(deadlineMs, pause.untilMs)) return undefined;
  return { totalMs: totalMs + pause.untilMs - sinceMs, countedUntilMs: pause.untilMs, isHeld };
}

/** A pause that no worker has obeyed is known only from its events. */
function findPause(
  record: WorkflowRecord,
  inbox: Inbox,
  nowMs: number,
): { readonly fromMs: number; readonly untilMs: number } | undefined {
  if (isParkedByPause(record)) return { fromMs: pausedSinceMs(record) ?? 0, untilMs: nowMs };
  const [pause] = itemsOfKind(inbox.items, 'pause');
  const end = inbox.isPaused ? undefined : inbox.items.findLast(endsPause);
  return pause && { fromMs: inbox.confirmedMs(pause), untilMs: end ? inbox.confirmedMs(end) : nowMs };
}

/** Returns when the run could first have advanced after its last entry, or Infinity. */
function workDueMs({ waits, runStartedMs }: WorkflowRecord, journal: readonly JournalEntry[], inbox: Inbox): number {
  const lastEntryMs = Math.max(runStartedMs, journal.at(-1)?.atMs ?? 0);
  // A full list may omit due work.
  if (waits.length === 0 || mayOmitWaits(waits)) return lastEntryMs;
  const remoteSteps = unansweredStepNames(journal);
  const waitsMs = waits.map((wait) => wait.untilMs ?? (needsEvent(wait, remoteSteps) ? Infinity : lastEntryMs));
  const eventsMs = inbox.items.filter(bringsWork).map((item) => inbox.confirmedMs(item));
  // The code has had the chance to read older events.
  const times = [...waitsMs, ...eventsMs.filter((atMs) => atMs >= lastEntryMs)];
  return Math.max(
    lastEntryMs,
    times.reduce((first, atMs) => Math.min(first, atMs)),
  );
}

function bringsWork(item: InboxItem): boolean {
  if (item.kind === 'step-done') return item.reply.hasBegun !== true;
  return item.kind === 'barrier' ? item.callbackKey !== undefined : KINDS_THAT_BRING_WORK.has(item.kind);
}

function needsEvent({ command, name, limiter, handover }: WorkflowWait, remoteSteps: ReadonlySet<string>): boolean {
  if (handover !== undefined) return false;
  return limiter !== undefined || command === 'signal' || command === 'child' || remoteSteps.has(name);
}

function unansweredStepNames(journal: readonly JournalEntry[]): ReadonlySet<string> {
  const sent = new Set<number>();
  for (const entry of journal) {
    if (entry.kind === 'attempt' && entry.sent === true) sent.add(entry.at);
    else if ('at' in entry) sent.delete(entry.at);
  }
  return new Set(journal.flatMap((entry) => (entry.kind === 'command' && sent.has(entry.at) ? entry.name : [])));
}
