// Replays one completed run on the new code, and notes how it would differ.
//
// The replay of a waiting run stops at its wait, so it says nothing about the code after it. A completed run has been
// through that code. For example, an order waits for approval, and the new code then returns `cents + tax`, although
// stored inputs have no `tax`. The waiting order replays without a problem, but a completed one returns NaN.
//
// The replay has three kinds of finding:
// - Harm: the code blocks or fails, or produces a value that is broken or that its schema rejects.
// - A change: an output is valid but different, such as a result of 160 instead of 150. It is sought only without harm.
// - A divergence: the code issues other commands. It then continues with the recorded results of commands that have the
//   same names, so harm is still found. So are some changes, such as a dropped publish, but not a different number.
//
// A finding is only a guess about waiting runs, whose data may differ. `future-harm.ts` and `future-changes.ts` decide
// which of them it affects.
import {
  createInputEntry,
  isCommandEntry,
  type CommandEntry,
  type JournalEntry,
  type ParsedValue,
} from '../../../../core/formats/workflow-journal.js';
import type { WorkflowSnapshot } from '../../../../ports/workflow/workflow-store.js';
import type { Command } from '../../../../workflow/execution/command.js';
import type { Execution } from '../../../../workflow/execution/execution.js';
import { findInputEntry, parseOnce, withMissingFields } from '../../../../workflow/values/parsed-values.js';
import { findDrawnParts, type DrawnPart } from './drawn-values.js';
import { asSent, readEarlierOutputs, type SentMessages, type SentValue } from './earlier-outputs.js';
import { RESULT, findHarm, hasDiverged, outputsOf, type HarmSearch, type Output } from './run-outputs.js';
import {
  forAnyList,
  keysOfCommands,
  labelOf,
  messageOf,
  project,
  recordedKeysOf,
  rewound,
  schemaOfEvent,
  valueHolderOf,
  type Projection,
} from './run-projection.js';
import { findUnmetConditions } from './unmet-conditions.js';
import type { Replayer } from '../base/replayer.js';
import type { StoredWorkflows } from '../base/stored-workflows.js';
import { describePath, findDifferences, showPart, type Difference } from '../base/value-comparison.js';

/**
 * Guesses which strings state an outcome, such as `approved`. Generated ids and times change whenever commands are
 * added or removed, so strings with digits do not count.
 */
const OUTCOME_WORD_PATTERN = /^[a-z][a-z_ -]*$/i;

export interface ReplayContext {
  readonly replayer: Replayer;
  readonly stored: StoredWorkflows;
  /** Undefined without a broker. */
  readonly sent: SentMessages | undefined;
  /** Whether the code may need something that only a worker has, such as what `onStart` loads. */
  readonly mayLackSetup: boolean;
}

export interface Change {
  /** The key of the output or command. Only a run that has yet to issue it is affected. */
  readonly key: string;
  /** The same for all runs that change in this way. */
  readonly kind: string;
  /** Such as `change the result from 150 to 160`. */
  readonly text: string;
}

/** The first command that differs from the history. */
export interface Divergence {
  readonly at: number;
  readonly key: string;
  readonly recorded: CommandEntry;
  /** Undefined if the code ends there. */
  readonly requested: Command | undefined;
  /** Whether the code never issues the recorded command. */
  readonly skipsRecorded: boolean;
}

export interface CompletedReplay {
  readonly run: WorkflowSnapshot;
  readonly projection: Projection;
  readonly search: HarmSearch;
  readonly outputs: readonly Output[];
  readonly harm: string | undefined;
  readonly changes: readonly Change[];
  readonly divergence: Divergence | undefined;
}

/**
 * A replay gives the code the values that were recorded, so they lack a default that a schema has gained since. A
 * waiting run lacks it too in the values that it has received, but gets it in later ones. For example, a signal's
 * schema gains `tax` with a default of 10. A run that has the signal computes NaN, and a run that waits for it charges
 * 10 more.
 *
 * A run that shows any finding is therefore replayed again with the defaults added. Harm counts in both replays, and
 * changes count only in `withDefaults`.
 * @throws store errors
 */
