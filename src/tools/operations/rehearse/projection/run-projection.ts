// Takes a run past the end of its history, by giving its code the results and signals that another run received. No step
// runs, and nothing is written.
import {
  isCommandEntry,
  noteOf,
  type CommandEntry,
  type JournalEntry,
} from '../../../../core/formats/workflow-journal.js';
import type { WorkflowSnapshot } from '../../../../ports/workflow/workflow-store.js';
import { describeCommand, type Command } from '../../../../workflow/execution/command.js';
import type { Execution } from '../../../../workflow/execution/execution.js';
import type { Replayer } from '../base/replayer.js';
import { createWildcard } from '../base/stand-ins.js';

/** Ends a workflow that repeats forever. */
const MAX_UNKNOWN_RESULTS = 30;
/** The source of a value, like the description of a command. */
export const INPUT = 'the input';

type Result = Extract<JournalEntry, { kind: 'completed' | 'failed' }>;

export interface ProjectionOptions {
  /** The history that supplies the events. */
  readonly donor: readonly JournalEntry[];
  /** Passes the donor's signals through the new schemas, as for a run that has yet to receive them. */
  readonly parsesAgain: boolean;
  /** Replaces each value on its way to the code. @param source `INPUT`, or the description of a command */
  readonly intercept?: (value: unknown, source: string, command?: Command) => unknown;
  /** The result of a command that the donor lacks. @default a wildcard, whose use ends the projection */
  readonly unknownResult?: { readonly value: unknown } | undefined;
  /** While a condition is open, only the donor can end a wait. */
  readonly stopsAtCondition?: boolean;
}

export interface Projection {
  readonly execution: Execution;
  /** The code received a result that no run has recorded, so it may have taken a branch that it never would. */
  readonly hasGuessed: boolean;
  /** Set if the code used such a result: the number of its commands until then. Nothing that it did afterwards counts. */
  readonly voidFrom?: number | undefined;
}

/** Names each command by its description and by how often that has occurred, so that added commands shift nothing. */
export function keysOfCommands(commands: readonly (Command | CommandEntry)[]): string[] {
  const counts = new Map<string, number>();
  return commands.map((command) => {
    const label = `${labelOf(command)} ${command.awaits ?? ''}`;
    counts.set(label, (counts.get(label) ?? 0) + 1);
    return `${label} ${counts.get(label)}`;
  });
}

export function recordedKeysOf({ journal }: Pick<WorkflowSnapshot, 'journal'>): string[] {
  return keysOfCommands(journal.filter(isCommandEntry));
}

export function labelOf(command: Command | CommandEntry): string {
  return describeCommand(command.kind === 'command' ? { kind: command.command, name: command.name } : command);
}

/** A signal has the same label as the wait that receives it. */
export function labelOfMessage(kind: 'signal' | 'update' | undefined, name: string | undefined): string {
  return `${kind} ${JSON.stringify(name)}`;
}

/** @param label a result of `labelOf` or `labelOfMessage` */
export function isMessageLabel(label: string): boolean {
  return /^(signal|update) /.test(label);
}

/** Returns the run as it was when its code was about to issue command `at`. */
export function rewound({ record, journal }: WorkflowSnapshot, at: number): WorkflowSnapshot {
  const end = journal.findIndex((entry) => entry.kind === 'ended' || (isCommandEntry(entry) && entry.at >= at));
  const inputs = journal.slice(end).filter((entry) => entry.kind === 'command' && entry.isInput === true);
  return {
    record: { ...record, status: 'running', endedMs: undefined },
    journal: end < 0 ? journal : [...journal.slice(0, end), ...inputs],
    inbox: [],
  };
}

export async function project(
  replayer: Replayer,
  run: WorkflowSnapshot,
  options: ProjectionOptions,
): Promise<Projection> {
  const { intercept, unknownResult } = options;
  const { execution, applyPending } = await replayer.replay(
    run,
    intercept && { input: (input) => intercept(input, INPUT) },
  );
  // Borrowed events have the times of another run, whose timeout a pause may have extended.
  execution.timeoutExtensionMs = Infinity;
  const events = eventsOf(options.donor, run.journal);
  const state: { guesses: number; voidFrom?: number } = { guesses: 0 };
  while (state.voidFrom === undefined) {
    await applyPending();
    if (execution.isOver) break;
    const keys = keysOfCommands(execution.commands);
    const openByKey = new Map(execution.open.map((command) => [keys[command.at], command]));
    const index = events.findIndex(({ key, entry }) =>
      key === undefined ? hasHandlerFor(entry, execution) : openByKey.has(key),
    );
    const [event] = index < 0 ? [] : events.splice(index, 1);
    if (event !== undefined) {
      if (await giveEvent(execution, event.entry, openByKey.get(event.key), options)) continue;
      break;
    }
    const unknown = chooseUnknown(execution.open, options);
    if (unknown === undefined) break;
    state.guesses += 1;
    if (state.guesses > MAX_UNKNOWN_RESULTS) break;
    const guess = unknownResult ?? { value: createWildcard(() => (state.voidFrom ??= execution.commands.length)) };
    if (unknown.kind !== 'sleep') replaceResult(unknown, () => guess.value);
    await execution.apply({ kind: 'completed', at: unknown.at, atMs: dueMsOf(unknown, execution) });
  }
  return { execution, hasGuessed: state.guesses > 0, voidFrom: state.voidFrom };
}

