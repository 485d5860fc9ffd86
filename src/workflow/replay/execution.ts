// Runs a workflow method against a journal. After each entry the method gets one turn to run as far as it can. Replayed
// and new entries take the same path, so both behave alike. The activation performs the requested commands.
import {
  JOURNAL_FORMAT,
  formatOfMarker,
  noteOf,
  originOf,
  type CommandEntry,
  type HandledSignal,
  type JournalEntry,
  type JournalNote,
} from '../../core/records/workflow-journal.js';
import { toError } from '../../core/base/errors.js';
import type { Redact } from '../../core/outcome/redaction.js';
import type { PromiseScope } from '../../ports/global-guard.js';
import type { WorkflowRecord, WorkflowStoreCapabilities } from '../../ports/workflow-store.js';
import { Command, describeCommand, type CommandWork } from './command.js';
import { Compensations, compensationWork } from './compensations.js';
import { createFlow } from './create-flow.js';
import { validateStoredValue, type PlannedWorkflow } from '../define/planned-workflow.js';
import { ReusedResults } from './reused-results.js';
import { Cancellation } from './cancellation.js';
import { FailureCauses } from './failure-causes.js';
import { flowRunNumber } from './run-origin.js';
import {
  acceptsCancellation,
  acceptsCommands,
  closingAction,
  isFailure,
  stoppingAction,
  type RunEnding,
  type RunState,
} from './run-state.js';
import type { CancellationScope } from './cancellation-scope.js';
import { Scopes, type BranchContext } from './scopes.js';
import { SignalHandlers } from './signal-handlers.js';
import { SearchAttributes } from './search-attributes.js';
import { Updates } from './updates.js';
import { SeededValues } from './seeded-values.js';
import { crashBackoffMs, attemptEndEntry, type AttemptEnd, type StepEnvironment } from './step-end.js';
import { JournalFormat, type ReplayRule } from './journal-format.js';
import { rememberUnstorable, unstorableProblem } from './unstorable-results.js';
import type { WorkflowMethod } from '../define/definition.js';
import { fromStoredValue, snapshot } from '../define/plain-value.js';
import { childFailed, fromJournalError, stepFailed } from '../define/recorded-error.js';
import {
  WorkflowError,
  divergedError,
  isProgrammingError,
  isCancellation,
  workflowMethodError,
  timedOut,
  workflowCancelled,
} from '../define/workflow-errors.js';

/** Average memory per entry, including the command and its promise but not the result. */
const ESTIMATED_ENTRY_BYTES = 500;

const HANDLER_BRANCH_CONTEXT: BranchContext = { isHandler: true };

/** The services that an execution needs. */
export interface ExecutionHost {
  /** Resolves once the microtask queue is empty. */
  turn(): Promise<void>;
  readonly promiseScope: () => PromiseScope;
  /** Applied to errors before they are recorded. */
  readonly redact?: Redact | undefined;
  /** Undefined if nothing is written. */
  readonly capabilities?: WorkflowStoreCapabilities | undefined;
  /** The workflows that this worker registers. */
  readonly names?: readonly string[] | undefined;
}

export class Execution {
  readonly workflow: PlannedWorkflow;
  readonly record: WorkflowRecord;
  readonly commands: Command[] = [];
  readonly values: SeededValues;
  readonly queries = new Map<string, () => unknown>();
  /** Children abandoned since the last entry. They must be sent a cancel event. */
  readonly abandoned: Command[] = [];
  /** Steps that a scope has stopped since the last entry. Their running attempts must be aborted. */
  readonly stopped: Command[] = [];
  readonly promises: PromiseScope;
  readonly scopes: Scopes;
  readonly signalHandlers: SignalHandlers = new SignalHandlers();
  readonly updates: Updates;
  readonly attributes: SearchAttributes;
  /** Set in a retry or fork. */
  reused: ReusedResults | undefined;
  readonly #host: ExecutionHost;
  #format = new JournalFormat([]);
  /** The first answer of `patched` for each name. */
  readonly #patches = new Map<string, boolean>();
  /** Commands that may be open. Settled commands are pruned on each read. */
  #openCommands: Command[] = [];
  readonly #compensations = new Compensations();
  readonly #cancellation = new Cancellation(this);
  readonly #failureCauses = new FailureCauses();
  /** The journal's commands, which are compared with those that the method issues. */
  #recordedCommands: readonly CommandEntry[] = [];
  /** Number of journal entries still to replay. */
  #entriesLeftToReplay = 0;
  #entryCount = 0;
  #resultCharacterCount = 0;
  #timeMs: number;
  #isInTurn = false;
  #state: RunState = { phase: 'running' };
  /** Set if the workflow's timeout caused its cancellation. */
  #timeoutError: Error | undefined;
  /** Resumes `#close` once no command is open. */
  #onSettled: (() => void) | undefined;
  /** Why the workflow is blocked. */
  problem: Error | undefined;

