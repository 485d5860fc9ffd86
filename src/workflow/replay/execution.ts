// Runs a workflow method against a journal. After each entry the method gets one turn to run as far as it can. Replayed
// and new entries take the same path, so both behave alike. The activation performs the requested commands.
import type { StandardSchemaV1 } from '@standard-schema/spec';
import { decodeMarker, type Marker } from '../../core/records/decoded-entry.js';
import {
  JOURNAL_FORMAT_VERSION,
  readFormatVersion,
  readRunOrigin,
  type CommandEntry,
  type HandledSignal,
  type JournalEntry,
  type JournalNote,
  type KeptTurn,
  type RunOrigin,
  type UpdateRequest,
} from '../../core/records/workflow-journal.js';
import { toError } from '../../core/base/errors.js';
import type { Redact } from '../../core/outcome/redaction.js';
import type { Logger } from '../../ports/logger.js';
import type { PromiseScope } from '../../ports/nondeterminism-detector.js';
import type { WorkflowRecord, WorkflowStoreCapabilities } from '../../ports/workflow-store.js';
import { describeCommand, type Command } from './command.js';
import { CommandList } from './command-list.js';
import { CommandSettler } from './command-settler.js';
import type { WorkflowCommandSpec } from './command-specs.js';
import { isChild } from './commands/child.js';
import { isStep, type StepCommand } from './commands/step.js';
import { createFlow } from './create-flow.js';
import type { RunnableWorkflow, ValidationResult } from '../define/runnable-workflow.js';
import type { EarlierRun } from './earlier-run.js';
import { isFailureHandled, type TrialRun } from './handled-failure.js';
import type { ParseResult } from '../values/parsed-values.js';
import { ReceivedValues, readStoredValue } from './received-values.js';
import type { Patches } from './patches.js';
import { currentRules, releasedRules, type RunRules } from './run-rules.js';
import type { RandomValues } from '../values/run-values.js';
import { inheritedCancellation, startsTurn } from './turns.js';
import { Cancellation } from './cancellation.js';
import type { CancellationScope } from './cancellation-scope.js';
import { FailureCauses } from './failure-causes.js';
import { RunLifecycle } from './run-lifecycle.js';
import { isFailure, type RunEnding } from './run-state.js';
import { CancellationScopes, type WorkflowAsyncContext } from './scopes.js';
import { SignalHandlers } from './signal-handlers.js';
import { SearchAttributes } from './search-attributes.js';
import { StreamWrites } from './stream-writes.js';
import { Updates, type Verdict } from './updates.js';
import { buildAttemptEndEntry, type AttemptEnd, type TimeAndRandom } from './step-end.js';
import { wasRunBefore } from './kept-turns.js';
import { WorkflowLog } from './workflow-log.js';
import { JournalFormat, flowRunNumber, type ReplayRule } from './journal-format.js';
import { rememberUnstorableResult, findUnstorableResult } from './unstorable-results.js';
import type { WorkflowMethod } from '../define/definition.js';
import { updateAnswersIn } from '../records/update-events.js';
import { deepCopyData } from '../define/plain-value.js';
import {
  replayDivergedError,
  isProgrammingError,
  isCancellation,
  workflowMethodError,
  timedOutError,
  workflowCancelledError,
} from '../define/workflow-errors.js';
import { MISTAKE_WARNINGS } from '../../core/handler/mistake-warnings.js';
import { watchLostGetters } from '../define/lost-getters.js';

/** Average memory per entry, including the command and its promise but not the result. */
const ESTIMATED_ENTRY_BYTES = 500;

const HANDLER_ASYNC_CONTEXT: WorkflowAsyncContext = { isInSignalOrUpdateHandler: true };

/** The services that an execution needs. */
export interface ExecutionDependencies {
  /** Resolves once the microtask queue is empty. */
  yieldToEventLoop(): Promise<void>;
  readonly promiseScope: () => PromiseScope;
  readonly logger?: Logger | undefined;
  /** Applied to errors before they are recorded. */
  readonly redact?: Redact | undefined;
  /** Undefined if nothing is written. */
  readonly capabilities?: WorkflowStoreCapabilities | undefined;
  readonly historyLimits?: { readonly largeBytes: number } | undefined;
  /** The workflows that this worker registers. */
  readonly names?: readonly string[] | undefined;
}