/** Leaves out as many of the messages for handlers as the run has received itself. */
function eventsOf(
  donor: readonly JournalEntry[],
  own: readonly JournalEntry[],
): { readonly key?: string | undefined; readonly entry: JournalEntry }[] {
  const keys = recordedKeysOf({ journal: donor });
  const received = own.flatMap((entry) => messageOf(entry)?.name ?? []);
  return donor.flatMap((entry) => {
    if (entry.kind === 'completed' || entry.kind === 'failed') return { key: keys[entry.at] ?? '', entry };
    const name = messageOf(entry)?.name;
    if (name === undefined) return [];
    const index = received.indexOf(name);
    if (index < 0) return { entry };
    received.splice(index, 1);
    return [];
  });
}

/** Returns the signal or update that an entry gives to a handler. */
export function messageOf(entry: JournalEntry): Parameters<Execution['hasHandler']>[0] | undefined {
  const note = noteOf(entry);
  return note?.kind === 'signal' || note?.kind === 'update' ? note : undefined;
}

/** Returns the part of an entry that has the value which the code receives, if there is one. */
export function valueHolderOf(
  entry: JournalEntry,
): Pick<Extract<Result, { kind: 'completed' }>, 'value' | 'parsed'> | undefined {
  return entry.kind === 'completed' && entry.timedOut !== true ? entry : messageOf(entry);
}

function hasHandlerFor(entry: JournalEntry, execution: Execution): boolean {
  const message = messageOf(entry);
  return message !== undefined && execution.hasHandler(message);
}

/** @returns false if the new schema rejects the event, so that the run could not receive it */
async function giveEvent(
  execution: Execution,
  entry: JournalEntry,
  command: Command | undefined,
  { parsesAgain, intercept }: ProjectionOptions,
): Promise<boolean> {
  const message = messageOf(entry);
  const holder = valueHolderOf(entry);
  const schema = parsesAgain ? schemaOfEvent(entry, execution, command) : undefined;
  const checked = schema === undefined ? undefined : await execution.parse(schema, holder?.value);
  if (checked !== undefined && 'problem' in checked) return false;
  const parsed = checked && { parsed: checked.parsed };
  if (command === undefined) {
    await execution.apply({ ...(entry as CommandEntry), note: message && { ...message, ...parsed } });
  } else {
    if (intercept !== undefined && command.kind !== 'sleep' && command.awaits !== 'token' && holder !== undefined) {
      replaceResult(command, (value) => intercept(value, labelOf(command), command));
    }
    await execution.apply({ ...(forAnyList(entry) as Result), ...parsed, at: command.at });
  }
  return true;
}

/** A result of `flow.map` is tied to its list, but a run that has yet to reach the map may have another list. */
export function forAnyList(entry: JournalEntry): JournalEntry {
  return entry.kind === 'completed' ? { ...entry, inputHash: undefined, itemCount: undefined } : entry;
}

/** Returns the new schema of the value in an entry. @param command the command that receives the entry, if any */
export function schemaOfEvent(
  entry: JournalEntry,
  { workflow: { options } }: Execution,
  command: Command | undefined,
): Command['resultSchema'] {
  const message = messageOf(entry);
  if (message !== undefined) {
    return message.kind === 'signal' ? options.signals?.[message.name] : options.updates?.[message.name]?.input;
  }
  const hasValue = entry.kind === 'completed' && entry.timedOut !== true && command?.awaits !== 'batch';
  return hasValue ? command?.resultSchema : undefined;
}

function replaceResult(command: Command, replace: (value: unknown) => unknown): void {
  const resolve = command.resolve.bind(command);
  command.resolve = (value) => resolve(replace(value));
}

/** Work ends before waits do, and a signal arrives before a timeout. */
function chooseUnknown(open: readonly Command[], { stopsAtCondition }: ProjectionOptions): Command | undefined {
  if (stopsAtCondition === true && open.some(({ awaits }) => awaits === 'condition')) {
    return open.find(({ isWait, isDeadline }) => !isWait && !isDeadline);
  }
  const possible = open.filter(({ isDeadline, awaits }) => !isDeadline && awaits !== 'condition');
  return possible.find(({ isWait }) => !isWait) ?? possible.find(({ kind }) => kind === 'signal') ?? possible[0];
}

function dueMsOf(command: Command, { nowMs }: Execution): number {
  return command.kind === 'sleep' ? (command.dueMs ?? command.entryFields(nowMs)?.dueMs ?? nowMs) : nowMs;
}
