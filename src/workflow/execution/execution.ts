// A workflow method that runs against a journal. `replay` starts it, and `apply` gives it each new entry. An execution
// performs nothing: its owner reads the commands that the code has issued, and performs them.
//
// This class holds the state of the run and connects three parts. `EntryApplier` applies an entry, `CodeRunner` runs the
// turn that follows, and `CommandIssuer` receives the commands of that turn.
import type { StandardSchemaV1 } from '@standard-schema/spec';
import type { ErrorSubcode } from '../../core/base/error-subcodes.js';
import { toError } from '../../core/base/errors.js';
import { newerJournalText } from '../../core/base/released-texts.js';
import { withCorrections } from '../../core/formats/corrected-values.js';
import type { Redact } from '../../core/outcome/redaction.js';
import {
  JOURNAL_FORMAT_VERSION,
  readRunOrigin,
  unreadableFormatOf,
  type CommandEntry,
  type HandledSignal,
  type JournalEntry,
  type KeptTurn,
  type RunOrigin,
  type UpdateRequest,
} from '../../core/formats/workflow-journal.js';
import type { PromiseScope } from '../../ports/workflow/nondeterminism-detector.js';
import type { WorkflowRecord } from '../../ports/workflow/workflow-store.js';
import { callWithKnownOrigin } from '../../system/determinism/promise-scope.js';
import type { RunnableWorkflow } from '../define/runnable-workflow.js';
import { replayDivergedError, recordedInputMismatchError } from '../define/workflow-errors.js';
import { idempotencyKeyOf } from '../events/workflow-ids.js';
import type { ParseResult } from '../values/parsed-values.js';
import type { RandomValues } from '../values/run-values.js';
import { AddedHandlerWait } from './added-handler-wait.js';
import { AwaitedChildren } from './sagas/awaited-children.js';
import { Cancellation } from './cancellation.js';
import { CodeRunner, type CodeRunnerDependencies } from './code-runner.js';
import type { Command } from './command.js';
import { CommandIssuer } from './command-issuer.js';
import { CommandList } from './command-list.js';
import { CommandSettler } from './command-settler.js';
import type { WorkflowCommandSpec } from './command-specs.js';
import { isStep } from './commands/step.js';
import { createFlow } from './flow/create-flow.js';
import type { EarlierRun } from './retries/earlier-run.js';
import { EntryApplier } from './entry-applier.js';
import { FailureCauses } from './failure-causes.js';
import { isFailureHandled, type TrialRun } from '../old-formats/handled-failure.js';
import { JournalFormat, flowRunNumber, type ReplayRule } from './journal-format.js';
import { wasRunBefore } from './retries/kept-turns.js';
import { Maps } from './flow/map-steps.js';
import { Mistakes } from './mistakes.js';
import type { Patches } from './flow/patches.js';
import { ReceivedValues } from './received-values.js';
import { RunLifecycle } from './run-lifecycle.js';
import type { RunParts } from './run-parts.js';
import { currentRules, releasedRules, type RunRules } from './run-rules.js';
import type { RunEnding } from './run-state.js';
import { CancellationScopes } from './flow/scopes.js';
import { SearchAttributes } from './flow/search-attributes.js';
import { SendableKeys } from './sendable-keys.js';
import { RuleAdoption } from '../old-formats/rule-adoption.js';
import { SignalHandlers } from './flow/signal-handlers.js';
import { StreamWrites } from './flow/stream-writes.js';
import { endsBlockedRun, inheritedCancellation, unseenTurns } from './turns.js';
import { findUnstorableResult } from './unstorable-results.js';
import { Updates, type Verdict } from './flow/updates.js';
import { WorkflowLog } from './flow/workflow-log.js';

