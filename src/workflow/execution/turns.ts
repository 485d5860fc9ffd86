// Divides a journal into turns. A turn is one event, and everything that the workflow code does until it waits again.
// Turn 0 is the start of the method. Patches and random values belong to turns, so neither depends on command numbers.
import { decodeEntry } from '../../core/formats/decoded-entry.js';
import {
  mayOmitWaits,
  createNoteEntry,
  isCommandEntry,
  noteOf,
  readFormatVersion,
  readRunOrigin,
  type CommandEntry,
  type JournalEntry,
} from '../../core/formats/workflow-journal.js';
import type { WorkflowSnapshot } from '../../ports/workflow/workflow-store.js';

export interface RecordedTurn {
  /** The journal index of `event`, or -1 in turn 0. */
  readonly index: number;
  readonly event: JournalEntry | undefined;
  readonly commands: CommandEntry[];
  readonly patches: string[];
  /** The code answered an update, changed an attribute or cancelled a scope. */
  hasNotes?: boolean;
}

export function startsTurn(entry: JournalEntry): boolean {
  if (entry.kind === 'command') return entry.note?.kind === 'signal' || entry.note?.kind === 'update';
  const { kind } = entry;
  return kind === 'completed' || kind === 'failed' || kind === 'attempt-failed' || kind === 'cancelled';
}

/** Whether the entry is the end of a grace period that a blocked run has reached. */
export function endsBlockedRun(entry: JournalEntry | undefined): boolean {
  return entry?.kind === 'cancelled' && entry.wasBlocked === true;
}

/** Returns the cancellation that took effect before the method started, if any. It starts no turn. */
export function inheritedCancellation(
  journal: readonly JournalEntry[],
): Extract<JournalEntry, { kind: 'cancelled' }> | undefined {
  const [first, second] = journal;
  if (first === undefined || second?.kind !== 'cancelled') return undefined;
  return readFormatVersion(first) !== undefined && readRunOrigin(journal) === undefined ? second : undefined;
}

export function splitIntoTurns(journal: readonly JournalEntry[]): readonly RecordedTurn[] {
  const inherited = inheritedCancellation(journal);
  const turns: RecordedTurn[] = [{ index: -1, event: undefined, commands: [], patches: [] }];
  for (const [index, entry] of journal.entries()) {
    if (startsTurn(entry) && entry !== inherited) turns.push({ index, event: entry, commands: [], patches: [] });
    const decoded = decodeEntry(entry);
    const turn = turns.at(-1);
    if (decoded.kind === 'patch') turns[decoded.turn]?.patches.push(decoded.name);
    else if (decoded.kind === 'command') turns[decoded.turn ?? turns.length - 1]?.commands.push(decoded);
    else if (turn !== undefined && isWrittenAfterTurn(entry)) turn.hasNotes = true;
  }
  return turns;
}

/** Whether a result was stored without its turn. A retry by release 1.4 copies the mark to the results that it keeps. */
function isUnseenResult(entry: JournalEntry | undefined): boolean {
  return entry !== undefined && 'isUnseen' in entry && !('keptMs' in entry);
}

/**
 * Shows that the code has finished all earlier turns, although they may have left no other entry. It has the form of
 * carried update answers, so that no release takes it for a reaction.
 */
export function createTurnsSeenEntry(atMs: number): CommandEntry {
  return createNoteEntry({ kind: 'answers', answers: [], isCarried: true }, atMs);
}

function isTurnsSeenEntry(entry: JournalEntry): boolean {
  const note = noteOf(entry);
  return note?.kind === 'answers' && note.answers.length === 0;
}

/** The turns of the results that no worker is known to have given to the code. */
export function unseenTurns(journal: readonly JournalEntry[]): readonly number[] {
  if (!journal.some(isUnseenResult)) return [];
  const finished = lastFinishedTurn(journal, false);
  return splitIntoTurns(journal).flatMap(({ event }, turn) => (turn > finished && isUnseenResult(event) ? turn : []));
}

/** The unseen turns of a terminated run, and the turn before them if that one blocked the run. */
export function turnsLeftByTermination(journal: readonly JournalEntry[]): readonly number[] {
  const end = journal.at(-1);
  const before = journal.slice(0, -1);
  const unseen = unseenTurns(before);
  const [first] = unseen;
  if (first === undefined || end?.kind !== 'ended' || end.wasBlocked !== true) return unseen;
  return first - 1 > lastFinishedTurn(before, true) ? [first - 1, ...unseen] : unseen;
}

/**
 * Returns the last turn that the code is known to have finished, or -1. An event and its turn are stored together,
 * with three exceptions: a result that is marked as unseen, the events of a blocked workflow, and a result that is known
 * as soon as its command is recorded.
 */
export function lastFinishedTurn(
  journal: readonly JournalEntry[],
  isBlocked: boolean,
  hasReceivedResult?: (command: CommandEntry) => boolean,
): number {
  const inherited = inheritedCancellation(journal);
  const commands = journal.filter(isCommandEntry);
  let turn = 0;
  let finished = -1;
  for (const entry of journal) {
    if (entry === inherited) continue;
    if (startsTurn(entry)) {
      turn += 1;
      finished = turnFinishedBy(entry, commands, turn, isBlocked, hasReceivedResult) ?? finished;
    } else if (entry.kind === 'command' && entry.turn !== undefined) finished = Math.max(finished, entry.turn);
    else if (entry.kind === 'ended' || isWrittenAfterTurn(entry) || isTurnsSeenEntry(entry)) finished = turn;
  }
  return finished;
}

/**
 * Returns the last turn to which a new patch does not apply. The turn after a publish may leave no entry, but the record
 * lists the publish among its waits until the code has received the result.
 */
export function lastPassedTurn({
  record: { status, waits },
  journal,
}: Pick<WorkflowSnapshot, 'record' | 'journal'>): number {
  const listsAllWaits = status === 'running' && !mayOmitWaits(waits);
  const hasReceivedResult = ({ command, name }: CommandEntry): boolean =>
    listsAllWaits && !waits.some((wait) => wait.command === command && wait.name === name);
  return lastFinishedTurn(journal, status === 'blocked', hasReceivedResult);
}

/** Returns the last turn that the event of `turn` proves to be finished, if any. */
function turnFinishedBy(
  event: JournalEntry,
  commands: readonly CommandEntry[],
  turn: number,
  isBlocked: boolean,
  hasReceivedResult: ((command: CommandEntry) => boolean) | undefined,
): number | undefined {
  const command = event.kind !== 'command' && 'at' in event ? commands[event.at] : undefined;
  const kind = command?.command;
  if (kind === 'publish' || (kind === 'child' && event.kind === 'failed')) {
    return command !== undefined && hasReceivedResult?.(command) === true ? turn : undefined;
  }
  if (!isBlocked && !isUnseenResult(event)) return turn;
  return kind === 'step' || kind === 'compensate' ? undefined : turn - 1;
}

function isWrittenAfterTurn(entry: JournalEntry): boolean {
  const note = noteOf(entry);
  return note?.kind === 'answers' ? note.isCarried !== true : note?.kind === 'attributes' || note?.kind === 'scope';
}
