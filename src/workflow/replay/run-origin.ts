// Decides what a retry or fork keeps of a journal. It needs no workflow code, so a client can do it.
import {
  hasEnded,
  createNoteEntry,
  noteOf,
  readRunOrigin,
  type CommandEntry,
  type HandledSignal,
  type JournalEntry,
  type JournalError,
  type JournalNote,
  type PreviousRunCommand,
  type PreviousRunResult,
  type UnreadSignal,
  type UpdateRequest,
  type RunOrigin,
} from '../../core/records/workflow-journal.js';
import type { RestoredWorkflow, WorkflowRecord, WorkflowSnapshot } from '../../ports/workflow-store.js';
import { stepFailedError } from '../define/recorded-error.js';
import { WorkflowError, describeKey } from '../define/workflow-errors.js';
import { decodeEvent, itemsOfKind } from '../events/inbox-item.js';
import { createSignalWithStartEvent } from '../events/start-requests.js';
import { updateAnswersIn } from '../events/update-events.js';
import { JournalFormat } from './journal-format.js';

type SourceRun = Pick<WorkflowSnapshot, 'record' | 'journal' | 'inbox'>;
type CommandResultEntry = NonNullable<PreviousRunResult['entry']>;

/** Where the new run stops following the journal. */
interface ResumePoint {
  /** A journal index. Updates, failures and timeouts from here on are not kept. */
  readonly journalIndex: number;
  /** The first command that runs again regardless of its result. */
  readonly firstRerunCommandIndex: number;
  /** Earlier failures that are retried too. */
  readonly failuresToRetry: ReadonlySet<JournalEntry>;
  /** The ids of the updates that are reused even after `journalIndex`, because their callers were told of their effect. */
  readonly reusedUpdateIds: ReadonlySet<string>;
}

export interface NextRunOptions {
  readonly seed: string;
  readonly nowMs: number;
  /** The name or number of the first command to run again. @default the cause of the failure */
  readonly from?: string | number | undefined;
  /** Overrides fields of the new record. */
  readonly recordOverrides: Partial<RestoredWorkflow['record']>;
}

/** The value of `flow.run`. */
export function flowRunNumber({ run, retries = 0, runOffset = 0 }: WorkflowRecord, format: JournalFormat): number {
  return run - (format.has('runCountsRetries') ? runOffset : retries);
}

export function buildRetriedWorkflow(source: SourceRun, next: NextRunOptions): RestoredWorkflow {
  const { run, retries = 0, runOffset, createdMs, parent, parentSeed, context, seed, startId } = source.record;
  const own = {
    run: run + 1,
    retries: retries + 1,
    retriedMs: next.nowMs,
    runOffset,
    createdMs,
    parent,
    parentSeed,
    context,
  };
  const journal = [createNoteEntry(planResultReuse(source, next.from), next.nowMs)];
  const unread = next.from === undefined ? unreadSignals(source) : [];
  const inbox = unread.map((signal) => (signal.start === undefined ? signal : createSignalWithStartEvent(signal)));
  const record = {
    ...buildNextRunRecord(source, next),
    ...own,
    ...(startId !== undefined && { startId }),
    ...next.recordOverrides,
  };
  return { record, journal, inbox, replacesSeed: seed, keepsEventIds: startId !== undefined };
}

/** The inbox of an ended workflow holds the events that arrived during its last write. */
export function unreadSignals({ journal, inbox }: SourceRun): readonly UnreadSignal[] {
  const noted = journal.map(noteOf).findLast((note) => note?.kind === 'unread')?.signals ?? [];
  return [...noted, ...itemsOfKind(inbox.map(decodeEvent), 'signal')];
}

export function buildForkedWorkflow(source: SourceRun, next: NextRunOptions): RestoredWorkflow {
  const origin = planResultReuse(source, next.from);
  const results = origin.results.map((result) => markAsSharedWithFork(result, source.record));
  const journal = [createNoteEntry({ ...origin, results, children: [] }, next.nowMs)];
  return { record: { ...buildNextRunRecord(source, next), ...next.recordOverrides }, journal };
}