/** The services that an execution needs. */
export interface ExecutionDependencies extends CodeRunnerDependencies {
  readonly promiseScope: () => PromiseScope;
  /** Applied to errors before they are recorded. */
  readonly redact?: Redact | undefined;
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
  readonly signalHandlers: SignalHandlers = new SignalHandlers(this);
  readonly addedHandlerWait: AddedHandlerWait = new AddedHandlerWait(this);
  readonly ruleAdoption: RuleAdoption = new RuleAdoption(this, 'settlingAfterStop');
  readonly sagaRule: RuleAdoption = new RuleAdoption(this, 'sagaRules');
  readonly doubtRule: RuleAdoption = new RuleAdoption(this, 'doubtRules');
  readonly awaitedChildren: AwaitedChildren = new AwaitedChildren();
  readonly updates: Updates;
  readonly values: ReceivedValues = new ReceivedValues(this, () => this.#deps.logger);
  readonly attributes: SearchAttributes;
  readonly streams: StreamWrites = new StreamWrites(this);
  readonly maps: Maps = new Maps(this);
  readonly log: WorkflowLog = new WorkflowLog(this);
  /** Set in a retry or fork. */
  origin: RunOrigin | undefined;
  /** Why the workflow is blocked. */
  problem: Error | undefined;
  /** The problem at the latest `flow` call from outside workflow code. */
  misuse: Error | undefined;
  /** The time that pauses and holds have added to the workflow's timeout. The owner sets it from the inbox. */
  timeoutExtensionMs = 0;
  /** Set by the owner while the workflow's timeout waits for the signals that were published before it. */
  timeoutHeldUntilMs: number = -Infinity;
  /** Set by `flow.race` once a wait has lost. */
  hasLostWaits = false;
  readonly #deps: ExecutionDependencies;
  readonly #format = new JournalFormat();
  readonly mistakes: Mistakes = new Mistakes(this);
  readonly #commandList = new CommandList(this);
  readonly #cancellation = new Cancellation(this);
  readonly settler: CommandSettler = new CommandSettler(this, this.#cancellation);
  readonly #lifecycle: RunLifecycle = new RunLifecycle(this);
  readonly #sendableKeys: SendableKeys = new SendableKeys(this);
  readonly #failureCauses = new FailureCauses();
  readonly #code: CodeRunner;
  readonly #issuer: CommandIssuer;
  readonly #applier: EntryApplier;
  /** What a copy of this execution must replay and apply. Set only in a retry or fork that has tentative turns. */
  #history: { readonly journal: readonly JournalEntry[]; readonly applied: JournalEntry[] } | undefined;
  #lastDrawTurn = -1;

  constructor(workflow: RunnableWorkflow, record: WorkflowRecord, deps: ExecutionDependencies) {
    this.workflow = workflow;
    this.record = record;
    this.#deps = deps;
    this.redact = deps.redact;
    this.promises = deps.promiseScope();
    const parts: RunParts = {
      format: this.#format,
      commandList: this.#commandList,
      cancellation: this.#cancellation,
      lifecycle: this.#lifecycle,
      failureCauses: this.#failureCauses,
    };
    this.#code = new CodeRunner(this, parts, deps);
    this.#issuer = new CommandIssuer(this, parts, this.#code);
    this.#applier = new EntryApplier(this, parts, this.#code);
    this.updates = new Updates({
      redact: deps.redact,
      block: (problem) => (this.problem ??= problem),
      fail: (error) => this.#code.onThrown(error),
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
      nextCompensation: (scope) => this.settler.nextCompensation(scope.reason ?? scope.thrown, scope),
      awaitsOtherWork: (scope) => this.settler.awaitsOtherWork(scope),
      blockOnBug: (error) => this.#code.blockOnErrorOfScope(error),
      onReturned: (name, value) => this.mistakes.blockOnReturned(`scope ${JSON.stringify(name)}`, value),
      onDeadline: (error, { at }) => this.#failureCauses.add(error, at),
      onCleanupStarted: (scope) => {
        scope.owesCancellation = this.#cancellation.isPendingDelivery;
      },
      onSettling: (scope, error) => this.#cancellation.onScopeSettling(scope, error),
      onFailed: (scope, error) => {
        // Code that catches the error could do the scope's work again.
        if (this.settler.keepsWorkOf(scope)) this.#code.fail(error);
      },
    });
  }

  /** Whether a rule applies to this journal. */
  has(rule: ReplayRule): boolean {
    return this.#format.has(rule);
  }

  /** The number of events that the code has received. */
  get turn(): number {
    return this.#applier.turn;
  }

  get wasReportedOverdue(): boolean {
    return this.#applier.wasReportedOverdue;
  }

  get commands(): readonly Command[] {
    return this.#commandList.all;
  }

  /** The commands of the journal that was replayed. */
  get recordedCommands(): readonly CommandEntry[] {
    return this.#commandList.recorded;
  }

  /** Whether a failure could undo something: the code has used `compensate`, or an ancestor has. */
  get isSaga(): boolean {
    return this.#commandList.hasCompensate || this.record.parent?.isSaga === true;
  }

  get hasIrreversibleWork(): boolean {
    return this.settler.pointOfNoReturn.isPassedIn('workflow');
  }

  get cancellation(): Pick<Cancellation, 'requestCount' | 'isPendingDelivery'> {
    return this.#cancellation;
  }

  /** Whether a cancellation has kept the next run from beginning. */
  get hasPreventedContinueAsNew(): boolean {
    return this.#cancellation.hasPreventedContinueAsNew;
  }

  get unrecordedCommands(): readonly Command[] {
    return this.#commandList.unrecorded;
  }

  /** Whether the code has ever waited for a condition. */
  get hasConditions(): boolean {
    return this.#commandList.hasConditions;
  }

  get patches(): Patches {
    return (this.#applier.rules ??= currentRules(this, [])).patches;
  }

  get hasDrawnInTurn(): boolean {
    return this.#lastDrawTurn === this.turn;
  }

  /** Set in a retry or fork. */
  get resultsFromEarlierRun(): EarlierRun | undefined {
    return this.#applier.rules?.earlierRun;
  }

  /** In a retry or fork, the signals, updates and completed work of the earlier run that the code has not received. */
  get unusedTurns(): readonly KeptTurn[] {
    const unused = this.#applier.rules?.keptTurns?.unused ?? [];
    return unused.filter(({ message }) => message?.kind !== 'signal' || message.freedItem === undefined);
  }

  /** Part of idempotency keys and message ids. */
  get idSeed(): string | undefined {
    return this.has('seededIds') ? this.record.seed : undefined;
  }

  get hasSendableKeys(): boolean {
    return this.#sendableKeys.isInUse;
  }

  idempotencyKeyOf(at: number): string {
    return idempotencyKeyOf(this, at);
  }

  /** Returns the numbers of the commands that an error comes from. */
  causesOf(error: unknown): readonly number[] {
    return this.#failureCauses.commandIndexesOf(error);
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
    return this.#applier.nowMs;
  }

  get isCancelled(): boolean {
    return this.#cancellation.isRequested;
  }

  /** For the workflow's code. Creating the signal is slow. */
  get cancellationSignal(): AbortSignal {
    return this.#cancellation.signal;
  }

  /** Whether `continueAsNew` was called. New events then belong to the next run. */
  get continues(): boolean {
    return this.continuation !== undefined;
  }

  /** Set from the call of `continueAsNew`, although the run may still wait for its pending work. */
  get continuation(): Extract<RunEnding, { kind: 'continued' }> | undefined {
    const { ending } = this.#lifecycle.state;
    return ending?.kind === 'continued' ? ending : undefined;
  }

  /** Whether the execution has ended or is blocked. */
  get isOver(): boolean {
    return this.ending !== undefined || this.problem !== undefined;
  }

  /** Whether a cancellation can still reach the method or its pending work. */
  get acceptsCancellation(): boolean {
    const { isRequested, isRepeatable } = this.#cancellation;
    if (!isRequested) return this.canBeStopped;
    return isRepeatable && this.isMethodRunning && this.settler.waitsToCancelAgain.length > 0;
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
    return this.misuse !== undefined && this.misuse === this.problem;
  }

  /** Whether the end of the grace period has anything left to stop. */
  get canBeStopped(): boolean {
    return this.#lifecycle.canBeStopped;
  }

  /** True while the method runs; false inside a step or after awaiting a non-flow promise. */
  get isInWorkflowCode(): boolean {
    return this.#code.isRunning;
  }

  /** Whether the journal has a command that the code has yet to issue, or the turn repeats one of an earlier run. */
  get isRepeatingWork(): boolean {
    const kept = this.#applier.rules?.keptTurns?.turn;
    return this.commands.length < this.#commandList.recorded.length || (kept !== undefined && wasRunBefore(kept));
  }

  /** Number of entries applied. */
  get entries(): number {
    return this.#applier.entryCount;
  }

  /** Estimated memory use. */
  get bytes(): number {
    return this.#applier.bytes;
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

  get isMethodRunning(): boolean {
    return this.#lifecycle.state.phase === 'running';
  }

  /** Whether updates and signals may start their handlers. */
  get acceptsUpdates(): boolean {
    if (!this.isMethodRunning || this.#cancellation.isPendingDelivery) return false;
    return !this.#cancellation.isRequested || !this.open.some(({ owesCancellation }) => owesCancellation);
  }

  /** Starts the method and runs it to the end of the journal, or until `problem` is set. */
  async replay(stored: readonly JournalEntry[]): Promise<void> {
    const journal = withCorrections(stored);
    await this.#replay(journal);
    if (this.origin?.turns?.some(({ isTentative }) => isTentative) !== true) return;
    this.#history = { journal: [...journal], applied: [] };
    await this.#decideTentativeTurns();
  }

  async #replay(journal: readonly JournalEntry[]): Promise<void> {
    if (unreadableFormatOf(journal) !== undefined) {
      this.block(newerJournalText(JOURNAL_FORMAT_VERSION));
      return;
    }
    this.#format.expect(journal);
    this.#format.requireFor(this.record.input);
    this.#commandList.expect(journal);
    this.#expectRuleAdoptions(journal);
    this.awaitedChildren.expect(journal);
    this.#sendableKeys.expect(journal);
    this.mistakes.expect(journal);
    this.#applier.entriesLeftToReplay = journal.length;
    this.origin = readRunOrigin(journal);
    this.settler.pointOfNoReturn.expect(journal);
    this.#applier.nowMs = this.origin?.startedMs ?? this.#applier.nowMs;
    this.#applier.rules = this.has('recordsDecisions') ? currentRules(this, journal) : this.#releasedRules(journal);
    this.#applier.rules.randomValues.beginTurn(0, this.#applier.rules.keptTurns?.turn);
    this.updates.expectAnswersOf(journal);
    this.streams.expect(journal);
    const input = await this.values.readInput(journal);
    if ('problem' in input) {
      this.problem = recordedInputMismatchError(input.problem);
      return;
    }
    const method = await this.workflow.method().catch((error: unknown) => void (this.problem = toError(error)));
    if (method === undefined) return;
    const cancellation = inheritedCancellation(journal);
    if (cancellation !== undefined) this.#code.cancel(cancellation);
    const start = cancellation === undefined ? Number(this.origin !== undefined) : 2;
    this.#applier.entriesLeftToReplay -= start;
    await this.#code.start(() => callWithKnownOrigin(method, undefined, createFlow(this), input.value as never));
    // A blocked or unseen turn has sent no cancellation, although the results of running steps may follow it.
    const firstUnsentTurn = this.record.status === 'blocked' ? 0 : (unseenTurns(journal)[0] ?? Infinity);
    for (const entry of journal.slice(start)) {
      if (this.problem !== undefined) return;
      if (this.turn < firstUnsentTurn) this.settler.forgetSentCancellations(this.recordedCommands.length);
      this.#applier.entriesLeftToReplay -= 1;
      await this.#applier.apply(entry);
    }
    this.#blockOnUnstorableResult();
  }

  #expectRuleAdoptions(journal: readonly JournalEntry[]): void {
    // Old releases stored the results of a paused run without a mark.
    this.ruleAdoption.expect(journal, true);
    // A stop that release 1.9.0 has applied stays as it was, because that worker has dropped the results of its children.
    const mayLackTurns = this.record.status === 'blocked' || endsBlockedRun(journal.at(-1));
    this.sagaRule.expect(journal, mayLackTurns);
    this.doubtRule.expect(journal, mayLackTurns);
  }

  #blockOnUnstorableResult(): void {
    const unstorable = findUnstorableResult(this.workflow, this.record);
    if (unstorable === undefined) return;
    const command = this.commands[unstorable.commandIndex];
    if (isStep(command) && command.inDoubt) this.block(unstorable.problem, unstorable.subcode);
  }

  /** Returns the format markers to write before a new entry. Call it before applying the entry. */
  markersBefore(entry: JournalEntry): readonly JournalEntry[] {
    return this.#format.formatVersionEntriesToWriteBefore(entry, this.#cancellation.isRequested);
  }

  /** Returns the markers for what the latest turns did, unless the journal has them. */
  newMarkers(atMs: number): readonly CommandEntry[] {
    return [
      ...this.#format.requiredMarkers(atMs),
      ...this.ruleAdoption.takeNewMarkers(atMs),
      ...this.sagaRule.takeNewMarkers(atMs),
      ...this.doubtRule.takeNewMarkers(atMs),
      ...this.#sendableKeys.takeNewMarkers(atMs),
      ...this.awaitedChildren.takeNewMarkers(atMs),
      ...this.#cancellation.rejections.newMarkers(atMs),
    ];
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
    const lastMs = this.#applier.nowMs;
    this.#applier.nowMs = Math.max(lastMs, atMs);
    const verdict = 'value' in input ? await this.updates.validate(update, input.value) : 'undecided';
    this.#applier.nowMs = lastMs;
    // Every call of `flow` that a replay would have to repeat sets a problem outside a turn.
    const usesFlow = this.problem !== undefined;
    this.problem = undefined;
    return usesFlow ? 'undecided' : verdict;
  }

  /** Call it for each value that the code draws. */
  randomValues(): RandomValues {
    this.#lastDrawTurn = this.turn;
    return (this.#applier.rules ??= currentRules(this, [])).randomValues;
  }

  hasHandler(message: UpdateRequest | HandledSignal): boolean {
    if (message.kind === 'signal' && message.freedItem !== undefined) return this.maps.holdsSlot(message.freedItem);
    return (message.kind === 'update' ? this.updates : this.signalHandlers).handlers.has(message.name);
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
    const applied = this.#applier.apply(entry) ?? Promise.resolve();
    return this.#history === undefined ? applied : applied.then(() => this.#decideTentativeTurns());
  }

  /** Applies a new entry that the code does not receive, such as a command or the start of an attempt. */
  applySilently(entry: JournalEntry): void {
    this.#history?.applied.push(entry);
    void this.#applier.apply(entry);
  }

  async #decideTentativeTurns(): Promise<void> {
    const keptTurns = this.#applier.rules?.keptTurns;
    while (!this.isOver && keptTurns !== undefined) {
      const turn = keptTurns.undecided;
      if (turn === undefined) return;
      keptTurns.decide(turn, await isFailureHandled(turn, () => this.#startTrialRun()));
    }
  }

  async #startTrialRun(): Promise<TrialRun> {
    const copy = new Execution(this.workflow, this.record, this.#deps);
    await copy.#replay(this.#history?.journal ?? []);
    for (const entry of this.#history?.applied ?? []) await copy.#applier.apply(entry);
    const apply = async (entry: JournalEntry): Promise<readonly Command[]> => {
      const thrown: number[] = [];
      copy.promises.onRejection = (reason) => thrown.push(...copy.#failureCauses.commandIndexesOf(reason));
      await copy.#applier.apply(entry);
      return thrown.flatMap((at) => copy.commands[at] ?? []);
    };
    return { commands: copy.commands, keptTurns: copy.#applier.rules?.keptTurns, apply };
  }

  /** Registers a command and compares it with the journal, if it is recorded there. */
  issue(name: string, work: WorkflowCommandSpec): Command {
    return this.#issuer.issue(name, work);
  }

  get acceptsWaits(): boolean {
    return this.#issuer.acceptsWaits;
  }

  /** Reveals a loop that calls `flow` but awaits nothing. */
  countCall(): void {
    this.#code.countCall();
  }

  /** The code awaits a wait again that lost a `flow.race`. */
  reopen(wait: Command): void {
    this.#issuer.reopen(wait);
  }

  /** Fails the run, whatever its code catches. @param cause the command that a retry should run again */
  fail(error: Error, cause: Command | undefined): void {
    if (cause !== undefined) this.#failureCauses.add(error, cause.at);
    this.#code.fail(error);
  }

  continueAsNew(input: unknown): Promise<never> {
    return this.#issuer.continueAsNew(input);
  }

  /** Looks for a programming error that no code has awaited. @returns whether there is one */
  blockOnProgrammingError(includesRaceLosers: boolean): boolean {
    return this.#code.blockOnProgrammingError(includesRaceLosers);
  }

  /** Blocks the workflow because its code broke a rule. */
  block(sentence: string, subcode?: ErrorSubcode): void {
    this.problem ??= replayDivergedError(sentence, subcode);
  }

  /** Blocks a retry or fork that would end with the result of a compensated step. @returns whether it did */
  blockOnUndoneResult(): boolean {
    return this.#applier.rules?.keptTurns?.undoneSteps.blockBeforeReturn() === true;
  }

  /** Blocks the workflow because `flow` was called outside workflow code. */
  blockOnMisuse(sentence: string, subcode?: ErrorSubcode): void {
    this.misuse = this.problem ??= replayDivergedError(sentence, subcode);
  }

  setAttributes(changes: Readonly<Record<string, string | undefined>>): void {
    const tooLarge = this.#format.has('limitsAttributes') ? this.attributes.exceededLimit(changes) : undefined;
    if (tooLarge !== undefined) this.block(`flow.setAttributes(): ${tooLarge}`);
    else this.attributes.set(changes);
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
      hasReplayedJournal: () => this.#applier.entriesLeftToReplay === 0,
      createCommand: (name) => this.#commandList.create(name, { command: 'patched' }),
      issue: (name) => this.issue(name, { command: 'patched' }),
    });
  }
}