  constructor(workflow: PlannedWorkflow, record: WorkflowRecord, host: ExecutionHost) {
    this.workflow = workflow;
    this.record = record;
    this.values = new SeededValues(record.seed);
    this.#host = host;
    this.promises = host.promiseScope();
    this.#timeMs = record.runStartedMs;
    this.updates = new Updates(host.redact, (problem) => (this.problem ??= problem));
    this.attributes = new SearchAttributes(record.attributes);
    this.scopes = new Scopes({
      promises: this.promises,
      open: () => this.open,
      issue: (name, work) => this.issue(name, work),
      stop: (command, reason) => this.#stop(command, reason),
      nextCompensation: (scope) => this.#nextCompensation(scope),
      onBug: (error) => (this.problem ??= workflowMethodError(error)),
      onDeadline: (error, { at }) => this.#failureCauses.add(error, at),
      onFailed: (scope, error) => this.#cancellation.scopeFailing(scope, error),
    });
  }

  /** Whether a rule applies to this journal. */
  has(rule: ReplayRule): boolean {
    return this.#format.has(rule);
  }

  /** Part of idempotency keys and message ids. */
  get idSeed(): string | undefined {
    return this.has('seededIds') ? this.record.seed : undefined;
  }

  get run(): number {
    return flowRunNumber(this.record, this.#format);
  }

  /** How the run ended, once its pending work and compensations have finished. */
  get ending(): RunEnding | undefined {
    return this.#state.phase === 'ended' ? this.#state.ending : undefined;
  }

  get nowMs(): number {
    return this.#timeMs;
  }

  get cancelled(): AbortSignal {
    return this.#cancellation.signal;
  }

  /** Whether `continueAsNew` was called. New events then belong to the next run. */
  get continues(): boolean {
    return this.#state.ending?.kind === 'continued';
  }

  /** Whether the execution has ended or is blocked. */
  get isOver(): boolean {
    return this.ending !== undefined || this.problem !== undefined;
  }

  /** Whether a cancellation can still reach the method or its pending work. */
  get acceptsCancellation(): boolean {
    return !this.cancelled.aborted && acceptsCancellation(this.#state, this);
  }

  /** True while the method runs; false inside a step or after awaiting a non-flow promise. */
  get isTurn(): boolean {
    return this.#isInTurn;
  }

  /** Number of entries applied. */
  get entries(): number {
    return this.#entryCount;
  }

  /** Estimated memory use: a fixed cost per entry plus the serialized results. */
  get bytes(): number {
    return this.#entryCount * ESTIMATED_ENTRY_BYTES + this.#resultCharacterCount;
  }

  /** Commands that are issued but not settled. */
  get open(): readonly Command[] {
    this.#openCommands = this.#openCommands.filter(({ state }) => state === 'open');
    return this.#openCommands;
  }

  /** The open commands that may start or expire now. */
  get runnable(): readonly Command[] {
    if (this.reused?.isActive !== true) return this.open;
    const { current } = this.reused;
    return this.open.filter((command) => command === current);
  }

  /** Whether updates and signals may start their handlers. */
  get acceptsUpdates(): boolean {
    if (this.#state.phase !== 'running' || this.#cancellation.isPending) return false;
    return !this.cancelled.aborted || !this.open.some(({ owesCancellation }) => owesCancellation);
  }

  /** Starts the method and runs it to the end of the journal, or until `problem` is set. */
  async replay(journal: readonly JournalEntry[]): Promise<void> {
    if (journal.some((entry) => (formatOfMarker(entry) ?? 1) > JOURNAL_FORMAT)) {
      this.block(
        `a newer version of Pulsework wrote this history; upgrade this worker, which reads format ${JOURNAL_FORMAT}`,
      );
      return;
    }
    this.#format = new JournalFormat(journal);
    this.#inheritFromEarlierRun(journal);
    this.#recordedCommands = journal
      .filter((entry) => entry.kind === 'command')
      .filter(({ format }) => format === undefined);
    this.#entriesLeftToReplay = journal.length;
    const input = await validateStoredValue(this.workflow.options.input, this.record.input);
    if ('problem' in input) {
      this.problem = divergedError(`the recorded workflow input does not match the schema: ${input.problem}`);
      return;
    }
    const method = await this.workflow.method().catch((error: unknown) => void (this.problem = toError(error)));
    if (method === undefined) return;
    // A run that inherited a cancellation is cancelled before its method starts.
    const [, second] = journal;
    const isCancelled = this.reused === undefined && this.has('inheritsCancellation') && second?.kind === 'cancelled';
    if (isCancelled) this.#cancel(second.timeoutMs);
    const start = isCancelled ? 2 : Number(this.reused !== undefined);
    this.#entriesLeftToReplay -= start;
    await this.#runTurn(() => void this.#runMethod(method, input.value));
    for (const entry of journal.slice(start)) {
      if (this.problem !== undefined) return;
      this.abandoned.length = 0;
      this.#entriesLeftToReplay -= 1;
      await this.apply(entry);
    }
    const unstorable = unstorableProblem(this.workflow, this.record);
    if (unstorable !== undefined && this.commands[unstorable.commandIndex]?.inDoubt === true)
      this.block(unstorable.problem);
  }

  /** Returns the format markers to write before a new entry. Call it before applying the entry. */
  markersBefore(entry: JournalEntry): readonly JournalEntry[] {
    return this.#format.markersBefore(entry, this.cancelled.aborted);
  }

  /** Returns the entry for a finished attempt. A result that cannot be stored blocks the workflow instead. */
  attemptEntry(command: Command, end: AttemptEnd, facts: StepEnvironment): JournalEntry | undefined {
    try {
      const entry = attemptEndEntry(command, end, facts);
      if (entry?.kind !== 'attempt-failed' || command.stopReason === undefined || !command.isCancelled) return entry;
      const { at, atMs, error, late } = entry;
      return { kind: 'failed', at, atMs, error, ...(late && { late }) };
    } catch (error) {
      const problem = `${toError(error).message}; correct the step, and it runs again with the same idempotency key`;
      rememberUnstorable(this.workflow, this.record, { commandIndex: command.at, problem });
      this.block(problem);
      return undefined;
    }
  }

  /** Returns the wait that receives the next signal with this name. The journal records the choice for replay. */
  signalWait(name: string): Command | undefined {
    const { open } = this;
    const hasLost = ({ isWait, promise }: Command): boolean => isWait && this.promises.hasLostRace(promise);
    const waits = open.filter(({ work, name: own }) => work.command === 'signal' && !work.condition && own === name);
    if (waits.length === 0) return undefined;
    // If every open wait has lost a race, the method can continue only through a callback of such a wait.
    return (
      waits.find((wait) => !hasLost(wait)) ??
      (!this.has('losingWaitsSkipSignals') || open.every(hasLost) ? waits[0] : undefined)
    );
  }

  /** Applies a replayed or new entry and advances the method. */
  async apply(entry: JournalEntry): Promise<void> {
    this.reused?.applied(entry);
    const format = formatOfMarker(entry);
    if (format !== undefined) {
      this.#format.applyMarker(format);
      return this.#applyNote(noteOf(entry), entry.atMs);
    }
    this.#entryCount += 1;
    if (entry.kind === 'completed' && entry.value !== undefined)
      this.#resultCharacterCount += JSON.stringify(entry.value).length;
    if (entry.kind !== 'command')
      this.#timeMs = Math.max(this.#timeMs, ('keptMs' in entry ? entry.keptMs : undefined) ?? entry.atMs);
    if (entry.kind === 'cancelled') return this.#runCancellationTurn(() => this.#cancel(entry.timeoutMs));
    if (entry.kind === 'resumed') this.#resume();
    else if (entry.kind !== 'ended') await this.#applyEntryToCommand(this.commands[entry.at], entry);
  }

  /** Registers a command and compares it with the journal, if it is recorded there. */
  issue(name: string, work: CommandWork): Command {
    if (!this.#isInTurn) return this.#rejectOutOfTurnCommand(name, work);
    const scope = this.scopes.current;
    if (work.command !== 'compensate' && work.command !== 'patched') {
      // The command never settles. A rejection would make a retry loop in the branch spin.
      if (!acceptsCommands(this.#state, this) || scope?.acceptsCommands === false) return this.#newCommand(name, work);
      if (this.#cancellation.isPending) {
        const intercepted = this.#newCommand(name, work);
        this.#cancellation.queueRejection(intercepted);
        return intercepted;
      }
    }
    if (work.command !== 'patched') this.#skipRemovedPatches();
    const command = this.#newCommand(name, work);
    command.scope = scope;
    this.#checkAgainstJournal(command);
    this.commands.push(command);
    this.#openCommands.push(command);
    this.reused?.issued(command);
    return command;
  }

  /** True if the patch is recorded here, or replay has reached the end of the journal. Later calls get that answer. */
  patched(change: string): boolean {
    const known = this.#patches.get(change);
    if (known !== undefined && this.has('recordsPatchOnce')) return known;
    // Format 1 records every call that returned true, and those calls must replay as recorded.
    const next = this.#recordedCommands[this.commands.length];
    const isRecorded = next?.command === 'patched' && next.name === change;
    const isNew = known !== false && next === undefined && this.#entriesLeftToReplay === 0;
    const answer = this.reused?.isActive === true ? this.reused.origin.patches.includes(change) : isRecorded || isNew;
    this.#patches.set(change, known ?? answer);
    if (!answer) return false;
    const command = this.issue(change, { command: 'patched' });
    if (command.state === 'open') command.resolve(undefined);
    return true;
  }

  continueAsNew(input: unknown): Promise<never> {
    // The next run would not know about the cancellation.
    if (this.cancelled.aborted && this.has('cancellationPersists')) {
      if (!this.has('cancelsEveryBranch')) this.#cancellation.isPending = false;
      this.#cancellation.hasPreventedContinueAsNew = true;
      return Promise.reject(workflowCancelled());
    }
    void this.#close({ kind: 'continued', input });
    return new Promise(() => undefined);
  }

  /** Blocks the workflow because its code broke a rule. */
  block(sentence: string): void {
    this.problem ??= divergedError(sentence);
  }

  setAttributes(changes: Readonly<Record<string, string | undefined>>): void {
    const { capabilities } = this.#host;
    const tooLarge = this.#format.has('limitsAttributes') ? this.attributes.exceededLimit(changes) : undefined;
    if (tooLarge !== undefined) this.block(`flow.setAttributes(): ${tooLarge}`);
    else if (capabilities === undefined || capabilities.updatesAttributes === true) this.attributes.set(changes);
    else this.block('flow.setAttributes() needs a workflow store with the "updatesAttributes" capability');
  }

  /** Whether the start of this child goes through the broker, which may drop it. */
  isRemoteChild({ child }: Command): boolean {
    return child !== undefined && this.#host.names?.includes(child.name) === false;
  }

  #inheritFromEarlierRun(journal: readonly JournalEntry[]): void {
    const origin = originOf(journal);
    if (origin === undefined) return;
    this.reused = new ReusedResults(origin);
    this.values.inherited = origin.seeds;
    this.#timeMs = origin.startedMs ?? this.#timeMs;
  }

  async #applyNote(note: JournalNote | undefined, atMs: number): Promise<void> {
    if (note === undefined) return;
    this.#entryCount += 1;
    this.#resultCharacterCount += JSON.stringify(note).length;
    if (note.kind === 'answers') this.updates.recorded(note.answers);
    if (note.kind === 'scope') this.scopes.noteRecorded();
    if (note.kind === 'signal') return this.#handleSignal(note, atMs);
    if (note.kind !== 'update') return;
    const input = await validateStoredValue(this.workflow.options.updates?.[note.name]?.input, note.value);
    if ('problem' in input) {
      this.block(`recorded update ${JSON.stringify(note.name)} no longer matches its schema: ${input.problem}`);
      return;
    }
    this.#timeMs = Math.max(this.#timeMs, note.keptMs ?? atMs);
    await this.#runHandler(() => this.updates.run(note, input.value));
  }

  async #handleSignal({ name, value, keptMs }: HandledSignal, atMs: number): Promise<void> {
    const payload = this.signalHandlers.handlers.has(name)
      ? await validateStoredValue(this.workflow.options.signals?.[name], value)
      : { problem: 'the code registered no handler for it' };
    if ('problem' in payload) {
      this.block(`recorded signal ${JSON.stringify(name)} no longer matches the code: ${payload.problem}`);
      return;
    }
    this.#timeMs = Math.max(this.#timeMs, keptMs ?? atMs);
    // The main line receives a cancellation itself, and may handle it.
    const onError = (error: unknown): void =>
      this.cancelled.aborted && isCancellation(error) ? undefined : this.#onFunctionThrew(error);
    await this.#runHandler(() => this.signalHandlers.run(name, payload.value, onError));
  }

  #runHandler(run: () => Promise<void>): Promise<void> {
    return this.#runTurn(
      () => void this.promises.withContext(HANDLER_BRANCH_CONTEXT, () => this.#runWithDeterminismGuard(run)),
    );
  }

  /** Runs workflow code under the determinism guard. */
  #runWithDeterminismGuard(run: () => Promise<unknown>): Promise<unknown> {
    const { watch } = this.workflow;
    return watch === undefined ? run() : watch((sentence) => this.block(sentence), run);
  }

  #newCommand(name: string, work: CommandWork): Command {
    const create = (): Command => new Command(this.commands.length, name, work, this.#host.redact);
    return this.promises.leaf(create, ({ promise }) => promise);
  }

  #checkAgainstJournal(command: Command): void {
    const recorded = this.#recordedCommands[this.commands.length];
    if (recorded === undefined || (recorded.command === command.kind && recorded.name === command.name)) return;
    const was = describeCommand({ kind: recorded.command, name: recorded.name });
    this.problem ??= divergedError(
      `the history has ${was}, but the code requested ${describeCommand(command)} (command ${recorded.at})`,
    );
  }

