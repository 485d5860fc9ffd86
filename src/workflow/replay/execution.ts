// Runs a workflow method against a journal. After each entry the method gets one turn to run as far as it can. Replayed
// and new entries take the same path, so both behave alike. The activation performs the requested commands.
import type { CommandEntry, JournalEntry } from '../../core/records/workflow-journal.js';
import type { WorkflowRecord } from '../../ports/workflow-store.js';
import { Command, commandText } from './command.js';
import type { CommandWork } from './command.js';
import { Compensations } from './compensations.js';
import { createFlow } from './create-flow.js';
import type { PlannedWorkflow } from '../define/planned-workflow.js';
import { checkedValue } from '../define/planned-workflow.js';
import { SeededValues } from './seeded-values.js';
import { crashBackoffMs } from './step-end.js';
import {
  WorkflowError,
  childFailed,
  diverged,
  isProgrammingError,
  isCancellation,
  methodProblem,
  recordedCause,
  stepFailed,
  workflowCancelled,
} from '../define/workflow-errors.js';

/** Average memory per entry, including the command and its promise but not the result. */
const ENTRY_BYTES = 500;

/** The outcome of the method, after pending work and compensations have finished. */
export type Ending =
  | { readonly kind: 'completed'; readonly value: unknown }
  | { readonly kind: 'failed' | 'cancelled'; readonly error: unknown }
  | { readonly kind: 'continued'; readonly input: unknown };

export class Execution {
  readonly workflow: PlannedWorkflow;
  readonly record: WorkflowRecord;
  readonly commands: Command[] = [];
  readonly values: SeededValues;
  readonly queries = new Map<string, () => unknown>();
  /** Children abandoned since the last entry. They must be sent a cancel event. */
  readonly abandoned: Command[] = [];
  readonly #turn: () => Promise<void>;
  /** Commands that may be open. Settled commands are pruned on each read. */
  #open: Command[] = [];
  readonly #compensations = new Compensations();
  readonly #cancelled = new AbortController();
  /** The journal's commands, which are compared with those that the method issues. */
  #recorded: readonly CommandEntry[] = [];
  /** Number of journal entries still to replay. */
  #replayRemaining = 0;
  #entries = 0;
  #characters = 0;
  #timeMs: number;
  #isTurn = false;
  #methodIsOver = false;
  /** The method has returned, and its pending steps and children are being awaited. */
  #waitsForChildren = false;
  #cancelsNext = false;
  #continued: { readonly input: unknown } | undefined;
  ending: Ending | undefined;
  /** Why the workflow is blocked. */
  problem: Error | undefined;

  /** @param turn resolves once the microtask queue is empty */
  constructor(workflow: PlannedWorkflow, record: WorkflowRecord, turn: () => Promise<void>) {
    this.workflow = workflow;
    this.record = record;
    this.values = new SeededValues(record.seed);
    this.#turn = turn;
    this.#timeMs = record.runStartedMs;
  }

  get nowMs(): number {
    return this.#timeMs;
  }

  get cancelled(): AbortSignal {
    return this.#cancelled.signal;
  }

  /** Whether `continueAsNew` was called. New events then belong to the next run. */
  get continues(): boolean {
    return this.#continued !== undefined;
  }

  /** Whether the execution has ended or is blocked. */
  get isOver(): boolean {
    return this.ending !== undefined || this.problem !== undefined;
  }

  /** Whether a cancellation can still reach the method or its pending work. */
  get takesCancellation(): boolean {
    const reaches = !this.#methodIsOver || this.#waitsForChildren;
    return reaches && !this.#cancelled.signal.aborted && this.#continued === undefined;
  }

  /** True while the method runs; false inside a step or after awaiting a non-flow promise. */
  get isTurn(): boolean {
    return this.#isTurn;
  }

  /** Number of entries applied. */
  get entries(): number {
    return this.#entries;
  }

  /** Estimated memory use: a fixed cost per entry plus the serialized results. */
  get bytes(): number {
    return this.#entries * ENTRY_BYTES + this.#characters;
  }

  /** Commands that are issued but not settled. */
  get open(): readonly Command[] {
    this.#open = this.#open.filter(({ state }) => state === 'open');
    return this.#open;
  }

  /** Starts the method and runs it to the end of the journal, or until `problem` is set. */
  async replay(journal: readonly JournalEntry[]): Promise<void> {
    this.#recorded = journal.filter((entry) => entry.kind === 'command');
    this.#replayRemaining = journal.length;
    const input = await checkedValue(this.workflow.options.input, this.record.input);
    if ('problem' in input) {
      this.problem = diverged(`the recorded workflow input does not match the schema: ${input.problem}`);
      return;
    }
    await this.#runTurn(() => void this.#program(input.value));
    for (const entry of journal) {
      if (this.problem !== undefined) return;
      this.abandoned.length = 0;
      this.#replayRemaining -= 1;
      await this.apply(entry);
    }
  }