export class Execution {
  readonly workflow: RunnableWorkflow;
  readonly record: WorkflowRecord;
  readonly redact: Redact | undefined;
  readonly queryHandlers = new Map<string, () => unknown>();
  readonly promises: PromiseScope;
  readonly scopes: CancellationScopes;
  readonly signalHandlers: SignalHandlers = new SignalHandlers();
  readonly updates: Updates;
  readonly values: ReceivedValues = new ReceivedValues(this, () => this.#deps.logger);
  readonly attributes: SearchAttributes;
  readonly streams: StreamWrites = new StreamWrites(this);
  readonly log: WorkflowLog = new WorkflowLog(this);
  /** Set in a retry or fork. */
  origin: RunOrigin | undefined;
  /** The number of events that the code has received. */
  turn = 0;
  /** The journal notes that a worker has warned of code that runs long after a deadline. */
  wasReportedOverdue = false;
  readonly #deps: ExecutionDependencies;
  #format = new JournalFormat([]);
  /** Set by `replay`. */
  #rules: RunRules | undefined;
  readonly #commandList = new CommandList(this);
  readonly #cancellation = new Cancellation(this);
  readonly settler: CommandSettler = new CommandSettler(this, this.#cancellation);
  readonly #lifecycle: RunLifecycle = new RunLifecycle(this);
  readonly #failureCauses = new FailureCauses();
  /** What a copy of this execution must replay and apply. Set only in a retry or fork that has tentative turns. */
  #history: { readonly journal: readonly JournalEntry[]; readonly applied: JournalEntry[] } | undefined;
  /** Number of journal entries still to replay. */
  #entriesLeftToReplay = 0;
  #entryCount = 0;
  #lastDrawTurn = -1;
  #estimatedPayloadBytes = 0;
  #workflowTimeMs: number;
  #isInWorkflowCode = false;
  /** Set if the workflow's timeout caused its cancellation. */
  #timeoutError: Error | undefined;
  #misuse: Error | undefined;
  /** Why the workflow is blocked. */
  problem: Error | undefined;

  constructor(workflow: RunnableWorkflow, record: WorkflowRecord, deps: ExecutionDependencies) {
    this.workflow = workflow;
    this.record = record;
    this.#deps = deps;
    this.redact = deps.redact;
    this.promises = deps.promiseScope();
    this.#workflowTimeMs = record.runStartedMs;
    this.updates = new Updates({
      redact: deps.redact,
      block: (problem) => (this.problem ??= problem),
      fail: (error) => this.#onWorkflowCodeThrew(error),
      yieldToEventLoop: () => deps.yieldToEventLoop(),
      isBlocked: () => this.problem !== undefined,
    });
    this.attributes = new SearchAttributes(record.attributes);
    this.scopes = new CancellationScopes({
      promises: this.promises,
      has: (rule) => this.has(rule),
      open: () => this.open,
      issue: (name, work) => this.issue(name, work),
      stop: (command, reason) => this.settler.stopInScope(command, reason),
      drop: (command, reason) => this.settler.drop(command, reason),
      nextCompensation: (scope) => this.settler.nextCompensation(scope),
      onBug: (error) => (this.problem ??= workflowMethodError(error)),
      onDeadline: (error, { at }) => this.#failureCauses.add(error, at),
      onFailed: (scope, error) => this.#cancellation.onScopeRejecting(scope, error),
    });
  }

  /** Whether a rule applies to this journal. */
  has(rule: ReplayRule): boolean {
    return this.#format.has(rule);
  }

  get commands(): readonly Command[] {
    return this.#commandList.all;
  }

  get unrecordedCommands(): readonly Command[] {
    return this.#commandList.unrecorded;
  }

  get patches(): Patches {
    return (this.#rules ??= currentRules(this, [])).patches;
  }

  get hasDrawnInTurn(): boolean {
    return this.#lastDrawTurn === this.turn;
  }

  /** Set in a retry or fork. */
  get resultsFromEarlierRun(): EarlierRun | undefined {
    return this.#rules?.earlierRun;
  }

  /** In a retry or fork, the signals, updates and completed work of the earlier run that the code has not received. */
  get unusedTurns(): readonly KeptTurn[] {
    return this.#rules?.keptTurns?.unused ?? [];
  }

  /** Part of idempotency keys and message ids. */
  get idSeed(): string | undefined {
    return this.has('seededIds') ? this.record.seed : undefined;
  }

  get runNumber(): number {
    return flowRunNumber(this.record, this.#format);
  }

  /** How the run ended, once its pending work and compensations have finished. */
  get ending(): RunEnding | undefined {
    const { state } = this.#lifecycle;
    return state.phase === 'ended' ? state.ending : undefined;
  }

  get nowMs(): number {
    return this.#workflowTimeMs;
  }

  get cancellationSignal(): AbortSignal {
    return this.#cancellation.signal;
  }

  /** Whether `continueAsNew` was called. New events then belong to the next run. */
  get continues(): boolean {
    return this.#lifecycle.state.ending?.kind === 'continued';
  }

  /** Whether the execution has ended or is blocked. */
  get isOver(): boolean {
    return this.ending !== undefined || this.problem !== undefined;
  }

  /** Whether a cancellation can still reach the method or its pending work. */
  get acceptsCancellation(): boolean {
    const { isRequested, isRepeatable } = this.#cancellation;
    if (!isRequested) return this.canBeStopped;
    return isRepeatable && this.#lifecycle.state.phase === 'running' && this.settler.waitsToCancelAgain.length > 0;
  }

  get acceptsTimeout(): boolean {
    return !this.#cancellation.hasTimedOut && this.acceptsCancellation;
  }

  /** The inbox position of the latest cancel event that took effect. */
  get lastCancelSeq(): number | undefined {
    return this.#cancellation.lastSeq;
  }

  /** Whether the workflow is blocked by a `flow` call that any of its running steps may have made. */
  get hasMisusedFlow(): boolean {
    return this.#misuse !== undefined && this.#misuse === this.problem;
  }

  /** Whether the end of the grace period has anything left to stop. */
  get canBeStopped(): boolean {
    return this.#lifecycle.canBeStopped;
  }

  /** True while the method runs; false inside a step or after awaiting a non-flow promise. */
  get isInWorkflowCode(): boolean {
    return this.#isInWorkflowCode;
  }

  /** Whether the journal has a command that the code has yet to issue, or the turn repeats one of an earlier run. */
  get isRepeatingWork(): boolean {
    const kept = this.#rules?.keptTurns?.turn;
    return this.commands.length < this.#commandList.recorded.length || (kept !== undefined && wasRunBefore(kept));
  }

  /** Number of entries applied. */
  get entries(): number {
    return this.#entryCount;
  }

  /** Estimated memory use: a fixed cost per entry plus the serialized results. */
  get bytes(): number {
    return this.#entryCount * ESTIMATED_ENTRY_BYTES + this.#estimatedPayloadBytes;
  }

  get hasLargeHistory(): boolean {
    return this.bytes >= (this.#deps.historyLimits?.largeBytes ?? Infinity);
  }

  /** Commands that are issued but not settled. */
  get open(): readonly Command[] {
    return this.#commandList.open;
  }

  /** The open commands that may start or expire now. */
  get runnable(): readonly Command[] {
    if (this.resultsFromEarlierRun?.isActive !== true) return this.open;
    const { current } = this.resultsFromEarlierRun;
    return this.open.filter((command) => command === current);
  }

  /** Whether updates and signals may start their handlers. */
  get acceptsUpdates(): boolean {
    if (this.#lifecycle.state.phase !== 'running' || this.#cancellation.isPendingDelivery) return false;
    return !this.#cancellation.isRequested || !this.open.some(({ owesCancellation }) => owesCancellation);
  }

  /** Starts the method and runs it to the end of the journal, or until `problem` is set. */
  async replay(journal: readonly JournalEntry[]): Promise<void> {
    await this.#replay(journal);
    if (this.origin?.turns?.some(({ isTentative }) => isTentative) !== true) return;
    this.#history = { journal: [...journal], applied: [] };
    await this.#decideTentativeTurns();
  }

  async #replay(journal: readonly JournalEntry[]): Promise<void> {
    if (journal.some((entry) => (readFormatVersion(entry) ?? 1) > JOURNAL_FORMAT_VERSION)) {
      this.block(
        `a newer version of Pulsework wrote this history; upgrade this worker, which reads format ${JOURNAL_FORMAT_VERSION}`,
      );
      return;
    }
    this.#format = new JournalFormat(journal);
    this.#commandList.expect(journal);
    this.#entriesLeftToReplay = journal.length;
    this.origin = readRunOrigin(journal);
    this.#workflowTimeMs = this.origin?.startedMs ?? this.#workflowTimeMs;
    this.#rules = this.has('recordsDecisions') ? currentRules(this, journal) : this.#releasedRules(journal);
    this.#rules.randomValues.beginTurn(0, this.#rules.keptTurns?.turn);
    this.updates.expectAnswersOf(journal);
    this.streams.expect(journal);
    const input = await this.values.readInput(journal);
    if ('problem' in input) {
      this.problem = replayDivergedError(`the recorded workflow input does not match the schema: ${input.problem}`);
      return;
    }
    const method = await this.workflow.method().catch((error: unknown) => void (this.problem = toError(error)));
    if (method === undefined) return;
    const cancellation = inheritedCancellation(journal);
    if (cancellation !== undefined) this.#cancel(cancellation);
    const start = cancellation === undefined ? Number(this.origin !== undefined) : 2;
    this.#entriesLeftToReplay -= start;
    await this.#runCodeUntilItWaits(() => void this.#runWorkflowMethod(method, input.value));
    for (const entry of journal.slice(start)) {
      if (this.problem !== undefined) return;
      // A blocked turn sends no cancellation, although the results of running steps may follow it.
      if (this.record.status !== 'blocked') this.settler.childrenToCancel.length = 0;
      this.#entriesLeftToReplay -= 1;
      await this.#apply(entry);
    }
    this.#blockOnUnstorableResult();
  }

  #blockOnUnstorableResult(): void {
    const unstorable = findUnstorableResult(this.workflow, this.record);
    if (unstorable === undefined) return;
    const command = this.commands[unstorable.commandIndex];
    if (isStep(command) && command.inDoubt) this.block(unstorable.problem);
  }

  /** Returns the format markers to write before a new entry. Call it before applying the entry. */
  markersBefore(entry: JournalEntry): readonly JournalEntry[] {
    return this.#format.formatVersionEntriesToWriteBefore(entry, this.#cancellation.isRequested);
  }

  /** Returns the markers for what the latest turns did, unless the journal has them. */
  newMarkers(atMs: number): readonly CommandEntry[] {
    return [...this.#format.requiredMarkers(atMs), ...this.#cancellation.newRejectionEntries(atMs)];
  }

  /** Runs a schema on a value that is about to reach the code. Its entry must have the `parsed` that this returns. */
  parse(schema: StandardSchemaV1 | undefined, stored: unknown): Promise<ParseResult> {
    return this.values.parse(schema, stored);
  }

  /** Runs the validator of an update between turns, so that a rejection leaves nothing to replay. */
  async validate(update: UpdateRequest, atMs: number): Promise<Verdict> {
    if (!this.has('recordsDecisions')) return 'undecided';
    if (this.updates.handlers.get(update.name)?.validate === undefined) return 'accepted';
    const input = await this.values.read(update);
    const lastMs = this.#workflowTimeMs;
    this.#workflowTimeMs = Math.max(lastMs, atMs);
    const verdict = 'value' in input ? await this.updates.validate(update, input.value) : 'undecided';
    this.#workflowTimeMs = lastMs;
    // Every call of `flow` that a replay would have to repeat sets a problem outside a turn.
    const usesFlow = this.problem !== undefined;
    this.problem = undefined;
    return usesFlow ? 'undecided' : verdict;
  }

  /** Adds what a replay or retry must know about a result. Call it before recording the entry. */
  annotate(entry: JournalEntry): JournalEntry {
    if (!this.has('recordsDecisions')) return entry;
    if (entry.kind === 'cancelled') return { ...entry, isRepeatable: true };
    if (entry.kind !== 'completed' && entry.kind !== 'failed') return entry;
    const command = this.commands[entry.at];
    if (entry.kind === 'failed' && isForeignCancellation(command, entry)) return { ...entry, isForeign: true };
    const isTimer = command?.kind === 'sleep' || (entry.kind === 'completed' && entry.timedOut === true);
    const hasLost = isTimer && command !== undefined && this.promises.hasLostRace(command.promise);
    return hasLost || command?.stopReason !== undefined ? { ...entry, isStopped: true } : entry;
  }

  /** Call it for each value that the code draws. */
  randomValues(): RandomValues {
    this.#lastDrawTurn = this.turn;
    return (this.#rules ??= currentRules(this, [])).randomValues;
  }

  hasHandler({ kind, name }: UpdateRequest | HandledSignal): boolean {
    return (kind === 'update' ? this.updates : this.signalHandlers).handlers.has(name);
  }

  /** Returns the entry for a finished attempt. A result that cannot be stored blocks the workflow instead. */
  attemptEntry(command: StepCommand, end: AttemptEnd, environment: TimeAndRandom): JournalEntry | undefined {
    if (end.kind === 'misused-flow')
      rememberUnstorableResult(this.workflow, this.record, {
        commandIndex: command.at,
        problem: toError(this.#misuse).message,
      });
    try {
      const entry = buildAttemptEndEntry(command, end, environment);
      if (entry?.kind !== 'attempt-failed' || command.stopReason === undefined || !command.isCancelled) return entry;
      const { at, atMs, error, late } = entry;
      return { kind: 'failed', at, atMs, error, ...(late && { late }) };
    } catch (error) {
      const problem = `${toError(error).message}; correct the step, and it runs again with the same idempotency key`;
      rememberUnstorableResult(this.workflow, this.record, { commandIndex: command.at, problem });
      this.block(problem);
      return undefined;
    }
  }

  /** Returns the wait that receives the next signal with this name. The journal records the choice for replay. */
  signalWait(name: string): Command | undefined {
    const { open } = this;
    const hasLost = ({ isWait, promise }: Command): boolean => isWait && this.promises.hasLostRace(promise);
    const waits = open.filter(
      ({ kind, awaits, name: own }) => kind === 'signal' && awaits === undefined && own === name,
    );
    if (waits.length === 0) return undefined;
    // If every open wait has lost a race, the method can continue only through a callback of such a wait.
    return (
      waits.find((wait) => !hasLost(wait)) ??
      (!this.has('losingWaitsSkipSignals') || open.every(hasLost) ? waits[0] : undefined)
    );
  }

  /** Applies a replayed or new entry and advances the method. */
  apply(entry: JournalEntry): Promise<void> {
    this.#history?.applied.push(entry);
    const applied = this.#apply(entry) ?? Promise.resolve();
    return this.#history === undefined ? applied : applied.then(() => this.#decideTentativeTurns());
  }

  /** Applies a new entry that the code does not receive, such as a command or the start of an attempt. */
  applySilently(entry: JournalEntry): void {
    this.#history?.applied.push(entry);
    void this.#apply(entry);
  }

  async #decideTentativeTurns(): Promise<void> {
    const keptTurns = this.#rules?.keptTurns;
    for (let turn; !this.isOver && (turn = keptTurns?.undecided);)
      keptTurns.decide(turn, await isFailureHandled(turn, () => this.#startTrialRun()));
  }

  async #startTrialRun(): Promise<TrialRun> {
    const copy = new Execution(this.workflow, this.record, this.#deps);
    await copy.#replay(this.#history?.journal ?? []);
    for (const entry of this.#history?.applied ?? []) await copy.#apply(entry);
    const apply = async (entry: JournalEntry): Promise<readonly Command[]> => {
      const thrown: number[] = [];
      copy.promises.onRejection = (reason) => thrown.push(...copy.#failureCauses.commandIndexesOf(reason));
      await copy.#apply(entry);
      return thrown.flatMap((at) => copy.commands[at] ?? []);
    };
    return { commands: copy.commands, keptTurns: copy.#rules?.keptTurns, apply };
  }

  /** Returns a promise only if the code runs. */
  #apply(entry: JournalEntry): Promise<void> | undefined {
    this.resultsFromEarlierRun?.applied(entry);
    if (startsTurn(entry)) this.#rules?.randomValues.beginTurn(++this.turn, this.#rules.keptTurns?.turn);
    if (this.#isStopFromOlderRelease(entry)) this.#commandList.withdrawReopenedWaits();
    const marker = decodeMarker(entry);
    if (marker !== undefined) {
      this.#format.applyFormatMarker(marker.format);
      return this.#applyMarker(marker);
    }
    this.#entryCount += 1;
    if (entry.kind === 'completed' && entry.value !== undefined)
      this.#estimatedPayloadBytes += JSON.stringify(entry.value).length;
    if (entry.kind !== 'command') this.#workflowTimeMs = Math.max(this.#workflowTimeMs, this.#timeOf(entry));
    if (entry.kind === 'cancelled') return this.#runCodeWithCancellation(() => this.#cancel(entry));
    if (entry.kind === 'resumed') for (const step of this.open.filter(isStep)) step.onResumed();
    else if (entry.kind !== 'ended') return this.#applyEntryToCommand(entry);
    return undefined;
  }

  /** Registers a command and compares it with the journal, if it is recorded there. */
  issue(name: string, work: WorkflowCommandSpec): Command {
    if (!this.#isInWorkflowCode) return this.#rejectCommandOutsideWorkflowCode(name, work);
    const scope = this.scopes.current;
    const refused = isAlwaysAccepted(work) ? undefined : this.#refuse(name, work, scope);
    if (refused !== undefined) return refused;
    if (work.command !== 'patched') this.patches.skipRemoved?.();
    const command = this.#commandList.add(name, work);
    command.scope = scope;
    command.turn = this.turn;
    if (command.isCleanup || (work.command === 'signal' && work.awaits !== undefined)) this.#format.require(5);
    if (command.isCleanup && this.#cancellation.isPendingDelivery) this.#cancellation.deferUntilSettled(command);
    this.resultsFromEarlierRun?.issued(command);
    return command;
  }

  /** The code awaits a wait again that lost a `flow.race`. */
  reopen(wait: Command): void {
    const scope = this.scopes.current;
    if (!this.#isInWorkflowCode || !this.#lifecycle.acceptsCommands || scope?.acceptsCommands === false) return;
    // A wait that a cancellation refused is not part of the run.
    if (this.commands[wait.at] !== wait) return;
    wait.hasLostRace = false;
    wait.scope = scope;
    this.#commandList.reopen(wait);
    this.#format.require(5);
    if (this.#cancellation.isPendingDelivery) this.#cancellation.queueRejection(wait);
  }

  /** Returns a command that is not part of the run, if the code may not start `work` now. */
  #refuse(name: string, work: WorkflowCommandSpec, scope: CancellationScope | undefined): Command | undefined {
    if (this.#commandList.isCodeCutOff) return this.#commandList.create(name, work);
    const isCleanup = work.command === 'step' && work.step.isCleanup === true;
    if (isCleanup && this.#lifecycle.acceptsCleanup && scope?.acceptsCleanup !== false) return undefined;
    const refused = this.#refuseAfterStop(name, work, scope);
    // A run that is cancelled before its first turn has nothing to clean up.
    if (refused?.kind === 'step' && this.turn > 0 && (isCleanup || this.#cancellation.isRequested))
      this.#cancellation.onStepRejected(name);
    return refused;
  }

  #refuseAfterStop(name: string, work: WorkflowCommandSpec, scope: CancellationScope | undefined): Command | undefined {
    if (!this.#lifecycle.acceptsCommands) {
      // The command never settles, unless its branch needs the cancellation to reach its cleanup.
      const refused = this.#commandList.create(name, work);
      const { isPendingDelivery, isRepeatable } = this.#cancellation;
      if (isPendingDelivery && isRepeatable && this.#lifecycle.acceptsCleanup)
        this.#cancellation.queueRejection(refused);
      return refused;
    }
    if (scope?.acceptsCommands === false) {
      const refused = this.#commandList.create(name, work);
      const rejection = this.scopes.rejectionOfCallIn(scope);
      if (rejection !== undefined) refused.reject(rejection);
      return refused;
    }
    if (!this.#cancellation.isPendingDelivery) return undefined;
    // The code of a scope may catch the cancellation, and then needs its deadline.
    if (work.command === 'sleep' && work.expire !== undefined && this.has('boundsDeadlines')) return undefined;
    const intercepted = this.#commandList.create(name, work);
    this.#cancellation.queueRejection(intercepted);
    return intercepted;
  }

  continueAsNew(input: unknown): Promise<never> {
    if (this.#commandList.isCodeCutOff) return new Promise(() => undefined);
    // Other flow calls block here, but earlier releases accept this one.
    if (!this.#isInWorkflowCode)
      this.#deps.logger?.warn(
        'flow.continueAsNew() was called inside a step or a query, or after the method awaited a non-flow promise; call it in the workflow method, because a step that awaits it never ends',
        { workflow: this.record.name, id: this.record.id },
      );
    const scope = this.scopes.current;
    if (scope?.acceptsCommands === false && this.has('rejectsInEndedScope')) {
      const rejection = this.scopes.rejectionOfCallIn(scope);
      return rejection === undefined ? new Promise(() => undefined) : Promise.reject(rejection);
    }
    // The next run would not know about the cancellation.
    if (this.#cancellation.isRequested && this.has('cancellationPersists')) {
      if (this.#cancellation.preventContinueAsNew()) return Promise.reject(workflowCancelledError());
      this.#onWorkflowCodeThrew(workflowCancelledError());
    } else void this.#lifecycle.close({ kind: 'continued', input });
    return new Promise(() => undefined);
  }

  /** Blocks the workflow because its code broke a rule. */
  block(sentence: string): void {
    this.problem ??= replayDivergedError(sentence);
  }

  /** Blocks the workflow because `flow` was called outside workflow code. */
  blockOnMisuse(sentence: string): void {
    this.#misuse = this.problem ??= replayDivergedError(sentence);
  }

  setAttributes(changes: Readonly<Record<string, string | undefined>>): void {
    const { capabilities } = this.#deps;
    const tooLarge = this.#format.has('limitsAttributes') ? this.attributes.exceededLimit(changes) : undefined;
    if (tooLarge !== undefined) this.block(`flow.setAttributes(): ${tooLarge}`);
    else if (capabilities === undefined || capabilities.updatesAttributes === true) this.attributes.set(changes);
    else this.block('flow.setAttributes() needs a workflow store with the "updatesAttributes" capability');
  }

  /** Whether the start of a child with this name goes through the broker, which may drop it. */
  isRemoteChild(name: string): boolean {
    return this.#deps.names?.includes(name) === false;
  }

  #releasedRules(journal: readonly JournalEntry[]): RunRules {
    return releasedRules(this, journal, {
      commands: this.#commandList.all,
      recordedCommands: this.#commandList.recorded,
      recordsPatchOnce: this.has('recordsPatchOnce'),
      hasReplayedJournal: () => this.#entriesLeftToReplay === 0,
      createCommand: (name) => this.#commandList.create(name, { command: 'patched' }),
      issue: (name) => this.issue(name, { command: 'patched' }),
    });
  }

  /** The time that an entry gives `flow.now()`. Work that a retry keeps has seen the times of the earlier run. */
  #timeOf(entry: Exclude<JournalEntry, CommandEntry>): number {
    const keptTurns = this.#rules?.keptTurns;
    if (keptTurns !== undefined && (entry.kind === 'attempt' || entry.kind === 'attempt-failed')) return -Infinity;
    return ('keptMs' in entry ? entry.keptMs : undefined) ?? keptTurns?.turn?.keptMs ?? entry.atMs;
  }

  /** Releases before format 5 did not reopen the loser of a race, so their cancellations and deadlines passed it by. */
  #isStopFromOlderRelease(entry: JournalEntry): boolean {
    const isDeadline = entry.kind === 'completed' && this.commands[entry.at]?.isDeadline === true;
    return (isDeadline || entry.kind === 'cancelled') && this.#format.requiredMarkers(entry.atMs).length > 0;
  }

  #applyMarker(marker: Marker): Promise<void> | undefined {
    if (marker.kind === 'rejected-step') this.#cancellation.recordedRejections += 1;
    if (marker.kind === 'streamed') this.streams.onRecorded(marker);
    if (marker.kind === 'extended-timeout') {
      const step = this.commands[marker.at];
      if (isStep(step)) step.onTimeoutExtended(marker.dueMs);
    }
    return marker.kind === 'note' ? this.#applyJournalNote(marker.note, marker.atMs) : undefined;
  }

  #applyJournalNote(note: JournalNote, atMs: number): Promise<void> | undefined {
    this.#entryCount += 1;
    this.#estimatedPayloadBytes += JSON.stringify(note).length;
    if (note.kind === 'answers') this.updates.recorded(note.answers);
    if (note.kind === 'scope') this.scopes.noteRecorded();
    if (note.kind === 'signal') return this.#handleSignal(note, atMs);
    if (note.kind === 'overdue') this.#onOverdue(note.at, atMs);
    return note.kind === 'update' ? this.#handleUpdate(note, atMs) : undefined;
  }

  #onOverdue(at: number | undefined, atMs: number): void {
    const command = this.commands[at ?? -1];
    if (isStep(command)) command.onOverdue(atMs);
    else this.wasReportedOverdue = true;
  }

  async #handleUpdate(note: UpdateRequest, atMs: number): Promise<void> {
    const input = await this.values.read(note);
    if ('problem' in input) {
      this.block(`recorded update ${JSON.stringify(note.name)} no longer matches its schema: ${input.problem}`);
      return;
    }
    this.#workflowTimeMs = Math.max(this.#workflowTimeMs, note.keptMs ?? atMs);
    await this.#runHandler(() => this.updates.run(note, input.value));
  }

  async #handleSignal(signal: HandledSignal, atMs: number): Promise<void> {
    const { name, keptMs } = signal;
    const payload = this.signalHandlers.handlers.has(name)
      ? await this.values.read(signal)
      : { problem: 'the code registered no handler for it' };
    if ('problem' in payload) {
      this.block(`recorded signal ${JSON.stringify(name)} no longer matches the code: ${payload.problem}`);
      return;
    }
    this.#workflowTimeMs = Math.max(this.#workflowTimeMs, keptMs ?? atMs);
    // The main line receives a cancellation itself, and may handle it.
    const onError = (error: unknown): void =>
      this.#cancellation.isRequested && isCancellation(error) ? undefined : this.#onWorkflowCodeThrew(error);
    await this.#runHandler(() => this.signalHandlers.run(name, payload.value, onError));
  }

  #runHandler(run: () => Promise<void>): Promise<void> {
    return this.#runCodeUntilItWaits(
      () => void this.promises.withContext(HANDLER_ASYNC_CONTEXT, () => this.#runWithDeterminismGuard(run)),
    );
  }

  /** Runs workflow code under the determinism guard. */
  #runWithDeterminismGuard(run: () => Promise<unknown>): Promise<unknown> {
    const { watch } = this.workflow;
    return watch === undefined ? run() : watch((sentence) => this.block(sentence), run);
  }

  #rejectCommandOutsideWorkflowCode(name: string, work: WorkflowCommandSpec): Command {
    const command = this.#commandList.create(name, work);
    const rule = replayDivergedError(
      `${describeCommand(command)} was requested inside a step or a query, or after the method awaited a non-flow promise; call flow only from the workflow method, and await only promises returned by flow`,
    );
    this.blockOnMisuse(rule.message);
    // Reject, so that a step or query that awaits the command does not hang.
    command.reject(rule);
    return command;
  }

  #applyEntryToCommand(
    entry: Exclude<JournalEntry, { kind: 'cancelled' | 'resumed' | 'ended' }>,
  ): Promise<void> | undefined {
    const command = entry.kind === 'command' ? this.#requireCommand(entry) : this.commands[entry.at];
    if (command === undefined) return undefined;
    switch (entry.kind) {
      case 'command':
        command.recorded = entry;
        return undefined;
      case 'attempt':
        if (isStep(command) || isChild(command)) command.onAttemptStarted(entry);
        return undefined;
      case 'attempt-failed':
        return isStep(command) ? this.#onAttemptFailed(command, entry) : undefined;
      case 'stuck':
        if (isStep(command)) command.onStuck(entry.error);
        return undefined;
      case 'completed':
        return this.#completeCommand(command, entry);
      case 'failed':
        return this.#failCommand(command, entry);
    }
  }

  #failCommand(command: Command, entry: Extract<JournalEntry, { kind: 'failed' }>): Promise<void> {
    if (isStep(command)) command.onFailed(entry.late);
    const isOwnCancellation = entry.error.code === 'WORKFLOW_CANCELLED' && !entry.isForeign && !command.isWait;
    const error = command.stopReason ?? (isOwnCancellation ? workflowCancelledError() : command.toFailure(entry.error));
    if (command.stopReason === undefined) this.#failureCauses.add(error, command.at);
    return this.#runCodeWithCancellation(() => this.settler.fail(command, error));
  }

  #onAttemptFailed(
    command: StepCommand,
    entry: Extract<JournalEntry, { kind: 'attempt-failed' }>,
  ): Promise<void> | undefined {
    command.onAttemptFailed(entry);
    const isCancelled = command.isCancelled && this.has('cancellationPersists');
    const stopReason = command.step.rerunsOnCancel === true ? undefined : command.stopReason;
    if (stopReason !== undefined || isCancelled) {
      if (command.expectLateReply()) return undefined;
      return this.#runCodeWithCancellation(() => this.settler.fail(command, stopReason ?? workflowCancelledError()));
    }
    // The end of the turn withdraws the step.
    return this.#lifecycle.acceptsCommands ? undefined : this.#runCodeUntilItWaits();
  }

  #completeCommand(command: Command, entry: Extract<JournalEntry, { kind: 'completed' }>): Promise<void> | undefined {
    if (isStep(command)) command.onCompleted();
    if (command.awaits === 'callback') this.updates.recorded(updateAnswersIn(entry));
    if (entry.parsed === undefined && command.resultSchema === undefined)
      return this.#deliverResult(command, entry, readStoredValue(entry.value));
    return this.values.read(entry).then((checked) => this.#deliverResult(command, entry, checked));
  }

  #deliverResult(
    command: Command,
    entry: Extract<JournalEntry, { kind: 'completed' }>,
    checked: ValidationResult,
  ): Promise<void> | undefined {
    if ('problem' in checked) {
      this.block(`recorded ${describeCommand(command)} no longer matches its schema: ${checked.problem}`);
      return undefined;
    }
    const { value } = checked;
    if (entry.lostGetters !== undefined)
      watchLostGetters(value, entry.lostGetters, (field) => this.#warnOfLostGetter(command, field));
    if (entry.shared !== true) this.settler.compensations.add(command, value);
    this.#cancellation.onCommandSettling(command);
    return this.#runCodeUntilItWaits(() => command.resolve(value));
  }

  #warnOfLostGetter(command: Command, field: string): void {
    if (this.#entriesLeftToReplay > 0) return;
    const { name: workflow, id } = this.record;
    this.#deps.logger?.warn(MISTAKE_WARNINGS.lostGetter, { workflow, id, step: describeCommand(command), field });
  }

  /** Runs the method as far as it can go. It must then have ended or be waiting for an open command. */
  async #runCodeUntilItWaits(act: () => void = () => undefined): Promise<void> {
    this.#isInWorkflowCode = true;
    this.promises.run(act);
    await this.#deps.yieldToEventLoop();
    this.#isInWorkflowCode = false;
    this.log.flush();
    const intercepted = this.#cancellation.takeCommandsToReject();
    if (intercepted.length > 0) return this.#runCodeUntilItWaits(() => intercepted.forEach(rejectAsCancelled));
    const { isCodeCutOff } = this.#commandList;
    if (isCodeCutOff) this.problem = undefined;
    else if (this.has('bugBlocksAtOnce') && this.blockOnProgrammingError(true)) return;
    this.#lifecycle.releaseOpenCommands();
    const next = this.#nextCancellationScopeAction() ?? this.#lifecycle.nextAction();
    if (next !== undefined) return this.#runCodeUntilItWaits(next);
    if (this.isOver || this.open.length > 0 || isCodeCutOff) return;
    this.problem = replayDivergedError(
      `the workflow method is awaiting a non-flow promise, or one that can never settle${this.#describeLastCommand()}; wrap other asynchronous work in flow.step()`,
    );
  }

  /** A failed run compensates the steps of all scopes itself. */
  #nextCancellationScopeAction(): (() => void) | undefined {
    if (this.#commandList.isCodeCutOff) return undefined;
    if (!this.scopes.wasUsed || isFailure(this.#lifecycle.state.ending) || this.problem !== undefined) return undefined;
    return this.scopes.nextAction();
  }

  /** Looks for a programming error that no code has awaited. @returns whether there is one */
  blockOnProgrammingError(includesRaceLosers: boolean): boolean {
    const bug = this.promises.unhandled(includesRaceLosers).find(isProgrammingError);
    if (bug !== undefined) this.problem ??= workflowMethodError(bug);
    return bug !== undefined;
  }

  async #runWorkflowMethod(method: WorkflowMethod<never, unknown>, input: unknown): Promise<void> {
    try {
      const value = await this.#runWithDeterminismGuard(() => method(createFlow(this), input as never));
      if (this.#commandList.isCodeCutOff) return;
      const { isPendingDelivery, hasPreventedContinueAsNew } = this.#cancellation;
      if (hasPreventedContinueAsNew || (isPendingDelivery && this.has('cancellationPersists')))
        throw workflowCancelledError();
      // Pending branches may still change the returned object.
      const result = this.has('copiesResultOnReturn') ? deepCopyData(value) : value;
      void this.#lifecycle.close({ kind: 'completed', value: result });
    } catch (error) {
      this.#onWorkflowCodeThrew(error);
    }
  }

  /** The method or a signal handler threw. */
  #onWorkflowCodeThrew(error: unknown): void {
    if (this.#commandList.isCodeCutOff) return;
    if (isProgrammingError(error)) this.problem ??= workflowMethodError(error);
    if (this.problem !== undefined) return;
    const causes = this.#failureCauses.commandIndexesOf(error);
    if (isCancellation(error))
      void this.#lifecycle.close({ kind: 'cancelled', error: this.#timeoutError ?? error, causes });
    else void this.#lifecycle.close({ kind: 'failed', error, causes });
  }

  /** Runs a turn that may deliver the cancellation. */
  async #runCodeWithCancellation(act: () => void): Promise<void> {
    await this.#runCodeUntilItWaits(act);
    this.#cancellation.onCommandsRejected(this.commands.length, this.open);
  }

  #cancel(entry: Extract<JournalEntry, { kind: 'cancelled' }>): void {
    const { timeoutMs, graceMs, wasBlocked } = entry;
    const isRepeat = this.#cancellation.isRepeatable && graceMs === undefined;
    this.#cancellation.onEntry(entry);
    if (isRepeat || wasBlocked === true) this.#format.require(5);
    if (isRepeat) return this.settler.waitsToCancelAgain.forEach(rejectAsCancelled);
    if (timeoutMs !== undefined) this.#timeoutError = timedOutError('the workflow', timeoutMs);
    this.#cancellation.request(this.commands.length);
    this.scopes.workflowCancelled();
    this.settler.cancelAll();
    if (graceMs !== undefined) this.#lifecycle.endGracePeriod(this.#timeoutError ?? workflowCancelledError());
  }

  #requireCommand(entry: CommandEntry): Command | undefined {
    if (this.commands[entry.at] === undefined) this.patches.skipRemoved?.();
    const command = this.commands[entry.at];
    if (command === undefined) this.problem ??= this.#missingCommandError(entry);
    return command;
  }

  #missingCommandError(entry: CommandEntry): Error {
    const was = describeCommand({ kind: entry.command, name: entry.name });
    const now =
      this.ending === undefined ? 'the workflow code waits for something else' : 'the workflow code has ended';
    return replayDivergedError(`the history has ${was}, but ${now} (command ${entry.at})`);
  }

  #describeLastCommand(): string {
    const last = this.commands.at(-1);
    return last === undefined ? '' : ` after ${describeCommand(last)}`;
  }
}

function isAlwaysAccepted(work: WorkflowCommandSpec): boolean {
  if (work.command === 'sleep') return work.endsGracePeriod === true;
  return work.command === 'compensate' || work.command === 'patched';
}

function rejectAsCancelled(command: Command): void {
  if (command.state === 'open') command.reject(workflowCancelledError());
}

/** Whether a step or child failed with the cancellation of another workflow. A kept entry has been decided. */
function isForeignCancellation(
  command: Command | undefined,
  entry: Extract<JournalEntry, { kind: 'failed' }>,
): boolean {
  if (entry.error.code !== 'WORKFLOW_CANCELLED' || entry.keptMs !== undefined) return false;
  return command?.owesCancellation === false && command.stopReason === undefined;
}
