// What a retry or fork receives from the run that it repeats.
import type { HandledSignal, JournalEntry, UpdateRequest } from '../../../core/formats/workflow-journal.js';
import type { WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import type { Command } from '../command.js';
import type { ChildWorkflowSpec } from '../command-specs.js';

export interface EarlierChild {
  readonly id: string;
  /** Undefined if that is not known. */
  readonly hasInput: (input: unknown) => boolean | undefined;
}

export interface EarlierRun {
  /** While true, only `current` may run, and new events stay in the inbox. */
  readonly isActive: boolean;
  /** The command whose result is delivered next. */
  readonly current: Command | undefined;
  /** Call for each command that the code issues. */
  issued(command: Command): void;
  /** Call before an entry advances the method. */
  applied(entry: JournalEntry): void;
  /** Returns the next entry to record, or undefined while a step runs again. */
  nextEntry(atMs: number): JournalEntry | undefined;
  /** Returns the result of a publish that the earlier run has made. */
  resultOfPublish(command: Command, atMs: number): JournalEntry | undefined;
  /** Whether the earlier run was still waiting for the command. A stopped scope then waits too, or a race could flip. */
  wasRunning(command: Command): boolean;
  /** Whether a kept result must reach the command even if the run fails first. The plans of formats 2 and 3 cannot tell. */
  owesResult?(command: Command): boolean;
  /** Returns the earlier child that the next command repeats, if any. */
  earlierChild(name: string, awaits: ChildWorkflowSpec['awaits']): EarlierChild | undefined;
}

/** The part of an execution that receives them. */
export interface EarlierRunHost {
  readonly record: Pick<WorkflowRecord, 'status'>;
  readonly commands: readonly Command[];
  readonly nowMs: number;
  readonly acceptsUpdates: boolean;
  /** Whether the code has drawn a random value since its last event. */
  readonly hasDrawnInTurn: boolean;
  hasHandler(message: UpdateRequest | HandledSignal): boolean;
  signalWait(name: string): Command | undefined;
  block(sentence: string): void;
}
