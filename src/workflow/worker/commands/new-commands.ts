// Converts new commands to journal entries and outgoing messages, and computes their due times.
import { toError } from '../../../core/base/errors.js';
import { hours, minutes } from '../../../core/base/options.js';
import type { EntryOfKind } from '../../../core/records/decoded-entry.js';
import {
  toRedactedJournalError,
  createNoteEntry,
  type CommandEntry,
  type JournalEntry,
  type WorkflowWait,
} from '../../../core/records/workflow-journal.js';
import type { Clock } from '../../../ports/clock.js';
import type { OutgoingRow } from '../../../ports/workflow-store.js';
import { validateStoredValue, type RunnableWorkflow } from '../../define/runnable-workflow.js';
import { messageIdOf } from '../../events/workflow-ids.js';
import type { ParentCommand } from '../../intake/parent-replies.js';
import { waitFlagsOf, type Command } from '../../replay/command.js';
import type { ChildWorkflowSpec } from '../../replay/command-specs.js';
import { isChild, type ChildCommand } from '../../replay/commands/child.js';
import { PublishCommand } from '../../replay/commands/publish.js';
import { isStep, type StepCommand } from '../../replay/commands/step.js';
import { SignalCommand, SleepCommand } from '../../replay/commands/waits.js';
import type { Execution } from '../../replay/execution.js';
import { permanentFailureEntry, type TimeAndRandom } from '../../replay/step-end.js';
import type { OutboxRowBuilder } from '../publish/outbox-row-builder.js';
import { extendedTimeoutEntry, nextAttemptAtMs, replyTimeoutEntry, type PublishOutages } from './remote-steps.js';
import { nextDeadlineMs } from './workflow-timeout.js';

export interface MessageDependencies {
  readonly clock: Clock;
  newest(name: string): RunnableWorkflow | undefined;
  /** Called when a child workflow is started. */
  onChild(name: string): void;
}

/** Caps the list of waits, which is informational and part of every write. */
export const MAX_REPORTED_WAITS = 100;

/** The broker may drop the start or the result of a remote child. The start is repeated at doubling intervals. */
const MIN_CHILD_START_RESEND_MS = minutes(1);
const MAX_CHILD_START_RESEND_MS = hours(24);

export interface NewMessages {
  readonly outboxRows: readonly OutgoingRow[];
  /** Results of commands that settle as soon as they are recorded. */
  readonly immediateResultEntries: readonly JournalEntry[];
}

export function sendsMessage(command: Command): command is ChildCommand | PublishCommand {
  return isChild(command) || command instanceof PublishCommand;
}

/** Builds the messages of unrecorded commands, and cancel events for stopped children. */
export async function buildNewMessages(
  execution: Execution,
  rows: OutboxRowBuilder,
  deps: MessageDependencies,
  nowMs: number,
): Promise<NewMessages> {
  const outgoing: OutgoingRow[] = [];
  const settled: JournalEntry[] = [];
  for (const command of execution.unrecordedCommands.filter(sendsMessage)) {
    const { at } = command;
    if (isChild(command) && !command.isWait) deps.onChild(command.child.name);
    if (isChild(command) && command.isStartDeferred) continue;
    const kept = execution.resultsFromEarlierRun?.resultOfPublish(command, nowMs);
    if (kept !== undefined) {
      settled.push(kept);
      continue;
    }
    try {
      outgoing.push(await buildOutboxRow(execution, command, rows, deps));
      if (command.kind === 'publish') settled.push({ kind: 'completed', at, atMs: nowMs });
    } catch (error) {
      settled.push({
        kind: 'failed',
        at,
        atMs: nowMs,
        error: toRedactedJournalError(toError(error), execution.redact),
      });
    }
  }
  for (const child of execution.settler.childrenToCancel.splice(0))
    outgoing.push(...childCancelRows(execution, child, rows));
  return { outboxRows: outgoing, immediateResultEntries: settled };
}