export async function replayCompleted(
  completed: WorkflowSnapshot,
  context: ReplayContext,
): Promise<{ readonly plain: CompletedReplay; readonly withDefaults: CompletedReplay }> {
  const run = { ...completed, journal: completed.journal.map(forAnyList) };
  const plain = await compareRun(run, context);
  if (plain.harm === undefined && plain.changes.length === 0 && plain.divergence === undefined) {
    return { plain, withDefaults: plain };
  }
  const journal = await withDefaults(run, plain.projection.execution);
  return { plain, withDefaults: journal === undefined ? plain : await compareRun({ ...run, journal }, context) };
}

/**
 * A replay skips the code under a new patch, because `flow.patched` is false in turns that the run has finished. A
 * waiting run will take that code. If any patch was false, the run therefore starts again as a new one, with its
 * recorded results. A patch is meant to change the outputs, so this looks only for harm.
 */
export async function replayPatched(replay: CompletedReplay, replayer: Replayer): Promise<CompletedReplay> {
  const { run, search } = replay;
  if ([...replay.projection.execution.patches.answers.values()].every(Boolean)) return replay;
  const projection = await project(replayer, rewound(run, 0), { donor: run.journal, parsesAgain: false });
  return { ...replay, projection, harm: await findHarm(projection, search) };
}

async function compareRun(run: WorkflowSnapshot, context: ReplayContext): Promise<CompletedReplay> {
  const { replayer, stored } = context;
  const versions: HarmSearch['versions'] = (name) => stored.versions(name);
  const recorded = run.journal.filter(isCommandEntry);
  const keys = keysOfCommands(recorded);
  const { execution } = await replayer.replay({ ...run, inbox: [] });
  const issued = keysOfCommands(execution.commands);
  const firstDifferent = keys.findIndex((key, index) => issued[index] !== key);
  const at = firstDifferent < 0 ? keys.length : firstDifferent;
  const isDifferent = hasDiverged(execution) || (execution.problem === undefined && issued.length > keys.length);
  const matching = outputsOf(execution, versions).filter(({ command }) =>
    command === undefined ? !isDifferent : command.at < at,
  );
  const earlier = await readEarlierOutputs(run, execution, matching, context);
  const projection = isDifferent
    ? await project(replayer, rewound(run, at), { donor: run.journal, parsesAgain: false })
    : { execution, hasGuessed: false };
  const search: HarmSearch = {
    earlier: valuesOf(earlier, isDifferent ? projection.execution : undefined),
    from: 0,
    ignored: new Set(run.journal.flatMap((entry) => (entry.kind === 'failed' ? (keys[entry.at] ?? []) : []))),
    versions,
  };
  const harm = await findHarm(projection, search);
  const changes = harm === undefined ? await findChangesOnSamePath(run, { at, matching, earlier }, context) : [];
  const key = keys[at];
  const entry = recorded[at];
  const replay = { run, projection, search, outputs: outputsOf(projection.execution, versions), harm };
  if (!isDifferent || key === undefined || entry === undefined) return { ...replay, changes, divergence: undefined };
  const skipsRecorded = !keysOfCommands(projection.execution.commands).includes(key);
  const divergence = { at, key, recorded: entry, requested: execution.commands[at], skipsRecorded };
  if (harm === undefined) {
    changes.push(
      ...findRenamedSignal(divergence, replayer),
      ...(await findChangesOfPath(replay, divergence, replayer)),
    );
  }
  return { ...replay, changes, divergence };
}

/**
 * An output that had a value and is now undefined counts as harm. But code that ended with `return flow.step(...)`
 * rightly returns nothing once that step is removed. If the commands differ, a missing result is therefore taken as
 * intended.
 * @param edited the execution of the new code, if its commands differ
 */