/** Forks do not know of each other, so only the workflow that ran a step may compensate it. */
function markAsSharedWithFork(result: RunOrigin['results'][number], { id, status }: WorkflowRecord): typeof result {
  if (!('place' in result) || result.entry?.kind !== 'completed') return result;
  if (result.command !== 'step' && result.command !== 'child') return result;
  if (result.entry.shared === true || result.isUndone === true) return result;
  // A terminated workflow compensates its steps if it is retried and then fails.
  const mayCompensate = !hasEnded(status) || status === 'terminated';
  return { ...result, entry: { ...result.entry, shared: true, ...(mayCompensate && { compensableBy: id }) } };
}

function buildNextRunRecord(
  { record, journal }: SourceRun,
  { seed, nowMs }: NextRunOptions,
): RestoredWorkflow['record'] {
  const { name, id, version, input, attributes } = record;
  const run = flowRunNumber(record, new JournalFormat(journal));
  const times = { createdMs: nowMs, runStartedMs: nowMs };
  return { name, id, version, input, attributes, seed, run, status: 'running', waits: [], ...times };
}

function planResultReuse(source: SourceRun, from: NextRunOptions['from']): RunOrigin {
  const { record, journal } = source;
  const plan = new ReusePlan(
    journal,
    from === undefined ? resumePointAtFailure(source) : resumePointAtCommand(source, from),
  );
  const {
    results,
    completedPublishes,
    childrenWithoutReusedResult,
    patchNames,
    certainlyReusableResultCount,
    lastReusedCommandIndex,
    initialCommandPositions,
    runningCommands,
  } = plan;
  const earlier = readRunOrigin(journal);
  const nextPlace = (earlier?.nextPlace ?? 0) + journal.length;
  const about = { kind: 'origin', id: record.id, run: record.run, nextPlace } as const;
  if (earlier !== undefined && from === undefined && endedBeforeReusingAllResults(earlier, plan, journal))
    return { ...mergeWithEarlierOrigin(earlier, plan), ...about };
  const seeds = [...(earlier?.seeds ?? []), { upTo: Infinity, seed: record.seed }]
    .map(({ upTo, seed }) => ({ upTo: Math.min(upTo, lastReusedCommandIndex), seed }))
    .filter(({ upTo }, index, all) => upTo > (all[index - 1]?.upTo ?? -1));
  const startedMs = lastReusedCommandIndex < 0 ? undefined : (earlier?.startedMs ?? record.runStartedMs);
  return {
    ...about,
    startedMs,
    issues: initialCommandPositions,
    results,
    certain: certainlyReusableResultCount,
    published: completedPublishes,
    children: childrenWithoutReusedResult,
    patches: patchNames,
    seeds,
    ...(runningCommands.length > 0 && { running: runningCommands }),
  };
}

/** Whether the run ended before it had received all results of its own origin. They remain valid. */
function endedBeforeReusingAllResults(
  earlier: RunOrigin,
  { results }: ReusePlan,
  journal: SourceRun['journal'],
): boolean {
  const turn = journal.find(
    (entry) => noteOf(entry)?.kind === 'new-path' || (entry.kind === 'failed' && entry.keptMs === undefined),
  );
  if (noteOf(turn) !== undefined) return false;
  const current = new Map(filterCommandResults(results).map((reused) => [reused.place, reused]));
  const changed = filterCommandResults(earlier.results).find(
    ({ place, entry }) => !current.has(place) || (entry === undefined && current.get(place)?.entry?.kind === 'failed'),
  );
  // If the method handled the new failure, it has taken another path.
  return changed !== undefined && !current.has(changed.place);
}

/** The earlier results in their order, then the results that other branches added. */
function mergeWithEarlierOrigin(earlier: RunOrigin, plan: ReusePlan): RunOrigin {
  const added = new Map(filterCommandResults(plan.results).map((reused) => [reused.place, reused]));
  const results = earlier.results.map((reused) => {
    const current = 'place' in reused ? added.get(reused.place) : undefined;
    if (current === undefined) return reused;
    added.delete(current.place);
    return { ...current, issues: reused.issues };
  });
  const published = new Map([...earlier.published, ...plan.completedPublishes].map((reused) => [reused.place, reused]));
  return {
    ...earlier,
    results: [...results, ...added.values()],
    published: [...published.values()],
    children: [...plan.childrenWithoutReusedResult, ...earlier.children],
    certain: plan.certainlyReusableResultCount,
  };
}