/** Builds the entries for everything that the code has done since the last entry. */
export function buildNewEntries(
  execution: Execution,
  unrecorded: readonly Command[],
  nowMs: number,
): readonly CommandEntry[] {
  const { values, patches, scopes, attributes, updates, ending } = execution;
  const input = values.takeInputEntry(nowMs);
  const entries = input === undefined ? [] : [input];
  entries.push(...patches.takeNewEntries(nowMs));
  entries.push(...execution.newMarkers(nowMs));
  for (const command of unrecorded) entries.push(toCommandEntry(command, nowMs));
  for (const note of [...scopes.newNotes, attributes.takeNote(), updates.newNote(nowMs, ending !== undefined)])
    if (note !== undefined) entries.push(createNoteEntry(note, nowMs));
  return entries;
}

function isMetCondition(command: Command, drainsInbox?: true): boolean | undefined {
  return command instanceof SignalCommand && command.work.drainsInbox === drainsInbox && command.work.condition?.();
}

/** Returns an entry that needs no event or timer: a reused result, or the end of a `flow.condition`. */
export function immediateResultEntry(execution: Execution, atMs: number): JournalEntry | undefined {
  const { resultsFromEarlierRun } = execution;
  const entry =
    resultsFromEarlierRun && (resultsFromEarlierRun.nextEntry(atMs) ?? buildSkippedCommandEntry(execution, atMs));
  if (entry !== undefined || resultsFromEarlierRun?.isActive === true) return entry;
  return metConditionEntry(execution, atMs);
}

/** Returns the end of the oldest `flow.condition` that is met. */
export function metConditionEntry(execution: Execution, atMs: number): EntryOfKind<'completed'> | undefined {
  try {
    const met = execution.open.find((command) => isMetCondition(command));
    return met && { kind: 'completed', at: met.at, atMs, value: true };
  } catch (error) {
    execution.block(`the function given to flow.condition() threw: ${toError(error).message}`);
    return undefined;
  }
}

/** A retry or fork does not start a step or child whose scope has already stopped it. */
function buildSkippedCommandEntry({ runnable, nowMs }: Execution, atMs: number): JournalEntry | undefined {
  const skipped = runnable.find(
    (command) =>
      command.stopReason !== undefined &&
      command.kind !== 'publish' &&
      !command.isCleanup &&
      command.attempts === 0 &&
      !(isChild(command) && command.hasStartedChild),
  );
  return (
    skipped && {
      kind: 'failed',
      at: skipped.at,
      atMs,
      keptMs: nowMs,
      error: toRedactedJournalError(skipped.stopReason),
    }
  );
}

/** Returns the end of a `flow.handlersFinished` call. Call it once no event in the inbox can be applied. */
export function handlersFinishedEntry(execution: Execution, atMs: number): JournalEntry | undefined {
  const met = execution.runnable.find((command) => isMetCondition(command, true));
  return met && { kind: 'completed', at: met.at, atMs };
}

/** Returns when the start of a child, or the request for a result, must be sent, apart from the first time. */
export function childStartResendAtMs(command: ChildCommand, execution: Execution): number {
  const { isStartDeferred, attempts, sentMs } = command;
  if (!execution.has('repeatsRequests')) return Infinity;
  if (isStartDeferred && attempts === 0) return 0;
  // A workflow reports its end only to its parent, so a result is polled.
  return execution.isRemoteChild(command.child.name) || command.isWait
    ? sentMs + Math.min(MAX_CHILD_START_RESEND_MS, MIN_CHILD_START_RESEND_MS * 2 ** Math.max(0, attempts - 1))
    : Infinity;
}