  /** Skips recorded patches whose `patched` call has since been removed from the code. */
  #skipRemovedPatches(): void {
    for (;;) {
      const recorded = this.#recordedCommands[this.commands.length];
      if (recorded?.command !== 'patched') return;
      const passed = this.#newCommand(recorded.name, { command: 'patched' });
      passed.resolve(undefined);
      this.commands.push(passed);
    }
  }

  #rejectOutOfTurnCommand(name: string, work: CommandWork): Command {
    const command = this.#newCommand(name, work);
    const rule = divergedError(
      `${describeCommand(command)} was requested inside a step or a query, or after the method awaited a non-flow promise; call flow only from the workflow method, and await only promises returned by flow`,
    );
    this.problem ??= rule;
    // Reject, so that a step or query that awaits the command does not hang.
    command.reject(rule);
    return command;
  }

  async #applyEntryToCommand(
    command: Command | undefined,
    entry: Exclude<JournalEntry, { kind: 'cancelled' | 'resumed' | 'ended' }>,
  ): Promise<void> {
    if (command === undefined) {
      if (entry.kind !== 'command') return;
      this.#skipRemovedPatches();
      if (this.commands[entry.at] === undefined) this.problem ??= this.#missingCommandError(entry);
      return;
    }
    if ('late' in entry) command.late = entry.late;
    switch (entry.kind) {
      case 'command':
        Object.assign(command, { recorded: true, issuedMs: entry.atMs, dueMs: entry.dueMs });
        return;
      case 'attempt':
        if (command.kind === 'child') Object.assign(command, { attempts: entry.attempt, resentMs: entry.atMs });
        else applyAttempt(command, entry, this.record.seed);
        return;
      case 'attempt-failed':
        return this.#onAttemptFailed(command, entry);
      case 'stuck':
        Object.assign(command, { inDoubt: false, stuck: true, stuckError: entry.error, dueMs: undefined });
        return;
      case 'completed':
        return this.#complete(command, entry);
      case 'failed': {
        command.inDoubt = false;
        const error = command.stopReason ?? failureOf(command, entry);
        if (command.stopReason === undefined) this.#failureCauses.add(error, command.at);
        return this.#runCancellationTurn(() => this.#fail(command, error));
      }
    }
  }

  async #onAttemptFailed(command: Command, entry: Extract<JournalEntry, { kind: 'attempt-failed' }>): Promise<void> {
    Object.assign(command, { inDoubt: false, nextMs: entry.nextMs, dueMs: undefined });
    if (entry.spent) Object.assign(command, { failures: command.failures + 1, uncountedFailures: 0 });
    else command.uncountedFailures += 1;
    const { stopReason } = command;
    if (stopReason !== undefined && command.step?.rerunsOnCancel !== true)
      await this.#runCancellationTurn(() => this.#fail(command, stopReason));
    else if (command.isCancelled && this.has('cancellationPersists'))
      await this.#runCancellationTurn(() => this.#fail(command, workflowCancelled()));
    // The end of the turn withdraws the step.
    else if (!acceptsCommands(this.#state, this)) await this.#runTurn();
  }

  /** Compensates a late success first, because the method may catch the error and assume that nothing happened. */
  #fail(command: Command, error: Error): void {
    this.#cancellation.onCommandSettling(command, error);
    const compensate = command.step?.compensate;
    if (command.late === undefined || compensate === undefined) return command.reject(error);
    command.state = 'settled';
    const step = compensationWork(compensate, fromStoredValue(command.late.value));
    const compensation = this.issue(command.name, { command: 'compensate', step, undoes: command.at });
    compensation.scope = command.scope;
    compensation.owesCancellation = command.owesCancellation && !isCancellation(error);
    void compensation.promise.then(() => command.reject(error));
  }

  async #complete(command: Command, entry: Extract<JournalEntry, { kind: 'completed' }>): Promise<void> {
    command.inDoubt = false;
    const schema = entry.timedOut === true ? undefined : command.resultSchema;
    const checked = await validateStoredValue(schema, entry.value);
    if ('problem' in checked) {
      this.block(`recorded ${describeCommand(command)} no longer matches its schema: ${checked.problem}`);
      return;
    }
    const { value } = checked;
    if (entry.shared !== true) this.#compensations.add(command, value);
    this.#cancellation.onCommandSettling(command);
    return this.#runTurn(() => command.resolve(value));
  }

  /** Runs the method as far as it can go. It must then have ended or be waiting for an open command. */
  async #runTurn(act: () => void = () => undefined): Promise<void> {
    this.#isInTurn = true;
    this.promises.run(act);
    await this.#host.turn();
    this.#isInTurn = false;
    const intercepted = this.#cancellation.takeCommandsToReject();
    if (intercepted.length > 0) return this.#runTurn(() => intercepted.forEach(rejectAsCancelled));
    if (this.has('bugBlocksAtOnce') && this.#blockOnProgrammingError(true)) return;
    const onSettled = this.#onSettled;
    if (onSettled !== undefined) this.#withdrawOpenCommands();
    const scopeAction = this.#nextScopeAction();
    if (scopeAction !== undefined) return this.#runTurn(scopeAction);
    if (onSettled !== undefined && this.open.length === 0) {
      this.#onSettled = undefined;
      return this.#runTurn(onSettled);
    }
    if (this.isOver || this.open.length > 0) return;
    this.problem = divergedError(
      `the workflow method is awaiting a non-flow promise, or one that can never settle${this.#describeLastCommand()}; wrap other asynchronous work in flow.step()`,
    );
  }

  /** A failed run compensates the steps of all scopes itself. */
  #nextScopeAction(): (() => void) | undefined {
    if (!this.scopes.wasUsed || isFailure(this.#state.ending) || this.problem !== undefined) return undefined;
    return this.scopes.nextAction();
  }

  /** Looks for a programming error that no code has awaited. @returns whether there is one */
  #blockOnProgrammingError(includesRaceLosers: boolean): boolean {
    const bug = this.promises.unhandled(includesRaceLosers).find(isProgrammingError);
    if (bug !== undefined) this.problem ??= workflowMethodError(bug);
    return bug !== undefined;
  }

  async #runMethod(method: WorkflowMethod<never, unknown>, input: unknown): Promise<void> {
    try {
      const value = await this.#runWithDeterminismGuard(() => method(createFlow(this), input as never));
      const { isPending, hasPreventedContinueAsNew } = this.#cancellation;
      if (hasPreventedContinueAsNew || (isPending && this.has('cancellationPersists'))) throw workflowCancelled();
      // Pending branches may still change the returned object.
      void this.#close({ kind: 'completed', value: this.has('copiesResultOnReturn') ? snapshot(value) : value });
    } catch (error) {
      this.#onFunctionThrew(error);
    }
  }

  /** The method or a signal handler threw. */
  #onFunctionThrew(error: unknown): void {
    if (isProgrammingError(error)) this.problem ??= workflowMethodError(error);
    if (this.problem !== undefined) return;
    const causes = this.#failureCauses.commandIndexesOf(error);
    if (isCancellation(error)) void this.#close({ kind: 'cancelled', error: this.#timeoutError ?? error, causes });
    else void this.#close({ kind: 'failed', error, causes });
  }

  /** The only way out of the `running` phase. The first ending wins. */
  async #close(ending: RunEnding): Promise<void> {
    if (this.#state.phase !== 'running') return;
    this.#state = { phase: 'closing', ending };
    if (ending.kind !== 'completed' && this.has('exitFailsUpdates')) this.updates.close();
    if (!isFailure(ending)) this.signalHandlers.close();
    await this.#awaitOpenCommands(ending);
    if (ending.kind === 'completed' && this.has('bugBlocksOnReturn') && this.#blockOnProgrammingError(false)) return;
    if (isFailure(ending)) {
      this.#state = { phase: 'compensating', ending };
      for (let next; (next = this.#compensations.takeLast());)
        await this.issue(next.command.name, { command: 'compensate', step: next.undo, undoes: next.command.at })
          .promise;
    }
    this.#state = { phase: 'ended', ending };
  }

  /** Resolves once no command is open, so that no step result is lost. */
  async #awaitOpenCommands({ kind }: RunEnding): Promise<void> {
    // After `continueAsNew`, the rest of the turn may still use its waits.
    if (kind !== 'continued') this.#withdrawOpenCommands();
    if (kind === 'continued' || this.has('closesAtEndOfTurn') || this.scopes.wasUsed)
      await new Promise<void>((resolve) => (this.#onSettled = resolve));
    while (this.open.some(({ isAbandoned }) => !isAbandoned))
      await Promise.allSettled(this.open.map(({ promise }) => promise));
  }

  #withdrawOpenCommands(): void {
    const { ending } = this.#state;
    if (ending === undefined) return;
    const keepsDeadlines = this.scopes.wasUsed && !isFailure(ending);
    for (const command of this.open) {
      const action = keepsDeadlines && command.isDeadline ? 'await' : closingAction(command, ending, this);
      if (action === 'await') continue;
      this.#cancelChild(command);
      if (action === 'cancel') continue;
      command.state = 'withdrawn';
      if (command.late !== undefined) this.#compensations.add(command, fromStoredValue(command.late.value));
    }
    if (keepsDeadlines) this.scopes.withdrawIdleDeadlines();
  }

  #cancelChild(command: Command): void {
    if (command.kind !== 'child' || command.isWait || command.isCancelSent) return;
    command.isCancelSent = true;
    this.abandoned.push(command);
  }

  /** Stops a command of a cancelled or failed scope. */
  #stop(command: Command, reason: Error): void {
    if (command.stopReason !== undefined) return;
    const { kind, step, inDoubt, isSent } = command;
    command.stopReason = reason;
    command.isCancelled = kind === 'step' && !isSent && step?.rerunsOnCancel !== true;
    if (inDoubt) this.stopped.push(command);
    this.#cancelChild(command);
    // A retry or fork waits for each result that the earlier run waited for, so that it issues the same commands.
    const action = stoppingAction(command, this.reused?.wasRunning(command) === true);
    if (action === 'abandon') command.abandon(reason);
    else if (action === 'reject') this.#fail(command, reason);
  }

  #nextCompensation(scope: CancellationScope): (() => void) | undefined {
    const next = this.#compensations.takeLast(scope);
    if (next === undefined) return undefined;
    const work = { command: 'compensate', step: next.undo, undoes: next.command.at, isScoped: true } as const;
    return () => void (this.issue(next.command.name, work).scope = scope);
  }

  /** Runs a turn that may deliver the cancellation. */
  async #runCancellationTurn(act: () => void): Promise<void> {
    await this.#runTurn(act);
    this.#cancellation.onCommandsRejected(this.commands.length, this.open);
  }

  /** Rejects pending waits once. A running step is aborted, and its result is recorded first. */
  #cancel(timeoutMs: number | undefined): void {
    if (timeoutMs !== undefined) this.#timeoutError = timedOut('the workflow', timeoutMs);
    this.#cancellation.request(this.commands.length);
    this.scopes.workflowCancelled();
    for (const command of this.open) {
      if (command.isDeadline) continue;
      this.#cancelChild(command);
      command.isCancelled = command.kind === 'step' && !command.isSent && command.step?.rerunsOnCancel !== true;
      if (
        command.kind === 'compensate' ||
        command.kind === 'publish' ||
        command.inDoubt ||
        command.mayNeedChildCompensation
      ) {
        this.#cancellation.deferUntilSettled(command);
        continue;
      }
      this.#cancellation.isPending = false;
      this.#fail(command, workflowCancelled());
    }
  }

  #resume(): void {
    for (const command of this.open)
      if (command.stuck)
        Object.assign(command, { stuck: false, stuckError: undefined, failures: 0, nextMs: -Infinity });
  }

  #missingCommandError(entry: CommandEntry): Error {
    const was = describeCommand({ kind: entry.command, name: entry.name });
    const now =
      this.ending === undefined ? 'the workflow code waits for something else' : 'the workflow code has ended';
    return divergedError(`the history has ${was}, but ${now} (command ${entry.at})`);
  }

  #describeLastCommand(): string {
    const last = this.commands.at(-1);
    return last === undefined ? '' : ` after ${describeCommand(last)}`;
  }
}