function filterCommandResults(
  results: RunOrigin['results'],
): readonly Extract<RunOrigin['results'][number], PreviousRunResult>[] {
  return results.filter((reused) => 'place' in reused);
}

/** A command is caused by the result before it. Commands caused by a result that is not kept are left out. */
class ReusePlan {
  readonly results: RunOrigin['results'][number][] = [];
  readonly completedPublishes: PreviousRunCommand[] = [];
  readonly childrenWithoutReusedResult: RunOrigin['children'][number][] = [];
  readonly runningCommands: PreviousRunCommand[] = [];
  readonly patchNames: string[] = [];
  readonly initialCommandPositions: number[] = [];
  certainlyReusableResultCount = 0;
  lastReusedCommandIndex = -1;
  /** The commands without a result so far. */
  readonly #openCommands: Map<number, PreviousRunCommand & { readonly id: string | undefined }> = new Map();
  readonly #compensatedSteps: ReadonlySet<number>;
  /** Where `results` has each compensated step, and the result that the step had. */
  readonly #compensatedResultByStep: Map<number, { readonly index: number; readonly entry: CommandResultEntry }> =
    new Map();
  readonly #commandEntries: readonly CommandEntry[];
  readonly #firstCommandPosition: number;
  /** The `issues` of the latest result. */
  #commandsIssuedByLastResult: number[] = this.initialCommandPositions;
  #isPrecedingResultReused = true;
  #isReuseCertainSoFar = true;

  constructor(journal: SourceRun['journal'], point: ResumePoint) {
    this.#firstCommandPosition = readRunOrigin(journal)?.nextPlace ?? 0;
    this.#commandEntries = journal.filter(isCommand);
    this.#compensatedSteps = findCompensatedStepIndexes(journal);
    for (const [index, entry] of journal.entries()) {
      if (index === point.journalIndex) this.#addRunningCommands(journal.slice(0, index));
      this.#addEntry(entry, index < point.journalIndex, point);
    }
    if (point.journalIndex >= journal.length) this.#addRunningCommands(journal);
    this.#addOpenChildren();
  }

  #addEntry(entry: JournalEntry, isBeforePoint: boolean, point: ResumePoint): void {
    const note = noteOf(entry);
    if (isCommand(entry) && entry.at < point.firstRerunCommandIndex) this.#addCommand(entry);
    else if (isCommandResult(entry)) this.#addCommandResult(entry, isBeforePoint && !point.failuresToRetry.has(entry));
    else if (entry.kind === 'cancelled') this.#isPrecedingResultReused = false;
    else if (isUpdateOrSignalNote(note))
      this.#addUpdateOrSignal(note, entry.atMs, isBeforePoint || isReusedAfterResumePoint(note, point));
    this.#isReuseCertainSoFar &&= this.#isPrecedingResultReused && isBeforePoint;
    if (this.#isReuseCertainSoFar) this.certainlyReusableResultCount = this.results.length;
  }

  #addRunningCommands(entries: SourceRun['journal']): void {
    const latest = new Map(entries.flatMap((entry) => ('at' in entry ? [[entry.at, entry.kind] as const] : [])));
    for (const [at, { id, ...command }] of this.#openCommands)
      if (id !== undefined || latest.get(at) === 'attempt') this.runningCommands.push(command);
  }

  /** These children were cancelled, or outlived the run. */
  #addOpenChildren(): void {
    for (const { id, ...command } of this.#openCommands.values())
      if (id !== undefined) this.childrenWithoutReusedResult.push({ ...command, id });
  }

  #addResult(result: PreviousRunResult | UpdateRequest | HandledSignal): void {
    this.#commandsIssuedByLastResult = [];
    this.results.push({ ...result, issues: this.#commandsIssuedByLastResult });
  }

  #addUpdateOrSignal(message: UpdateRequest | HandledSignal, atMs: number, isReused: boolean): void {
    this.#isPrecedingResultReused = isReused;
    if (isReused) this.#addResult({ keptMs: atMs, ...message });
  }