  /** Applies a replayed or new entry and advances the method. */
  async apply(entry: JournalEntry): Promise<void> {
    this.#entries += 1;
    if (entry.kind === 'completed' && entry.value !== undefined) this.#characters += JSON.stringify(entry.value).length;
    if (entry.kind !== 'command') this.#timeMs = Math.max(this.#timeMs, entry.atMs);
    if (entry.kind === 'cancelled') return this.#runTurn(() => this.#cancel());
    if (entry.kind === 'resumed') this.#resume();
    else if (entry.kind !== 'ended') await this.#applyTo(this.commands[entry.at], entry);
  }

  /** Registers a command and compares it with the journal, if it is recorded there. */
  issue(name: string, work: CommandWork): Command {
    if (!this.#isTurn) return this.#outOfTurn(name, work);
    if (this.#cancelsNext && work.command !== 'compensate' && work.command !== 'patched') {
      this.#cancelsNext = false;
      const refused = new Command(this.commands.length, name, work);
      refused.reject(workflowCancelled());
      return refused;
    }
    if (work.command !== 'patched') this.#skipRemovedPatches();
    const command = new Command(this.commands.length, name, work);
    this.#compare(command);
    this.commands.push(command);
    this.#open.push(command);
    return command;
  }

  /** True if the patch is recorded here, or replay has reached the end of the journal. */
  patched(change: string): boolean {
    const next = this.#recorded[this.commands.length];
    const isRecorded = next?.command === 'patched' && next.name === change;
    if (!isRecorded && (next !== undefined || this.#replayRemaining > 0)) return false;
    const command = this.issue(change, { command: 'patched' });
    if (command.state === 'open') command.resolve(undefined);
    return true;
  }

  continueAsNew(input: unknown): void {
    this.#continued ??= { input };
  }

  /** Blocks the workflow because its code broke a rule. */
  refuse(sentence: string): void {
    this.problem ??= diverged(sentence);
  }

  #compare(command: Command): void {
    const recorded = this.#recorded[this.commands.length];
    if (recorded === undefined || (recorded.command === command.kind && recorded.name === command.name)) return;
    const was = commandText({ kind: recorded.command, name: recorded.name });
    this.problem ??= diverged(
      `the history has ${was}, but the code requested ${commandText(command)} (command ${recorded.at})`,
    );
  }

  /** Skips recorded patches whose `patched` call has since been removed from the code. */
  #skipRemovedPatches(): void {
    for (;;) {
      const recorded = this.#recorded[this.commands.length];
      if (recorded?.command !== 'patched') return;
      const passed = new Command(this.commands.length, recorded.name, { command: 'patched' });
      passed.resolve(undefined);
      this.commands.push(passed);
    }
  }

  #outOfTurn(name: string, work: CommandWork): Command {
    const command = new Command(this.commands.length, name, work);
    const rule = diverged(
      `${commandText(command)} was requested inside a step or a query, or after the method awaited a non-flow promise; call flow only from the workflow method, and await only promises returned by flow`,
    );
    this.problem ??= rule;
    // Reject, so that a step or query that awaits the command does not hang.
    command.reject(rule);
    return command;
  }