function rejectAsCancelled(command: Command): void {
  if (command.state === 'open') command.reject(workflowCancelled());
}

/** Applies an attempt entry. Only remote attempts get `dueMs`; `StepRun` times out local ones. */
function applyAttempt(command: Command, entry: Extract<JournalEntry, { kind: 'attempt' }>, seed: string): void {
  const { attempt: attempts, atMs: startedMs, sent = false } = entry;
  const limitMs = sent ? command.step?.timeoutMs : undefined;
  const dueMs = limitMs === undefined ? undefined : startedMs + limitMs;
  const interruptions = command.inDoubt ? command.interruptions + 1 : 0;
  const nextMs =
    interruptions === 0 ? -Infinity : startedMs + crashBackoffMs(interruptions, jitterOf(command, attempts, seed));
  Object.assign(command, { attempts, startedMs, inDoubt: true, interruptions, sent, dueMs, nextMs });
}

/** Jitter in [0, 1). Stable across replays, but different for each workflow, step and attempt. */
function jitterOf({ at }: Command, attempt: number, seed: string): number {
  return new SeededValues(`${seed}/${at}`).next(attempt) / 2 ** 32;
}

function failureOf(command: Command, { error }: Extract<JournalEntry, { kind: 'failed' }>): Error {
  if (command.child?.awaits === 'result') return childFailed(command.child.name, error);
  if (error.code === 'WORKFLOW_CANCELLED') return workflowCancelled();
  if (command.kind === 'child') return childFailed(command.name, error);
  if (command.kind !== 'publish') return stepFailed(command.name, error);
  return new WorkflowError('PUBLISH_REFUSED', error.message, { step: command.name, cause: fromJournalError(error) });
}