  #addCommand({ at, command, name, child, isScoped, place = this.#firstCommandPosition + at }: CommandEntry): void {
    if (!this.#isPrecedingResultReused || (command === 'compensate' && isScoped !== true)) return;
    if (command === 'patched') this.patchNames.push(name);
    else {
      this.#openCommands.set(at, { place, command, name, id: child });
      this.#commandsIssuedByLastResult.push(place);
    }
  }

  #addCommandResult(entry: CommandResultEntry, reusesFailure: boolean): void {
    // A late result is compensated before its failure reaches the method, so the failure remains the cause.
    const issued = this.#commandEntries[entry.at];
    if (issued?.command === 'compensate' && issued.isScoped !== true) return;
    const known = this.#openCommands.get(entry.at);
    this.#isPrecedingResultReused = known !== undefined && (reusesFailure || !isFailure(entry, known));
    if (this.#isPrecedingResultReused && issued?.undoes !== undefined) this.#keepCompensatedResult(issued.undoes);
    if (known === undefined) return;
    this.#openCommands.delete(entry.at);
    const { id, ...command } = known;
    if (this.#isPrecedingResultReused) this.#reuseResult(command, entry);
    else if (id !== undefined) this.childrenWithoutReusedResult.push({ ...command, id });
  }

  /** The workflow went on after its scope had undone this step, so neither the step nor its compensation runs again. */
  #keepCompensatedResult(at: number): void {
    const undone = this.#compensatedResultByStep.get(at);
    const result = undone && this.results[undone.index];
    if (undone === undefined || result === undefined || !('place' in result)) return;
    const { entry, index } = undone;
    this.results[index] = { ...result, entry: { ...entry, keptMs: entry.keptMs ?? entry.atMs }, isUndone: true };
  }

  #reuseResult(command: PreviousRunCommand, entry: CommandResultEntry): void {
    if (entry.kind === 'completed' && this.#compensatedSteps.has(entry.at)) {
      this.#compensatedResultByStep.set(entry.at, { index: this.results.length, entry });
      this.#addResult(command);
      this.#isReuseCertainSoFar = false;
      return;
    }
    this.lastReusedCommandIndex = Math.max(this.lastReusedCommandIndex, entry.at);
    const { at, atMs, keptMs = atMs } = entry;
    const result: CommandResultEntry =
      entry.kind === 'failed' ? { kind: 'failed', at, atMs, error: entry.error } : entry;
    if (command.command !== 'publish') this.#addResult({ ...command, entry: { ...result, keptMs } });
    else if (entry.kind === 'completed') this.completedPublishes.push(command);
  }
}

function isUpdateOrSignalNote(note: JournalNote | undefined): note is UpdateRequest | HandledSignal {
  return note?.kind === 'update' || note?.kind === 'signal';
}

/** A plain retry keeps all signals, like those that `flow.signal` received. */
function isReusedAfterResumePoint(
  message: UpdateRequest | HandledSignal,
  { reusedUpdateIds, firstRerunCommandIndex }: ResumePoint,
): boolean {
  return message.kind === 'update' ? reusedUpdateIds.has(message.id) : firstRerunCommandIndex === Infinity;
}

/** A sleep counts, because it is a timeout when it wins a race. A compensation follows from the failure of its scope. */
function isFailure(entry: CommandResultEntry, { command }: PreviousRunCommand): boolean {
  return entry.kind === 'failed' || entry.timedOut === true || command === 'sleep' || command === 'compensate';
}

/** Returns the numbers of the steps whose compensation has begun. */
function findCompensatedStepIndexes(journal: SourceRun['journal']): ReadonlySet<number> {
  const commands = journal.filter(isCommand);
  const completed = journal.flatMap((entry) => (entry.kind === 'completed' ? (commands[entry.at] ?? []) : []));
  const found = new Set<number>();
  for (const { command, name, undoes } of commands) {
    if (command !== 'compensate') continue;
    // Older journals have no `undoes`. Compensations run in reverse order of completion.
    const at =
      undoes ?? completed.findLast((step) => step.command === 'step' && step.name === name && !found.has(step.at))?.at;
    if (at !== undefined) found.add(at);
  }
  return found;
}