export async function buildChildStart(
  execution: Execution,
  command: ChildCommand,
  rows: OutboxRowBuilder,
  deps: MessageDependencies,
): Promise<{ readonly entry: JournalEntry; readonly outgoing: readonly OutgoingRow[] }> {
  const { at, attempts, isStartDeferred } = command;
  const atMs = deps.clock.now();
  const attempt = Math.max(attempts, isStartDeferred ? 0 : 1) + 1;
  try {
    const row = await buildOutboxRow(execution, command, rows, deps);
    // The store drops a row whose id it still holds, although the earlier row may already have had its effect.
    const outgoing = [
      {
        ...row,
        messageId: execution.isRemoteChild(command.child.name) ? row.messageId : `${row.messageId}/${attempt}`,
      },
    ];
    for (const signal of signalsToRepeat(execution, command))
      outgoing.push(await buildOutboxRow(execution, signal, rows, deps));
    return { entry: { kind: 'attempt', at, attempt, atMs, sent: true }, outgoing };
  } catch (error) {
    return {
      entry: { kind: 'failed', at, atMs, error: toRedactedJournalError(toError(error), execution.redact) },
      outgoing: [],
    };
  }
}

/** A retry skips the signals that the earlier run sent, but a child that starts over has lost them. */
function signalsToRepeat(
  execution: Execution,
  { at, child, isStartDeferred }: ChildCommand,
): readonly PublishCommand[] {
  const fields = retryFieldsOf(execution, child);
  if (!isStartDeferred || !('retry' in fields) || fields.retry !== 'restart') return [];
  const isSignalToChild = ({ publish }: PublishCommand): boolean =>
    'event' in publish && publish.event.kind === 'signal' && publish.workflow === child.name && publish.id === child.id;
  return execution.commands
    .slice(at + 1)
    .filter((command) => command instanceof PublishCommand)
    .filter((command) => command.place !== undefined && isSignalToChild(command));
}

function toCommandEntry(command: Command, atMs: number): CommandEntry {
  const { at, kind, name, place, turn, context } = command;
  const entry: CommandEntry = context.has('recordsDecisions')
    ? { kind: 'command', at, command: kind, name, atMs, turn }
    : { kind: 'command', at, command: kind, name, atMs };
  return Object.assign(entry, place === undefined ? undefined : { place }, command.entryFields(atMs));
}

/** Builds the message for a publish or child start. @throws PulseworkError PUBLISH_REFUSED if it can never be sent */
async function buildOutboxRow(
  execution: Execution,
  command: ChildCommand | PublishCommand,
  rows: OutboxRowBuilder,
  deps: Pick<MessageDependencies, 'newest'>,
): Promise<OutgoingRow> {
  const { at } = command;
  const messageId = messageIdOf(execution, at);
  if (command.kind === 'publish') {
    const { publish } = command;
    if ('topic' in publish) return rows.buildMessageRow(publish, messageId);
    return rows.buildEventRow(
      publish.workflow,
      { v: 1, id: publish.id, eventId: messageId, ...publish.event },
      messageId,
    );
  }
  const { child } = command;
  const { input, attributes } = child;
  const parent = parentReference(execution, at);
  if (child.awaits === 'result')
    return rows.buildEventRow(
      child.name,
      { v: 1, id: child.id, kind: 'result', eventId: messageId, startId: child.startId, ...parent },
      messageId,
    );
  const local = deps.newest(child.name)?.options;
  // Any worker may store a start that has a version. Invalid input must reach a worker that can reject it.
  const version = local && 'value' in (await validateStoredValue(local.input, input)) ? local.version : undefined;
  const start = { v: 1, id: child.id, kind: 'start', version, input, attributes, ...parent } as const;
  return rows.buildEventRow(
    child.name,
    {
      ...start,
      ...(version === undefined && { oldestVersion: child.version ?? 1 }),
      ...retryFieldsOf(execution, child),
      idReuse: local?.idReuse,
      ...(child.awaits && { detached: true }),
    },
    messageId,
  );
}

/** Says what happens if an earlier run of this workflow has started a child with the same id. */
function retryFieldsOf({ record, origin }: Execution, { earlier }: ChildWorkflowSpec) {
  const { retries, run, runOffset = 0 } = record;
  // Apart from a retry itself, only a workflow that has started over may do the work of earlier children again.
  if (retries === undefined || (origin === undefined && runOffset === 0)) return {};
  const resumes = earlier !== undefined && earlier.hasSameInput !== false;
  const firstRun = origin === undefined ? run : (origin.firstRun ?? 0);
  return {
    retry: resumes ? 'resume' : 'restart',
    ...(earlier?.hasSameInput === true && { hasSameInput: true }),
    ...(firstRun > runOffset + 1 && { finishedRuns: { first: runOffset + 1, last: firstRun - 1 } }),
  } as const;
}