function valuesOf(earlier: ReadonlyMap<string, SentValue>, edited: Execution | undefined): HarmSearch['earlier'] {
  const values = new Map([...earlier].map(([key, { value }]) => [key, value]));
  if (edited?.ending?.kind === 'completed' && edited.ending.value === undefined) values.delete(RESULT);
  return values;
}

/** The part of a run in which the new code issues the recorded commands. */
interface SharedPath {
  /** The position of the first different command. */
  readonly at: number;
  readonly matching: readonly Output[];
  readonly earlier: ReadonlyMap<string, SentValue>;
}

async function findChangesOnSamePath(
  run: WorkflowSnapshot,
  { at, matching, earlier }: SharedPath,
  { replayer, stored }: ReplayContext,
): Promise<Change[]> {
  const changes = await findChanges(matching, earlier);
  const drawn =
    changes.length === 0 ? [] : await findDrawnParts(run, matching, replayer, (name) => stored.versions(name));
  const unmet = (await findUnmetConditions(run, at, replayer)).map((name) => {
    const text = `never meet condition ${JSON.stringify(name)}, which the same signals and results used to meet`;
    // A change affects only the runs that have yet to issue its key. A run may already wait for the condition, so the
    // change gets the key of the result, which no waiting run has issued.
    return { key: RESULT, kind: text, text };
  });
  return [...changes.map((change) => withDrawnCause(change, drawn)), ...unmet];
}

function withDrawnCause(change: Change, drawn: readonly DrawnPart[]): Change {
  const part = drawn.find(({ output, difference }) => changeOf(output, difference).kind === change.kind);
  if (part === undefined) return change;
  const cause = `it depends on ${part.call}, whose values shift when a call is added, removed or moved`;
  return { ...change, text: `${change.text}; ${cause}` };
}

async function findChanges(outputs: readonly Output[], earlier: ReadonlyMap<string, SentValue>): Promise<Change[]> {
  const changes: Change[] = [];
  for (const output of outputs) {
    const before = earlier.get(output.key);
    const after = before && (await asSent(output));
    if (before === undefined || after === undefined) continue;
    for (const each of findDifferences(before.value, after.value)) changes.push(changeOf(output, each));
    // Only the key of a publish is compared. A remote step's request was sent with a default key that its output lacks.
    if (output.command?.kind === 'publish' && before.key !== undefined && before.key !== after.key) {
      const subject = `the key of ${output.subject}`;
      changes.push(changeOf({ key: output.key, subject }, { path: [], before: before.key, after: after.key }));
    }
  }
  return changes;
}

/**
 * If the code waits for `approved` where it waited for `accepted`, a sender that keeps the old name never wakes it.
 * This guesses a rename when one signal wait replaces another that the code never issues. A signal that comes from a
 * trigger is not reported, because the trigger is deployed with the code.
 */
function findRenamedSignal({ key, recorded, requested, skipsRecorded }: Divergence, { workflow }: Replayer): Change[] {
  const isSignal =
    recorded.command === 'signal' &&
    requested?.kind === 'signal' &&
    (recorded.awaits ?? requested.awaits) === undefined;
  if (!isSignal || !skipsRecorded) return [];
  if (workflow.options.triggers?.some((each) => each.kind === 'signal' && each.signal === requested.name) === true) {
    return [];
  }
  return [
    {
      key,
      kind: key,
      text: `wait for ${labelOf(requested)} instead of ${labelOf(recorded)}, so the senders must change too`,
    },
  ];
}

/**
 * A release may add and remove commands after a wait, so other commands alone are no finding. Two differences are
 * reported: a topic to which the code no longer publishes, and another outcome, such as `declined` instead of
 * `approved`. The outcome is compared only if the first different command is gone.
 */
