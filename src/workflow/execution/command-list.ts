// Creates and numbers the commands of a run, and compares them with the journal.
//
// Updates, patches, attribute changes, unread signals and the origin of a retry or fork are markers, which do not
// affect the numbering.
import { historyMismatchText } from '../../core/base/released-texts.js';
import {
  isCommandEntry,
  type CommandAwaits,
  type CommandEntry,
  type JournalEntry,
} from '../../core/formats/workflow-journal.js';
import type { PromiseScope } from '../../ports/workflow/nondeterminism-detector.js';
import { describeCall, describeCommand, type Command, type CommandContext } from './command.js';
import type { WorkflowCommandSpec } from './command-specs.js';
import type { CancellationScope } from './cancellation-scope.js';
import { ChildCommand } from './commands/child.js';
import { CollectCommand } from './commands/collect.js';
import { PublishCommand } from './commands/publish.js';
import { StepCommand } from './commands/step.js';
import { PatchCommand, SignalCommand, SleepCommand } from './commands/waits.js';
import { withRecordedFinish, withRecordedRerun } from './step-defaults.js';
import { endsBlockedRun } from './turns.js';
import { recordedUndoSpec } from './sagas/compensation-words.js';

interface CommandListHost extends CommandContext {
  readonly promises: PromiseScope;
  block(sentence: string): void;
}

const NO_NUMBERS: ReadonlySet<number> = new Set();

const isOpen = ({ state }: Command): boolean => state === 'open';
const promiseOf = ({ promise }: Command): Promise<unknown> => promise;

export class CommandList {
  readonly all: Command[] = [];
  /** The commands of the journal that is replayed. */
  recorded: readonly CommandEntry[] = [];
  /** Whether the code has ever waited for a condition. */
  hasConditions = false;
  /** Whether the code has ever issued a step or child with `compensate`. */
  hasCompensate = false;
  readonly #host: CommandListHost;
  /** Settled commands are pruned on each read. */
  #mayBeOpen: Command[] = [];
  /** The numbers of the commands whose compensations the journal has. */
  #compensated: ReadonlySet<number | undefined> = NO_NUMBERS;
  #firstUnrecorded = 0;
  #hasMismatch = false;
  readonly #reopened: Set<Command> = new Set();
  /** In a run that was ended while it was blocked: how many commands its code had issued. */
  #countWhenBlocked = Infinity;

  constructor(host: CommandListHost) {
    this.#host = host;
  }

  /** Commands that are issued but not settled. */
  get open(): readonly Command[] {
    if (!this.#mayBeOpen.every(isOpen)) this.#mayBeOpen = this.#mayBeOpen.filter(isOpen);
    return this.#mayBeOpen;
  }

  /** The journal records commands in order. */
  get unrecorded(): readonly Command[] {
    while (this.all[this.#firstUnrecorded]?.recorded !== undefined) this.#firstUnrecorded += 1;
    return this.all.slice(this.#firstUnrecorded);
  }

  expect(journal: readonly JournalEntry[]): void {
    this.recorded = journal.filter(isCommandEntry);
    const compensations = this.recorded.filter(
      ({ undoes, question }) => undoes !== undefined && question === undefined,
    );
    if (compensations.length > 0) this.#compensated = new Set(compensations.map(({ undoes }) => undoes));
    const end = journal.findIndex(endsBlockedRun);
    if (end >= 0) this.#countWhenBlocked = journal.slice(0, end).filter(isCommandEntry).length;
  }

  /** Whether the replay of such a run has found all its compensations. Nothing else that the code does counts then. */
  get isCodeCutOff(): boolean {
    return this.all.length >= this.#countWhenBlocked && !this.#hasMismatch;
  }

  reopen(wait: Command): void {
    this.#mayBeOpen = [...this.open, wait].toSorted((one, other) => one.at - other.at);
    wait.reopen();
    this.#reopened.add(wait);
  }

  withdrawReopenedWaits(): void {
    for (const wait of this.open.filter((command) => this.#reopened.has(command))) wait.loseRace();
  }

  /** Returns a command that is not part of the run. */
  create(name: string, work: WorkflowCommandSpec): Command {
    return this.#host.promises.leaf(() => this.#construct(name, work), promiseOf);
  }

  add(name: string, work: WorkflowCommandSpec, scope: CancellationScope | undefined): Command {
    const recorded = this.recorded[this.all.length];
    const command = this.create(name, recorded === undefined ? work : this.#withRecordedFacts(work, recorded, scope));
    if (recorded !== undefined) this.#compare(command, recorded);
    if (work.command === 'signal' && work.condition !== undefined) this.hasConditions = true;
    if (command.compensate !== undefined) this.hasCompensate = true;
    this.all.push(command);
    this.#mayBeOpen.push(command);
    return command;
  }

  /** The journal decides what a deploy cannot change about a command that has begun. */
  #withRecordedFacts(
    work: WorkflowCommandSpec,
    recorded: CommandEntry,
    scope: CancellationScope | undefined,
  ): WorkflowCommandSpec {
    const wasCompensated = this.#compensated.has(recorded.at);
    if (work.command === 'step') {
      const undo = recordedUndoSpec(work.step.word, recorded, wasCompensated);
      const step = withRecordedRerun(undo ? { ...work.step, ...undo } : work.step, recorded);
      return { ...work, step: scope?.isWithinCleanup === true ? step : withRecordedFinish(step, recorded) };
    }
    if (work.command !== 'child' || recorded.child === undefined) return work;
    const undo = recordedUndoSpec(work.child.word, recorded, wasCompensated);
    return { ...work, child: { ...work.child, ...undo, id: recorded.child } };
  }

  #construct(name: string, work: WorkflowCommandSpec): Command {
    const at = this.all.length;
    switch (work.command) {
      case 'step':
      case 'compensate':
        return new StepCommand(at, name, work, this.#host);
      case 'sleep':
        return new SleepCommand(at, name, work, this.#host);
      case 'signal':
        return new (work.batch === undefined ? SignalCommand : CollectCommand)(at, name, work, this.#host);
      case 'child':
        return new ChildCommand(at, name, work.child, this.#host);
      case 'publish':
        return new PublishCommand(at, name, work.publish, this.#host);
      case 'patched':
        return new PatchCommand(at, name, undefined, this.#host);
    }
  }

  #compare(command: Command, recorded: CommandEntry): void {
    const isSameName = recorded.command === command.kind && recorded.name === command.name;
    if (isSameName && (recorded.awaits === command.awaits || !this.#host.has('comparesAwaits'))) return;
    this.#hasMismatch = true;
    const call = (awaits: CommandAwaits): string => (isSameName ? ` from ${describeCall(command.kind, awaits)}` : '');
    const was = describeCommand({ kind: recorded.command, name: recorded.name }) + call(recorded.awaits);
    this.#host.block(
      historyMismatchText(
        `${was}, but the code requested ${describeCommand(command)}${call(command.awaits)} (command ${recorded.at})`,
      ),
    );
  }
}