/** Returns no row if the event cannot be sent. In that case the child could not have been started either. */
function childCancelRows(execution: Execution, { at, child }: ChildCommand, rows: OutboxRowBuilder): OutgoingRow[] {
  const eventId = messageIdOf(execution, `${at}/cancel`);
  const parent = parentReference(execution, at);
  try {
    return [rows.buildEventRow(child.name, { v: 1, id: child.id, kind: 'cancel', eventId, ...parent }, eventId)];
  } catch {
    return [];
  }
}

/** @param at the index of the command that started the child */
function parentReference({ record: { name, id, run }, idSeed }: Execution, at: number): ParentCommand {
  return { parent: { name, id, run, at }, parentSeed: idSeed };
}

export function expiredWaitEntry(expired: Command, environment: TimeAndRandom, deps: PublishOutages): JournalEntry {
  const { nowMs } = environment;
  if (isStep(expired)) return extendedTimeoutEntry(expired, nowMs, deps) ?? replyTimeoutEntry(expired, environment);
  if (expired instanceof SleepCommand) return expired.firedEntry(nowMs);
  return { kind: 'completed', at: expired.at, atMs: nowMs, timedOut: true };
}

/**
 * Returns when the next wait or step is due.
 * @param delayedUntilMs the earliest time to return for a wait
 * @param which selects the steps to consider; all by default
 */
export function nextWakeMs(
  execution: Execution,
  delayedUntilMs: number,
  which: (command: StepCommand) => boolean = () => true,
): number | undefined {
  let wakeMs = nextDeadlineMs(execution);
  for (const command of execution.runnable) {
    const { dueMs } = command;
    if (dueMs !== undefined) wakeMs = Math.min(wakeMs, Math.max(dueMs, delayedUntilMs));
    else if (isChild(command)) wakeMs = Math.min(wakeMs, childStartResendAtMs(command, execution));
    else if (isStep(command) && which(command)) wakeMs = Math.min(wakeMs, nextAttemptAtMs(command));
  }
  return wakeMs === Infinity ? undefined : Math.max(0, wakeMs);
}

/** Ends an interrupted step that its scope has abandoned, so that it does not run again after the grace period. */
export function outlivedStepEntry({ open }: Execution, atMs: number): JournalEntry | undefined {
  const step = open.filter(isStep).find((each) => each.hasOutlivedBoundedScope && each.attempt.kind === 'running');
  return step && permanentFailureEntry(step, step.stopReason, atMs);
}

/** Returns the repeatedly interrupted step with the longest remaining backoff. */
export function stepInCrashBackoff(execution: Execution, nowMs: number): StepCommand | undefined {
  const waiting = execution.open
    .filter(isStep)
    .filter(({ attempt, nextMs }) => attempt.kind === 'running' && nextMs > nowMs);
  return waiting.toSorted((one, other) => other.nextMs - one.nextMs)[0];
}

/** Describes the first open commands. @param runs whether a step is running locally, so that its timeout applies */
export function describeWaits(
  open: readonly Command[],
  runs: (command: StepCommand) => boolean,
): readonly WorkflowWait[] {
  return open.slice(0, MAX_REPORTED_WAITS).map((command) => {
    const { kind, name, awaits } = command;
    const untilMs = isStep(command) && !command.isSent ? attemptDeadlineMs(command, runs(command)) : command.dueMs;
    return {
      command: kind,
      name,
      ...waitFlagsOf(awaits),
      ...(untilMs !== undefined && Number.isFinite(untilMs) && { untilMs }),
    };
  });
}

function attemptDeadlineMs({ nextMs, startedMs = 0, step }: StepCommand, runs: boolean): number | undefined {
  if (!runs) return nextMs;
  // A step that ignores its abort signal is abandoned after a second timeout.
  return step.timeoutMs === undefined ? undefined : startedMs + 2 * step.timeoutMs;
}