  async #applyTo(
    command: Command | undefined,
    entry: Exclude<JournalEntry, { kind: 'cancelled' | 'resumed' | 'ended' }>,
  ): Promise<void> {
    if (command === undefined) {
      if (entry.kind !== 'command') return;
      this.#skipRemovedPatches();
      if (this.commands[entry.at] === undefined) this.problem ??= this.#missing(entry);
      return;
    }
    switch (entry.kind) {
      case 'command':
        Object.assign(command, { recorded: true, askedMs: entry.atMs, dueMs: entry.dueMs });
        return;
      case 'attempt':
        begin(command, entry, this.record.seed);
        return;
      case 'attempt-failed':
        Object.assign(command, { inDoubt: false, nextMs: entry.nextMs, dueMs: undefined });
        if (entry.spent) Object.assign(command, { failures: command.failures + 1, unspent: 0 });
        else command.unspent += 1;
        return;
      case 'stuck':
        Object.assign(command, { inDoubt: false, stuck: true, stuckBy: entry.error, dueMs: undefined });
        return;
      case 'completed':
        return this.#complete(command, entry);
      case 'failed':
        command.inDoubt = false;
        return this.#runTurn(() => command.reject(failureOf(command, entry)));
    }
  }

  async #complete(command: Command, entry: Extract<JournalEntry, { kind: 'completed' }>): Promise<void> {
    command.inDoubt = false;
    let { value } = entry;
    const schema = entry.timedOut === true ? undefined : command.resultSchema;
    if (schema !== undefined) {
      const checked = await checkedValue(schema, value);
      if ('problem' in checked) {
        this.problem ??= diverged(`recorded ${commandText(command)} no longer matches its schema: ${checked.problem}`);
        return;
      }
      value = checked.value;
    }
    if (command.work.command === 'step') this.#compensations.add(command, value);
    return this.#runTurn(() => command.resolve(value));
  }

  /** Runs the method as far as it can go. It must then have ended or be waiting for an open command. */
  async #runTurn(act: () => void = () => undefined): Promise<void> {
    this.#isTurn = true;
    act();
    await this.#turn();
    this.#isTurn = false;
    if (this.#continued !== undefined && !this.#methodIsOver) this.#continue(this.#continued.input);
    if (this.problem !== undefined || this.ending !== undefined || this.open.length > 0) return;
    this.problem = diverged(
      `the workflow method is awaiting a non-flow promise, or one that can never settle${this.#last()}; wrap other asynchronous work in flow.step()`,
    );
  }

  /** Continues as new only after pending work settles, so that no step result is lost. */
  #continue(input: unknown): void {
    for (const command of this.open) if (command.isWait) command.state = 'withdrawn';
    if (this.open.length > 0) return;
    this.#methodIsOver = true;
    this.ending = { kind: 'continued', input };
  }

  async #program(input: unknown): Promise<void> {
    try {
      const run = (): Promise<unknown> => this.workflow.run(createFlow(this), input as never);
      const { watch } = this.workflow;
      const value = await (watch === undefined ? run() : watch((sentence) => this.refuse(sentence), run));
      if (this.#continued !== undefined) return;
      await this.#whenSettled(true);
      this.ending ??= { kind: 'completed', value };
    } catch (error) {
      if (isProgrammingError(error)) {
        this.problem ??= methodProblem(error);
        return;
      }
      if (this.#continued !== undefined || this.problem !== undefined) return;
      await this.#whenSettled(false);
      // In-doubt steps have now been retried and settled, so it is safe to compensate.
      for (const { command, undo } of this.#compensations.reversed())
        await this.issue(command.name, { command: 'compensate', step: undo }).promise;
      this.ending ??= { kind: isCancellation(error) ? 'cancelled' : 'failed', error };
    }
  }

  /** Waits for pending work after the method ends. Withdraws sleeps and signals, and children if it failed. */
  async #whenSettled(waitsForChildren: boolean): Promise<void> {
    this.#methodIsOver = true;
    this.#waitsForChildren = waitsForChildren;
    for (const command of this.open) {
      const isLeft = command.isWait || (command.kind === 'child' && !waitsForChildren);
      if (isLeft) command.state = 'withdrawn';
      if (isLeft && command.kind === 'child') this.abandoned.push(command);
    }
    while (this.open.length > 0) await Promise.allSettled(this.open.map(({ promise }) => promise));
    this.#waitsForChildren = false;
  }

  /** Rejects pending waits once. A running step is aborted, and its result is recorded first. */
  #cancel(): void {
    this.#cancelled.abort(workflowCancelled());
    this.#cancelsNext = true;
    for (const command of this.open) {
      if (command.kind === 'compensate' || command.kind === 'publish' || command.inDoubt) continue;
      if (command.kind === 'child') this.abandoned.push(command);
      this.#cancelsNext = false;
      command.reject(workflowCancelled());
    }
  }

  #resume(): void {
    for (const command of this.open)
      if (command.stuck) Object.assign(command, { stuck: false, stuckBy: undefined, failures: 0, nextMs: -Infinity });
  }

  #missing(entry: CommandEntry): Error {
    const was = commandText({ kind: entry.command, name: entry.name });
    const now =
      this.ending === undefined ? 'the workflow code waits for something else' : 'the workflow code has ended';
    return diverged(`the history has ${was}, but ${now} (command ${entry.at})`);
  }

  #last(): string {
    const last = this.commands.at(-1);
    return last === undefined ? '' : ` after ${commandText(last)}`;
  }
}

/** Applies an attempt entry. Only remote attempts get `dueMs`; `StepRun` times out local ones. */
function begin(command: Command, entry: Extract<JournalEntry, { kind: 'attempt' }>, seed: string): void {
  const { attempt: attempts, atMs: startedMs, sent = false } = entry;
  const limitMs = sent ? command.step?.timeoutMs : undefined;
  const dueMs = limitMs === undefined ? undefined : startedMs + limitMs;
  const lost = command.inDoubt ? command.lost + 1 : 0;
  const nextMs = lost === 0 ? -Infinity : startedMs + crashBackoffMs(lost, jitterOf(command, attempts, seed));
  Object.assign(command, { attempts, startedMs, inDoubt: true, lost, sent, dueMs, nextMs });
}

/** Jitter in [0, 1). Stable across replays, but different for each workflow, step and attempt. */
function jitterOf({ at }: Command, attempt: number, seed: string): number {
  return new SeededValues(`${seed}/${at}`).next(attempt) / 2 ** 32;
}

function failureOf(command: Command, { error }: Extract<JournalEntry, { kind: 'failed' }>): Error {
  if (error.code === 'WORKFLOW_CANCELLED') return workflowCancelled();
  if (command.kind === 'child') return childFailed(command.name, error);
  if (command.kind !== 'publish') return stepFailed(command.name, error);
  return new WorkflowError('PUBLISH_REFUSED', error.message, { step: command.name, cause: recordedCause(error) });
}