function resumePointAtCommand({ record, journal }: SourceRun, from: string | number): ResumePoint {
  const commands = journal.filter(isCommand).filter(({ command }) => command !== 'compensate');
  const first = commands.find(({ name, at }) => from === name || from === at);
  if (first === undefined) {
    const known = [...new Set(commands.map(({ name }) => name))].slice(0, 50).join(', ') || 'none';
    const message = `workflow ${describeKey(record)} has no step ${JSON.stringify(from)}; recorded steps: ${known}`;
    throw new WorkflowError('WORKFLOW_NOT_FOUND', message, { workflow: { name: record.name, id: record.id } });
  }
  return {
    journalIndex: Math.min(journal.indexOf(first), indexOfCancelEntry(journal)),
    firstRerunCommandIndex: first.at,
    failuresToRetry: new Set(),
    reusedUpdateIds: new Set(),
  };
}

/** Cuts at the failure behind the workflow's error, or else at the last result that the method received. */
function resumePointAtFailure({ record, journal }: SourceRun): ResumePoint {
  const updates = new Set(journal.flatMap(updateAnswersIn).flatMap(({ id, error }) => (error === undefined ? id : [])));
  const point = {
    journalIndex: indexOfCancelEntry(journal),
    firstRerunCommandIndex: Infinity,
    failuresToRetry: new Set<JournalEntry>(),
    reusedUpdateIds: updates,
  };
  const commands = journal.filter(isCommand);
  const settlements = journal
    .filter(isCommandResult)
    .filter((entry) => commands[entry.at]?.command !== 'compensate' && !wasCancelledByScope(entry));
  const causes =
    journal.find((entry) => entry.kind === 'ended')?.causes ?? findCausesByErrorMessage(record.error, journal);
  const isCause = (entry: JournalEntry): boolean => isCommandResult(entry) && causes.includes(entry.at);
  const cause = settlements.findLast(isCause) ?? settlements.at(-1);
  if (record.status !== 'failed' || cause === undefined) return point;
  const index = journal.indexOf(cause);
  // Parallel steps often fail together. Their failures are kept only if the method reacted to them.
  for (let other = journal.findIndex((entry) => entry === commands[cause.at]); other < index; other++) {
    const [entry, next] = journal.slice(other, other + 2) as [JournalEntry, JournalEntry];
    if (isCause(entry) || (entry.kind === 'failed' && next.kind !== 'command')) point.failuresToRetry.add(entry);
  }
  return { ...point, journalIndex: Math.min(point.journalIndex, index) };
}

function wasCancelledByScope(entry: CommandResultEntry): boolean {
  return entry.kind === 'failed' && entry.error.code === 'WORKFLOW_SCOPE_CANCELLED';
}

/** For older histories, and for code that copied a step's message into a new error. A step's name outranks its text. */
function findCausesByErrorMessage(thrown: JournalError | undefined, journal: SourceRun['journal']): readonly number[] {
  const commands = journal.filter(isCommand);
  const quoted = journal
    .filter((entry) => entry.kind === 'failed')
    .filter(({ error }) => containsErrorMessage(thrown, error.message));
  const named = quoted.filter(({ at, error }) =>
    containsErrorMessage(thrown, stepFailedError(commands[at]?.name ?? '', error).message),
  );
  return (named.length > 0 ? named : quoted).map(({ at }) => at);
}

function containsErrorMessage(error: JournalError | undefined, message: string): boolean {
  return error !== undefined && (error.message.includes(message) || containsErrorMessage(error.cause, message));
}

function indexOfCancelEntry(journal: SourceRun['journal']): number {
  const index = journal.findIndex(({ kind }) => kind === 'cancelled');
  return index < 0 ? Infinity : index;
}

function isCommand(entry: JournalEntry): entry is CommandEntry {
  return entry.kind === 'command' && entry.format === undefined;
}

function isCommandResult(entry: JournalEntry): entry is CommandResultEntry {
  return entry.kind === 'completed' || entry.kind === 'failed';
}