async function findChangesOfPath(
  { run, projection, search }: Pick<CompletedReplay, 'run' | 'projection' | 'search'>,
  { at, skipsRecorded }: Divergence,
  replayer: Replayer,
): Promise<Change[]> {
  const { ending, commands } = projection.execution;
  if (projection.voidFrom !== undefined || ending?.kind !== 'completed') return [];
  const recorded = run.journal.filter(isCommandEntry);
  const keys = keysOfCommands(recorded);
  const labels = new Set(commands.map(labelOf));
  const changes = recorded
    .filter((entry) => entry.command === 'publish' && !labels.has(labelOf(entry)))
    .map((entry) => ({ key: keys[entry.at] ?? '', kind: labelOf(entry), text: `no longer ${labelOf(entry)}` }));
  if (!skipsRecorded) return changes;
  // The command may only have been renamed, and the outcome may depend on its result. A second projection therefore
  // gives that result to the commands that the history lacks. An outcome counts as changed only if it changes in both.
  const result = run.journal.find((entry) => entry.kind === 'completed' && entry.at === at);
  const unknownResult = { value: result?.kind === 'completed' ? result.value : undefined };
  const renamed = await project(replayer, rewound(run, at), { donor: run.journal, parsesAgain: false, unknownResult });
  const [own = [], ofRenamed = []] = [ending, renamed.execution.ending].map((each) =>
    findDifferences(search.earlier.get(RESULT), each?.kind === 'completed' ? each.value : undefined)
      .filter(({ before, after }) => isOutcomeWord(before) && isOutcomeWord(after))
      .map((difference) => changeOf({ key: keys[at] ?? '', subject: 'the result' }, difference)),
  );
  return [...changes, ...own.filter(({ text }) => ofRenamed.some((each) => each.text === text))];
}

function isOutcomeWord(value: unknown): boolean {
  return typeof value === 'boolean' || (typeof value === 'string' && OUTCOME_WORD_PATTERN.test(value));
}

function changeOf({ key, subject }: Pick<Output, 'key' | 'subject'>, { path, before, after }: Difference): Change {
  const text = `change ${subject} from ${showPart(path, before)} to ${showPart(path, after)}`;
  return { key, kind: `${subject} ${describePath(path)}`, text };
}

/** Adds the missing fields that the new schemas supply to each recorded value. Returns undefined if there are none. */
async function withDefaults(
  { record, journal }: WorkflowSnapshot,
  execution: Execution,
): Promise<readonly JournalEntry[] | undefined> {
  const keys = recordedKeysOf({ journal });
  const issued = keysOfCommands(execution.commands);
  const filled: JournalEntry[] = [];
  for (const entry of journal) {
    const message = messageOf(entry);
    const holder = valueHolderOf(entry);
    const command = entry.kind === 'completed' ? execution.commands[issued.indexOf(keys[entry.at] ?? '')] : undefined;
    const parsed = holder && (await fill(schemaOfEvent(entry, execution, command), holder.value, holder.parsed));
    if (parsed === undefined) filled.push(entry);
    else {
      filled.push(
        message ? { ...(entry as CommandEntry), note: { ...message, parsed } } : ({ ...entry, parsed } as JournalEntry),
      );
    }
  }
  const input = await fill(execution.workflow.options.input, record.input, findInputEntry(journal)?.parsed);
  if (input !== undefined) filled.splice(-1, 0, createInputEntry(input, record.runStartedMs));
  return filled.some((entry, index) => entry !== journal[index]) ? filled : undefined;
}

async function fill(
  schema: Command['resultSchema'],
  stored: unknown,
  recorded: ParsedValue | undefined,
): Promise<ParsedValue | undefined> {
  const current = await parseOnce(schema, stored);
  if ('problem' in current || current.parsed?.value === undefined) return undefined;
  const before = recorded === undefined ? stored : recorded.value;
  const value = withMissingFields(before, current.parsed.value);
  return JSON.stringify(value) === JSON.stringify(before) ? undefined : { ...current.parsed, value };
}
