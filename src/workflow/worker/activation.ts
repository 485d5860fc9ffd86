// An activation runs one workflow under its lease until it can only wait. It replays the journal, consumes events and
// runs steps. Each change is persisted before anything depends on it.
import { minutes } from '../../core/base/options.js';
import type { JournalEntry, UpdateAnswer, WorkflowWait } from '../../core/records/workflow-journal.js';
import { isCacheCurrent } from '../../ports/workflow-state.js';
import type { AcquiredWorkflow, WorkflowChange, WorkflowKey } from '../../ports/workflow-store.js';
import { announcePatches, findMissingRelease, buildHandover } from '../releases/handover.js';
import { toJournalError } from '../define/recorded-error.js';
import type { RunnableWorkflow } from '../define/runnable-workflow.js';
import { WorkflowError, describeKey } from '../define/workflow-errors.js';
import type { InboxItem } from '../records/inbox-item.js';
import { adaptToChangedCode } from '../replay/changed-code.js';
import type { Command } from '../replay/command.js';
import type { RemoteStepSpec } from '../replay/command-specs.js';
import { isChild, type ChildCommand } from '../replay/commands/child.js';
import { CollectCommand } from '../replay/commands/collect.js';
import { isStep, type StepCommand } from '../replay/commands/step.js';
import { isOpenCallback } from '../replay/commands/waits.js';
import { Execution } from '../replay/execution.js';
import { annotate } from '../replay/new-entries.js';
import type { RunEnding } from '../replay/run-state.js';
import type { TimeAndRandom } from '../replay/step-end.js';
import { ActivationLog } from './leased/activation-log.js';
import type { ActivationDependencies } from '../base/activation-dependencies.js';
import { ActivationReporter } from './leased/activation-reporter.js';
import { ActivationStreams } from './running/activation-streams.js';
import { ActivationWriter } from './leased/activation-writer.js';
import { callbacksWithKey, newTokenEntry, registerCallbacks, takeKeyEvent } from './running/callbacks.js';
import { WriteReplaced } from './leased/failing-write.js';
import { LimiterClient, type MissingPermit } from './leased/limiter-client.js';
import { Inbox, type AppliedItem } from './inbox/inbox.js';
import { InboxReadTracker } from './leased/inbox-read-tracker.js';
import { historyTooLargeError } from '../records/history-limits.js';
import { Lease } from '../base/lease.js';
import {
  buildChildStart,
  childStartResendAtMs,
  expiredWaitEntry,
  handlersFinishedEntry,
  buildNewEntries,
  buildNewMessages,
  nextWakeMs,
  outlivedStepEntry,
  stepInCrashBackoff,
  sendsMessage,
} from './commands/new-commands.js';
import { OutboxRowBuilder } from '../base/outbox-row-builder.js';
import { createRejectionEvent } from './inbox/rejected-updates.js';
import { nextAttemptAtMs, buildRemoteStepAttempt } from './commands/remote-steps.js';
import { RunEndWriter } from './exit/run-end-writer.js';
import { RunningSteps } from './running/running-steps.js';
import { TimeoutBarrier } from './running/timeout-barrier.js';
import {
  BLOCKED_RETRY_MS,
  buildEndWithoutRunningCode,
  buildRunEnd,
  type WorkflowEndWrite,
} from './leased/workflow-end.js';
import {
  graceEndMs,
  isBoundDue,
  nextDeadlineMs,
  timeoutEntry,
  workflowDeadlineMs,
  workflowTimeoutMs,
} from './commands/workflow-timeout.js';
import { planEndOfBlockedRun } from './admission/blocked-run.js';
import { withBranchVerdict } from './exit/branch-verdict.js';
import { inputBeforeStart, takeNextInput } from './inbox/next-input.js';
import { isParkedByPause, pausedStatus } from '../pauses/pauses.js';
import { awaitsDelayedStart } from '../records/start-options.js';
import { delayEndMs, delayedStatus, returnEarlyPermits } from './admission/start-delay.js';

/** Retry delay for an unregistered version, with a custom store that does not filter by version. */
const UNKNOWN_VERSION_RETRY_MS = minutes(1);
/** Forces a write even if the workflow method never waits. */
const MAX_ENTRIES_PER_WRITE = 100;
/** After this many publishes or met conditions in a row, a cancellation or timeout no longer waits for the method to pause. */
const MAX_RESULTS_WITHOUT_WAIT = 100;

/** Each phase does one unit of work and returns the next phase. A terminate event preempts all of them. */
type ActivationPhase =
  /** Waits for the permits of the workflow's limits, and then replays the journal. */
  | {
      readonly kind: 'admitting';
      readonly workflow: RunnableWorkflow | undefined;
      readonly journal: readonly JournalEntry[];
    }
  /** Restarts the steps that the previous activation left in doubt. */
  | { readonly kind: 'recovering' }
  | { readonly kind: 'running' }
  /** Records the results of running steps without advancing the code, and then releases the workflow. */
  | { readonly kind: 'pausing' }
  /** Releases a workflow that cannot run on this worker for now. */
  | { readonly kind: 'parking'; readonly change: WorkflowChange; readonly wakeMs: number }
  | { readonly kind: 'ending'; readonly end: WorkflowEndWrite; readonly rejectedWriteCount: number }
  | { readonly kind: 'released'; readonly wakeMs: number | undefined };

const RECOVERING_PHASE: ActivationPhase = { kind: 'recovering' };
const RUNNING_PHASE: ActivationPhase = { kind: 'running' };

export class Activation {
  readonly key: WorkflowKey;
  readonly #deps: ActivationDependencies;
  readonly #lease: Lease;
  readonly #inboxReadTracker: InboxReadTracker;
  readonly #reporter: ActivationReporter;
  readonly #log: ActivationLog;
  readonly #outboxRowBuilder: OutboxRowBuilder;
  readonly #timeoutBarrier: TimeoutBarrier;
  /** Entries in the batch that the execution has not received yet. */
  readonly #unappliedEntries: JournalEntry[] = [];
  readonly #steps: RunningSteps;
  readonly #streams: ActivationStreams;
  #writer!: ActivationWriter;
  #limiterClient: LimiterClient | undefined;
  #execution!: Execution;
  #inbox!: Inbox;
  #resultsWithoutWait = 0;
  #draining = false;
  #wasAcquired = false;
  #hasLoggedBlockedWorkflow = false;
  #wasWoken = false;
  #resolveWaitForWork: (() => void) | undefined;

  constructor(key: WorkflowKey, deps: ActivationDependencies) {
    this.key = key;
    this.#deps = deps;
    this.#lease = new Lease(key, deps, () => this.wake());
    this.#inboxReadTracker = new InboxReadTracker(deps.clock);
    this.#timeoutBarrier = new TimeoutBarrier((due) => deps.requestBarrier(key, due));
    const attributes = (): Readonly<Record<string, string>> =>
      (this.#execution as Execution | undefined)?.attributes.current ?? this.#lease.record.attributes;
    this.#reporter = new ActivationReporter(deps, attributes);
    this.#steps = new RunningSteps(deps, this.#reporter, {
      onAttemptEnd: () => this.#signalWorkAvailable(),
      onHeartbeat: () => this.wake(),
      onStopIgnored: (command, reason) => this.#log.logStopIgnored(command, reason),
      withStreams: (command, work, copies) => this.#streams.withWrite(command, work, copies),
      writeChunksAgain: (command, chunks) => this.#streams.writeAgain(command, chunks),
      suspendLeaseExpiry: () => this.#lease.suspendExpiry(),
      holdsLease: () => this.#lease.isHeld,
    });
    this.#streams = new ActivationStreams(deps.clock, this.#lease, {
      execution: () => this.#execution,
      pending: () => this.#writer.pending,
      isRunning: (command) => this.#steps.has(command),
      record: (marker) => this.#recordSilently(marker),
      onDue: () => this.#signalWorkAvailable(),
    });
    this.#log = new ActivationLog(key, deps.logger);
    this.#outboxRowBuilder = new OutboxRowBuilder(
      deps.outgoing,
      (properties) => this.#reporter.withTraceContext(properties),
      attributes,
    );
  }

  /**
   * @param terminates a terminate event is pending, which needs no definition
   * @returns the next wake time, or undefined if only an event can wake the workflow or another worker holds it
   * @throws store errors, including WORKFLOW_LEASE_LOST; a later activation resumes the work
   */
  async run(terminates: boolean): Promise<number | undefined> {
    const reading = terminates ? undefined : this.#refreshSharedState();
    if (reading !== undefined) await reading;
    const cached = this.#deps.executions.take(this.key);
    const acquired = await this.#lease.acquire(cached?.known, terminates);
    if (acquired === undefined) return undefined;
    this.#wasAcquired = true;
    this.#reporter.begin(acquired);
    try {
      const { writeVersion, record } = acquired;
      const isCurrent = isCacheCurrent(cached?.known, { ...record, writeVersion });
      // A run that begins again after a restore or deletion can have the same seed.
      const isSameRun = cached?.execution.record.runStartedMs === record.runStartedMs;
      let phase = this.#initialPhase(acquired, isCurrent && isSameRun ? cached.execution : undefined);
      while (phase.kind !== 'released')
        phase = await (this.#inbox.has('terminate') ? this.#terminate() : this.#runPhase(phase));
      return phase.wakeMs;
    } catch (error) {
      if (error instanceof WriteReplaced) return await this.#onWriteReplaced(error);
      throw error;
    } finally {
      this.#lease.stopRenewing();
      const message = `workflow ${describeKey(this.key)}: this worker no longer holds its lease`;
      if (!this.#steps.isEmpty)
        this.#steps.stopAll(
          this.#inbox.has('terminate') ? 'termination' : 'lease lost',
          new WorkflowError('WORKFLOW_LEASE_LOST', message),
        );
      this.#steps.releaseSlots(0);
      this.#streams.close();
      this.#reporter.close();
    }
  }

  /** Returns a promise if this worker's view of the pauses or of the live releases is old. */
  #refreshSharedState(): Promise<unknown> | undefined {
    const pauses = this.#deps.pausedTypes.refresh(this.key.name);
    const releases = this.#deps.presenceOf(this.key.name)?.refreshIfOld();
    return pauses !== undefined && releases !== undefined ? Promise.all([pauses, releases]) : (pauses ?? releases);
  }

  async #onWriteReplaced(replaced: WriteReplaced): Promise<number | undefined> {
    const { change, wakeMs } = replaced;
    this.#reporter.onWritten(change, true, wakeMs, []);
    if (change.status === 'blocked') this.#log.logUnwritable(replaced);
    else {
      this.#deps.onOutgoing();
      this.#deps.onEnded(this.key);
      await this.#limiterClient?.afterWorkflowEnd([]);
    }
    return wakeMs;
  }

  /** Makes the activation check for new events and results. */
  wake(): void {
    this.#inboxReadTracker.forceNextRead();
    this.#signalWorkAvailable();
  }

  #signalWorkAvailable(): void {
    this.#wasWoken = true;
    this.#resolveWaitForWork?.();
  }

  /** Whether the lease was acquired. */
  get wasAcquired(): boolean {
    return this.#wasAcquired;
  }

  /** Whether a wake-up is still unprocessed. */
  get wasWoken(): boolean {
    return this.#wasWoken;
  }

  /** Starts no new steps, and ends once running steps finish. */
  drain(): void {
    this.#draining = true;
    this.wake();
  }

  /** Aborts running steps at the deadline of a shutdown. */
  interrupt(reason: Error): void {
    this.#steps.stopAll('shutdown', reason);
  }

  /** Stops without writing. Another worker takes over when the lease expires. */
  abandon(): void {
    this.#lease.markLost();
  }

  /** @param cached an execution that is still current and needs no replay */
  #initialPhase(
    { record, journal, inbox, omittedJournalBytes }: AcquiredWorkflow,
    cached: Execution | undefined,
  ): ActivationPhase {
    const workflow = this.#deps.workflowFor(record);
    this.#inbox = new Inbox(record, inbox);
    this.#steps.heartbeats.restore(record.waits);
    this.#limiterClient = LimiterClient.createIfLimited(record, this.#inbox.items, workflow, this.#lease, this.#deps);
    this.#writer = new ActivationWriter({
      deps: this.#deps,
      lease: this.#lease,
      rows: this.#outboxRowBuilder,
      reporter: this.#reporter,
      inboxReadTracker: this.#inboxReadTracker,
      limiterClient: this.#limiterClient,
    });
    if (cached !== undefined) {
      this.#execution = cached;
      return RECOVERING_PHASE;
    }
    if (omittedJournalBytes === undefined || this.#inbox.has('terminate'))
      return { kind: 'admitting', workflow, journal };
    if (omittedJournalBytes > this.#deps.historyLimits.maxLoadedBytes)
      return this.#blockWorkflow(historyTooLargeError(omittedJournalBytes));
    // The expected termination is not in the inbox. The next activation loads the journal.
    const { status, waits, error } = record;
    return { kind: 'parking', change: { status, waits, error }, wakeMs: this.#nowMs };
  }

  #runPhase(phase: Exclude<ActivationPhase, { kind: 'released' }>): Promise<ActivationPhase> {
    const isPaused = this.#inbox.isPaused || this.#deps.pausedTypes.has(this.key.name);
    switch (phase.kind) {
      case 'pausing':
        return this.#pause();
      case 'admitting':
        if (isPaused) return this.#pause();
        return this.#isDelayed(phase.journal) ? this.#awaitStartTime(phase) : this.#awaitPermits(phase);
      case 'recovering':
      case 'running':
        this.#lease.assertHeld();
        if (isPaused) return this.#pause();
        if (this.#writer.pending.entries.length >= MAX_ENTRIES_PER_WRITE) return this.#flush().then(() => phase);
        if (this.#unappliedEntries.length > 0) return this.#applyNextResult().then(() => phase);
        return phase.kind === 'running' ? this.#processOrWaitForWork() : this.#recoverInterruptedSteps();
      case 'parking':
        return this.#releaseLease(phase.change, phase.wakeMs, phase);
      case 'ending':
        return this.#writeRunEnd(phase.end, phase.rejectedWriteCount);
    }
  }

  async #pause(): Promise<ActivationPhase> {
    this.#lease.assertHeld();
    while (this.#steps.hasFinishedAttempt) this.#recordFinishedAttempt();
    const { record } = this.#lease;
    const open = (this.#execution as Execution | undefined)?.open;
    const waits = open === undefined ? record.waits : this.#steps.describeWaits(open);
    const change = pausedStatus({ ...record, waits }, this.#inbox.isPaused ? 'workflow' : 'type');
    if (this.#steps.isEmpty) return this.#releaseLease(change, this.#wakeMsAfterPause, { kind: 'pausing' });
    this.#streams.collectFromSteps();
    await this.#writer.write(change);
    await this.#nextWakeUp();
    await this.#fetchInbox();
    return { kind: 'pausing' };
  }

  /** The resume of a type wakes its workflows, but may miss one that is being parked. */
  get #wakeMsAfterPause(): number | undefined {
    if (this.#inbox.isPaused) return undefined;
    if (!this.#deps.pausedTypes.has(this.key.name)) return this.#nowMs;
    return this.#nowMs + (isParkedByPause(this.#lease.record) ? BLOCKED_RETRY_MS : this.#deps.leaseMs);
  }

  async #awaitPermits(phase: Extract<ActivationPhase, { kind: 'admitting' }>): Promise<ActivationPhase> {
    const { workflow, journal } = phase;
    const { record } = this.#lease;
    if (workflow === undefined) {
      this.#log.logVersionNotRegistered(record.version);
      return {
        kind: 'parking',
        change: { status: 'running', waits: record.waits },
        wakeMs: this.#nowMs + UNKNOWN_VERSION_RETRY_MS,
      };
    }
    const missing = await findMissingRelease(workflow, { record, journal }, this.#deps);
    if (missing !== undefined) return this.#leaveToOtherWorkers(missing, phase);
    // A cancelled workflow needs no permit to compensate.
    const needsPermits = !journal.some(({ kind }) => kind === 'cancelled');
    const wait = needsPermits ? await this.#limiterClient?.requestPermit(workflow, this.#inbox.items) : undefined;
    const timeout = timeoutEntry({ workflow, record }, this.#nowMs);
    if (wait !== undefined && !this.#inbox.has('cancel') && timeout === undefined)
      return this.#parkWithoutPermit(wait, workflowDeadlineMs({ workflow, record }), phase);
    if (journal.length > 0) return this.#replay(workflow, journal);
    if (timeout !== undefined) this.#log.logDeadline(timeout);
    if (wait !== undefined || timeout?.graceMs !== undefined)
      return this.#writeRunEnd(
        buildEndWithoutRunningCode('cancelled', record, this.#outboxRowBuilder, this.#nowMs, timeout?.timeoutMs),
      );
    return this.#replay(workflow, journal);
  }

  #isDelayed(journal: readonly JournalEntry[]): boolean {
    const { record } = this.#lease;
    if (!awaitsDelayedStart({ record, journal })) return false;
    return this.#inbox.has('cancel') || this.#nowMs < delayEndMs(this.#writer.context, this.#inbox.items);
  }

  /** Only a cancellation or termination ends the delay early, and the code then never runs. */
  async #awaitStartTime(phase: ActivationPhase): Promise<ActivationPhase> {
    const { record } = this.#lease;
    if (this.#inbox.has('cancel'))
      return this.#writeRunEnd(buildEndWithoutRunningCode('cancelled', record, this.#outboxRowBuilder, this.#nowMs));
    await returnEarlyPermits(this.#writer, this.#inbox.items);
    const untilMs = delayEndMs(this.#writer.context, this.#inbox.items);
    if (untilMs > record.runStartedMs)
      this.#deps.requestBarrier(this.key, { waitsMs: Infinity, deadlinesMs: record.runStartedMs });
    return this.#releaseLease(delayedStatus(record, untilMs), untilMs, phase);
  }

  async #parkWithoutPermit(
    wait: MissingPermit,
    deadlineMs: number | undefined,
    phase: ActivationPhase,
  ): Promise<ActivationPhase> {
    if (wait instanceof Error) return this.#blockWorkflow(wait);
    if (wait === 'lacks key function') return this.#leaveToOtherWorkers('its "perKey" limit', phase);
    const waits = [wait, ...this.#steps.heartbeats.waitsWithHeartbeat];
    return this.#releaseLease({ status: 'running', waits }, deadlineMs, phase);
  }

  async #leaveToOtherWorkers(missing: string, phase: ActivationPhase): Promise<ActivationPhase> {
    const { change, sinceMs } = buildHandover(this.#lease.record, missing, this.#nowMs);
    this.#deps.skippedRecords.add(this.key, sinceMs, this.#nowMs);
    const next = await this.#releaseLease(change, sinceMs, phase);
    return next.kind === 'released' ? { kind: 'released', wakeMs: undefined } : next;
  }

  async #replay(workflow: RunnableWorkflow, journal: readonly JournalEntry[]): Promise<ActivationPhase> {
    const { record } = this.#lease;
    this.#execution = new Execution(workflow, record, this.#deps);
    const first = journal.length === 0 ? inputBeforeStart(this.#execution, this.#inbox, this.#nowMs) : undefined;
    if (first !== undefined) this.#addToPendingWrite(first);
    await this.#execution.replay(journal.length === 0 ? [...this.#writer.pending.entries] : journal);
    const { execution, amendments } = await adaptToChangedCode(this.#execution, journal, this.#deps, this.#nowMs);
    this.#execution = execution;
    for (const entry of amendments) this.#addToPendingWrite(entry);
    this.#log.warnOfIgnoredPatches(this.#execution);
    const ended = this.#execution.problem && (await this.#endIfGracePeriodIsOver(journal));
    if (ended !== undefined) return ended;
    // A blocked turn records nothing else, and the schema may reject the input by the time of the fix.
    const input = this.#execution.problem && this.#execution.values.takeInputEntry(this.#nowMs, true);
    if (input !== undefined) this.#addToPendingWrite(input);
    this.#execution.log.beginWriting(this.#deps.logger);
    await this.#applyEntry(undefined);
    return RECOVERING_PHASE;
  }

  /** Call for a blocked run. @returns the next phase, if the run ends without its compensations being needed */
  async #endIfGracePeriodIsOver(journal: readonly JournalEntry[]): Promise<ActivationPhase | undefined> {
    const { problem, record, workflow } = this.#execution;
    const end = await planEndOfBlockedRun(this.#execution, journal, this.#deps, this.#nowMs);
    if (end?.kind === 'stay') this.#log.logStopDeferred('timeout');
    if (end === undefined || end.kind === 'stay') return undefined;
    this.#log.logBlockedRunEnded(problem);
    if (end.kind === 'end')
      return this.#writeRunEnd(
        buildEndWithoutRunningCode(
          'cancelled',
          record,
          this.#outboxRowBuilder,
          this.#nowMs,
          workflowTimeoutMs({ workflow, record }),
        ),
      );
    this.#execution = end.execution;
    this.#addToPendingWrite(end.entry);
    return undefined;
  }

  async #recoverInterruptedSteps(): Promise<ActivationPhase> {
    if (this.#execution.problem !== undefined) return RUNNING_PHASE;
    if (this.#inbox.has('answers') && (await this.#consumeEvent('answers'))) return RECOVERING_PHASE;
    if (this.#execution.isOver) return RUNNING_PHASE;
    // No step may start again once a grace period is over.
    if (isBoundDue(this.#execution, this.#nowMs) && (await this.#applyNextInput('stop'))) return RECOVERING_PHASE;
    const outlived = outlivedStepEntry(this.#execution, this.#nowMs);
    if (outlived !== undefined) return this.#recordEntry(outlived).then(() => RECOVERING_PHASE);
    const crashed = stepInCrashBackoff(this.#execution, this.#nowMs);
    if (crashed === undefined) {
      await this.#startSteps(({ inDoubt }) => inDoubt);
      return RUNNING_PHASE;
    }
    if (await this.#applyNextInput('stop')) return RECOVERING_PHASE;
    // This step may have crashed earlier workers. Delay it to protect other workflows.
    const { name, nextMs } = crashed;
    // Log once per backoff: a step that was already logged is first in `waits`.
    const [known] = this.#lease.record.waits;
    if (known?.name !== name || known.untilMs !== nextMs) this.#log.logCrashBackoff(crashed);
    const open = [crashed, ...this.#execution.open.filter((each) => each !== crashed)];
    return {
      kind: 'parking',
      change: { status: 'running', waits: this.#steps.describeWaits(open) },
      wakeMs: Math.min(nextMs, nextDeadlineMs(this.#execution)),
    };
  }

  /** Processes one finished attempt, event or timer. If there is none, starts steps and waits. */
  async #processOrWaitForWork(): Promise<ActivationPhase> {
    const execution = this.#execution;
    if (this.#steps.hasFinishedAttempt) {
      // The result must not start work that a confirmed cancellation has ruled out.
      if (this.#hasPendingCancellation && (await this.#applyNextInput('any'))) return RUNNING_PHASE;
      await this.#applyEntry(this.#recordFinishedAttempt());
      return RUNNING_PHASE;
    }
    this.#checkHistorySize();
    const { problem, ending } = execution;
    if (problem !== undefined && this.#steps.isEmpty) return this.#blockWorkflow(problem);
    if (ending !== undefined) return this.#endRunWithOutcome(ending);
    if (problem === undefined && this.#mayHaveReadyWork && (await this.#tryProcessReadyWork())) return RUNNING_PHASE;
    this.#resultsWithoutWait = 0;
    const { turn } = execution;
    await this.#startSteps(() => true);
    // A remote step that could not be sent has advanced the code, which may have more to do.
    if (execution.turn !== turn || this.#unappliedEntries.length > 0) return RUNNING_PHASE;
    if (!this.#steps.isEmpty) await this.#waitForWork();
    else if (!execution.isOver) return this.#suspend();
    if (this.#beginReadAfterWait()) await this.#readInbox();
    return RUNNING_PHASE;
  }

  /** Skips the inbox read before a batch of chunks, which would double the store calls of a stream. */
  #beginReadAfterWait(): boolean {
    const { lastSeenSeq } = this.#inbox;
    const hasOnlyChunks = this.#streams.isDue && !this.#steps.hasFinishedAttempt;
    if (hasOnlyChunks && !this.#inboxReadTracker.hasNews(lastSeenSeq)) return false;
    return this.#inboxReadTracker.beginReadIfNeeded(lastSeenSeq);
  }

  get #hasPendingCancellation(): boolean {
    return this.#inbox.has('cancel') && !this.#execution.isOver && this.#execution.acceptsCancellation;
  }

  #checkHistorySize(): void {
    const { bytes, hasLargeHistory, isOver } = this.#execution;
    if (!hasLargeHistory || isOver) return;
    if (bytes > this.#deps.historyLimits.maxRunningBytes) this.#execution.problem = historyTooLargeError(bytes);
    else this.#log.warnOfLargeHistory(this.#execution);
  }

  #recordFinishedAttempt(): JournalEntry | undefined {
    this.#streams.collectFromSteps();
    const entry = this.#steps.takeFinishedAttempt(this.#execution);
    if (entry === undefined) return undefined;
    this.#addToPendingWrite(entry);
    // Undoing an earlier timer would now discard the result of a step.
    this.#writer.pending.stateBeforeTimerFired = undefined;
    return entry;
  }

  get #nowMs(): number {
    return this.#deps.clock.now();
  }

  get #timeAndRandom(): TimeAndRandom {
    return { nowMs: this.#nowMs, random: this.#deps.random };
  }

  /** False in the common case of a run that only has steps to start or await. */
  get #mayHaveReadyWork(): boolean {
    const execution = this.#execution;
    if (!this.#inbox.isEmpty || execution.resultsFromEarlierRun !== undefined) return true;
    if (this.#timeoutBarrier.timersDelayedUntilMs > -Infinity) return true;
    return nextDeadlineMs(execution) <= this.#nowMs || execution.open.some((each) => !isStep(each) || each.isSent);
  }

  /** Records a ready result, consumes an event, starts a child or fires a timer. @returns false if none is possible */
  async #tryProcessReadyWork(): Promise<boolean> {
    const execution = this.#execution;
    if (await this.#applyNextInput('any')) return true;
    for (const signal of this.#inbox.newlyBufferedSignals(execution)) this.#log.logSignalBuffered(signal);
    const environment = this.#timeAndRandom;
    const child = execution.runnable
      .filter(isChild)
      .find((command) => childStartResendAtMs(command, execution) <= environment.nowMs);
    if (child !== undefined) return this.#startChild(child).then(() => true);
    this.#inbox.scheduleBatches(execution);
    const due = newTokenEntry(execution, environment.nowMs) ?? this.#nextEndedWait(environment);
    if (due instanceof CollectCommand) due.isBatchDue = true;
    else if (due !== undefined) await this.#recordEntry(due);
    return due !== undefined;
  }

  /**
   * Returns the entry that ends a wait without an event, and saves the state that a late signal would restore. The inbox
   * builds the entry of a batch, so for that it returns the command.
   */
  #nextEndedWait(environment: TimeAndRandom): JournalEntry | CollectCommand | undefined {
    const execution = this.#execution;
    const { handlers } = execution.signalHandlers;
    const finished = handlersFinishedEntry(execution, environment.nowMs);
    const expired = finished
      ? undefined
      : this.#timeoutBarrier.nextExpired(execution.runnable, handlers.size > 0, environment.nowMs);
    if (expired instanceof CollectCommand) return expired;
    const due = finished ?? (expired && expiredWaitEntry(expired, environment, this.#deps));
    if (due === undefined) return undefined;
    const awaited = new Set(execution.open.filter(({ kind }) => kind === 'signal').map(({ name }) => name));
    const receivable = [...awaited].filter((name) => execution.signalWait(name) !== undefined);
    this.#writer.pending.saveStateBeforeTimer(
      execution.acceptsUpdates ? [...receivable, ...handlers.keys()] : receivable,
    );
    return due;
  }

  /** @returns false if the code has nothing to receive */
  async #applyNextInput(wanted: 'any' | 'stop'): Promise<boolean> {
    // A loop over a condition that is always met never waits, so this is its only chance to meet a cancellation.
    const neverWaits = wanted === 'any' && this.#resultsWithoutWait >= MAX_RESULTS_WITHOUT_WAIT;
    if (neverWaits && (await this.#applyNextInput('stop'))) return true;
    const isLive = this.#execution.resultsFromEarlierRun?.isActive !== true;
    const input = await takeNextInput(this.#execution, this.#inbox, this.#timeAndRandom, wanted);
    if (wanted === 'any')
      this.#resultsWithoutWait = input?.kind === 'result' && isLive ? this.#resultsWithoutWait + 1 : 0;
    if (input === undefined) return this.#execution.isOver;
    if (input.kind === 'event') await this.#applyEvent(input);
    else if (input.entry !== undefined) {
      if (input.kind === 'deadline') this.#log.logDeadline(input.entry);
      await this.#recordInput(input.entry);
    }
    if (input.entry?.kind === 'cancelled') this.#steps.cancelAll();
    return true;
  }

  /** @returns false if no event can be applied */
  async #consumeEvent(kind: InboxItem['kind']): Promise<boolean> {
    const applied = await this.#inbox.takeNextApplicable(this.#execution, this.#timeAndRandom, kind);
    if (applied !== undefined) await this.#applyEvent(applied);
    return applied !== undefined;
  }

  async #applyEvent(applied: AppliedItem): Promise<void> {
    const { item, seq, entry, commandsToResend = [], isKeptForNextRun } = applied;
    if (applied.rejection !== undefined) await this.#storeRejection(applied.rejection);
    if (item.kind === 'barrier' && item.callbackKey !== undefined) await this.#answerCallbacks(item.callbackKey);
    this.#logEventProblems(applied);
    if (isKeptForNextRun !== true) this.#writer.pending.consumedInboxSeqs.push(seq);
    for (const later of applied.laterSeqs ?? []) this.#writer.pending.consumedInboxSeqs.push(later);
    if (item.kind === 'barrier') this.#timeoutBarrier.onBarrierReceived(item.sentMs, item.deadlinesMs);
    if (item.kind === 'retry-now') for (const step of this.#execution.open.filter(isStep)) step.endBackoff(this.#nowMs);
    if (applied.expiredStep?.step.remote !== undefined)
      await this.#sendRemoteStep(applied.expiredStep, applied.expiredStep.step.remote);
    for (const child of commandsToResend) await this.#startChild(child);
    if (entry !== undefined) await this.#recordEntry(entry);
  }

  async #answerCallbacks(keyId: string): Promise<void> {
    for (const wait of callbacksWithKey(this.#execution, keyId)) {
      // The code must receive entries in the order of the journal.
      while (this.#unappliedEntries.length > 0) await this.#applyNextResult();
      if (this.#execution.isOver || !isOpenCallback(wait)) continue;
      if (!this.#writer.pending.isEmpty) await this.#writer.write(this.#currentStatus());
      const entry = await takeKeyEvent(wait, this.#execution, this.#writer.context);
      if (entry !== undefined) await this.#recordEntry(entry);
    }
  }

  #logEventProblems({ item, lateStep, resultProblem, dropReason }: AppliedItem): void {
    if (lateStep !== undefined) this.#log.logLateReply(lateStep);
    if (resultProblem !== undefined) this.#log.logChildResultUnparsed(resultProblem);
    if (item.kind === 'misaddressed') this.#log.logMisaddressedEvent(item.eventId);
    if (item.kind === 'signal' && dropReason !== undefined) this.#log.logSignalDropped(item, dropReason);
  }

  /** Call before the update is consumed, so that a crash cannot lose the answer. */
  async #storeRejection(answer: UpdateAnswer): Promise<void> {
    // The state that the validator saw must be durable, and the lease still held.
    await this.#writer.write(this.#currentStatus());
    await this.#writer.appendToOwnInbox(createRejectionEvent(answer, this.#execution.record.run, this.#deps.newSeed()));
    this.#writer.pending.consumedInboxSeqs.push(...this.#inbox.rejectedUpdates.takeExpired(this.#nowMs));
  }

  async #startChild(child: ChildCommand): Promise<void> {
    const { entry, outgoing } = await buildChildStart(this.#execution, child, this.#outboxRowBuilder, this.#deps);
    this.#writer.pending.outgoing.push(...outgoing);
    await this.#recordEntry(entry);
  }

  #recordInput(entry: JournalEntry): Promise<void> {
    if (!isKeptResult(entry)) return this.#recordEntry(entry);
    return this.#streams.copyKeptChunks(entry).then(() => this.#recordEntry(entry));
  }

  #recordEntry(given: JournalEntry): Promise<void> {
    const entry = annotate(this.#execution, given);
    this.#addToPendingWrite(entry);
    return this.#applyEntry(entry);
  }

  /** Advances the method, and records the commands that it issues. A blocked execution receives nothing. */
  async #applyEntry(entry: JournalEntry | undefined): Promise<void> {
    const execution = this.#execution;
    if (entry !== undefined && execution.problem === undefined) await execution.apply(entry);
    if (execution.problem !== undefined) return;
    this.#log.warnIfAwaitingLateReply(entry, execution);
    announcePatches(execution, this.#deps);
    const { settler, unrecordedCommands } = execution;
    if (settler.stepsToAbort.length > 0)
      for (const command of settler.stepsToAbort.splice(0)) this.#steps.stop(command);
    const callbacks = unrecordedCommands.filter(isOpenCallback);
    if (callbacks.length > 0 && (await registerCallbacks(callbacks, execution, this.#writer.context))) this.wake();
    const nowMs = this.#nowMs;
    const hasMessages = settler.childrenToCancel.length > 0 || unrecordedCommands.some(sendsMessage);
    const messages = hasMessages
      ? await buildNewMessages(execution, this.#outboxRowBuilder, this.#deps, nowMs)
      : undefined;
    for (const each of buildNewEntries(execution, unrecordedCommands, nowMs)) this.#recordSilently(each);
    this.#streams.collectFromCode();
    if (messages === undefined) return;
    this.#writer.pending.outgoing.push(...messages.outboxRows);
    const results = messages.immediateResultEntries;
    if (this.#isInterruptDue && !results.some(isKeptResult)) await this.#interruptPublishing();
    for (const result of results) this.#addToPendingWrite(result);
    this.#unappliedEntries.push(...results);
  }

  #applyNextResult(): Promise<void> {
    this.#resultsWithoutWait += 1;
    return this.#applyEntry(this.#unappliedEntries.shift());
  }

  get #isInterruptDue(): boolean {
    const execution = this.#execution;
    if (execution.isOver) return false;
    if (this.#resultsWithoutWait < MAX_RESULTS_WITHOUT_WAIT) return isBoundDue(execution, this.#nowMs);
    return nextDeadlineMs(execution) <= this.#nowMs || this.#hasPendingCancellation;
  }

  /** Code that only publishes never waits, so this is its only chance to meet a deadline or a cancellation. */
  async #interruptPublishing(): Promise<void> {
    // The code must receive entries in the order of the journal.
    while (this.#unappliedEntries.length > 0 && this.#isInterruptDue) await this.#applyNextResult();
    if (this.#isInterruptDue) await this.#applyNextInput('stop');
  }

  /** Records an entry that the code does not receive. */
  #recordSilently(entry: JournalEntry): void {
    this.#addToPendingWrite(entry);
    this.#execution.applySilently(entry);
  }

  #addToPendingWrite(entry: JournalEntry): void {
    const command = 'at' in entry ? this.#execution.commands[entry.at] : undefined;
    if (command !== undefined && 'keptMs' in entry)
      this.#log.warnIfReusingCompensatedResult(command, entry, this.#execution.commands);
    else if (isStep(command)) this.#log.logStepFailure(command, entry);
    else if (entry.kind === 'command' && entry.rejectedStep !== undefined)
      this.#log.logRejectedStep(entry.rejectedStep);
    if (isStep(command)) this.#deps.trouble.onStepEntry(this.key, command, entry);
    this.#reporter.traceJournalEntry(entry, command);
    this.#writer.pending.entries.push(...this.#formatVersionEntriesToWriteBefore(entry));
    this.#writer.pending.add(entry, this.#reporter.progressFor(entry, command));
  }

  #formatVersionEntriesToWriteBefore(entry: JournalEntry): readonly JournalEntry[] {
    const markers = this.#execution.markersBefore(entry);
    return this.#limiterClient?.flagEntriesAsAdmitted(markers) ?? markers;
  }

  async #startSteps(which: (command: StepCommand) => boolean): Promise<void> {
    const execution = this.#execution;
    this.#steps.releaseSlots();
    if (this.#draining || execution.problem !== undefined || this.#unappliedEntries.length > 0) return;
    const nowMs = this.#nowMs;
    const { turn } = execution;
    const starting: StepCommand[] = [];
    for (const command of execution.runnable) {
      // A remote step that cannot be sent advances the method, which can change what may start.
      if (execution.turn !== turn) break;
      if (!this.#isStepDue(command, nowMs) || !which(command)) continue;
      const { step } = command;
      if (step.remote === undefined && !this.#steps.tryTakeSlot()) continue;
      starting.push(command);
      if (step.remote === undefined) this.#recordSilently(this.#steps.nextAttemptEntry(command, nowMs));
      else await this.#sendRemoteStep(command, step.remote);
    }
    if (starting.length === 0) return;
    // Persist the attempt first, so that recovery knows that the step may have run.
    await this.#writer.write(this.#currentStatus(starting));
    for (const command of starting.filter(awaitsLocalRun)) this.#steps.start(execution, command);
  }

  #isStepDue(command: Command, nowMs: number): command is StepCommand {
    return isStep(command) && !this.#steps.has(command) && nextAttemptAtMs(command) <= nowMs;
  }

  async #sendRemoteStep(command: StepCommand, remote: RemoteStepSpec): Promise<void> {
    const attempt = await buildRemoteStepAttempt(this.#execution, command, remote, this.#outboxRowBuilder, this.#nowMs);
    // A test's stub replaces only a request that could be sent.
    if (attempt.entry.kind === 'attempt' && this.#deps.stubFor(this.#execution.record, command) !== undefined) {
      this.#recordSilently({
        kind: 'attempt',
        at: command.at,
        attempt: command.attempts + 1,
        atMs: this.#nowMs,
      });
      return;
    }
    this.#writer.pending.outgoing.push(...attempt.outgoing);
    await this.#recordEntry(attempt.entry);
  }

  /** Waits for a wake-up or the next due time. */
  async #waitForWork(): Promise<void> {
    this.#streams.collectFromSteps();
    const isNewlyBlocked = this.#execution.problem !== undefined && !this.#hasLoggedBlockedWorkflow;
    if (!this.#writer.pending.isEmpty || this.#steps.heartbeats.hasUnsavedHeartbeat || isNewlyBlocked)
      await this.#writer.write(this.#currentStatus());
    // Work that cannot start now must not set the timer, or this loop would spin.
    const mayStart = (command: StepCommand): boolean =>
      !this.#draining &&
      !this.#steps.has(command) &&
      (!this.#steps.waitsForSlot || nextAttemptAtMs(command) > this.#nowMs);
    const wakeMs = this.#execution.isOver
      ? undefined
      : nextWakeMs(this.#execution, this.#timeoutBarrier.timersDelayedUntilMs, mayStart);
    const delayMs = (wakeMs ?? Infinity) - this.#nowMs;
    const timer = delayMs === Infinity ? undefined : this.#deps.clock.setTimer(Math.max(0, delayMs), () => this.wake());
    await this.#nextWakeUp();
    timer?.cancel();
    this.#lease.assertHeld();
  }

  async #nextWakeUp(): Promise<void> {
    if (!this.#wasWoken) await new Promise<void>((resolve) => (this.#resolveWaitForWork = resolve));
    this.#wasWoken = false;
    this.#resolveWaitForWork = undefined;
  }

  /** Releases a workflow that can only wait. */
  async #suspend(): Promise<ActivationPhase> {
    this.#streams.collectFromSteps();
    this.#log.warnOfIgnoredPatches(this.#execution);
    const wakeMs = nextWakeMs(this.#execution, this.#timeoutBarrier.timersDelayedUntilMs);
    // More work became due in the meantime. Keep the lease unless the worker is shutting down.
    if (this.#draining || wakeMs === undefined || wakeMs > this.#nowMs) {
      const [error] = this.#execution.open
        .filter(isStep)
        .flatMap(({ attempt }) => (attempt.kind === 'stuck' ? attempt.error : []));
      const change = {
        status: error === undefined ? 'running' : 'stuck',
        waits: this.#steps.describeWaits(this.#execution.open),
        error,
      } as const;
      const { released, writeVersion } = await this.#writer.write(change, {
        release: { seen: this.#inbox.lastSeenSeq, wakeMs },
      });
      if (released && !this.#draining) this.#deps.executions.put(this.key, this.#execution, writeVersion);
      if (released) return { kind: 'released', wakeMs };
    }
    await this.#fetchInbox();
    return RUNNING_PHASE;
  }

  /** @param otherwise the next phase if an event has arrived, so that the lease is still held */
  async #releaseLease(
    change: WorkflowChange,
    wakeMs: number | undefined,
    otherwise: ActivationPhase,
  ): Promise<ActivationPhase> {
    const { released } = await this.#writer.write(change, { release: { seen: this.#inbox.lastSeenSeq, wakeMs } });
    if (released) return { kind: 'released', wakeMs };
    await this.#fetchInbox();
    return otherwise;
  }

  #blockWorkflow(problem: Error): ActivationPhase {
    const change = this.#blockedStatus(problem, this.#steps.heartbeats.waitsWithHeartbeat);
    if (this.#inbox.has('cancel')) this.#log.logStopDeferred('cancellation');
    const { record } = this.#lease;
    const workflow = this.#deps.workflowFor(record);
    const endMs = workflow === undefined ? Infinity : graceEndMs({ workflow, record });
    const retryMs = this.#nowMs + BLOCKED_RETRY_MS;
    return { kind: 'parking', change, wakeMs: endMs > this.#nowMs ? Math.min(endMs, retryMs) : retryMs };
  }

  #blockedStatus(problem: Error, waits: readonly WorkflowWait[]): WorkflowChange {
    if (!this.#hasLoggedBlockedWorkflow) this.#log.logBlocked(problem);
    this.#hasLoggedBlockedWorkflow = true;
    return { status: 'blocked', waits, error: toJournalError(problem, this.#deps.redact) };
  }

  /** @param starting steps that start as soon as the status is written */
  #currentStatus(starting: readonly StepCommand[] = []): WorkflowChange {
    const { problem } = this.#execution;
    const waits = this.#steps.describeWaits(this.#execution.open, starting);
    return problem === undefined ? { status: 'running', waits } : this.#blockedStatus(problem, waits);
  }

  /** Ends the run with the outcome of its method. */
  async #endRunWithOutcome(ending: RunEnding): Promise<ActivationPhase> {
    const end = await buildRunEnd(this.#execution, ending, this.#outboxRowBuilder, this.#deps);
    if ('problem' in end) return this.#blockWorkflow(end.problem);
    this.#log.warnOfIgnoredPatches(this.#execution);
    if (ending.kind === 'failed') this.#log.logFailedRun(ending.error);
    this.#log.warnOfUnusedTurns(this.#execution.unusedTurns, ending);
    this.#log.warnOfUnawaitedFailures(this.#execution, ending);
    this.#log.logUnfinishedHandlers(this.#execution.signalHandlers.unfinished);
    const entries = end.entries.flatMap((entry) => [...this.#formatVersionEntriesToWriteBefore(entry), entry]);
    return this.#writeRunEnd(await withBranchVerdict({ ...end, entries }, this.#execution, this.#writer));
  }

  #terminate(): Promise<ActivationPhase> {
    if (this.#lease.record.status === 'blocked') this.#log.logBlockedRunTerminated();
    // The results of finished steps belong in the history, but the method must not advance.
    while (this.#steps.hasFinishedAttempt) this.#recordFinishedAttempt();
    this.#writer.pending.stateBeforeTimerFired = undefined;
    return this.#writeRunEnd(
      buildEndWithoutRunningCode('terminated', this.#lease.record, this.#outboxRowBuilder, this.#nowMs),
    );
  }

  /** The only way in which a run ends. @param rejections how often new events have rejected this write */
  async #writeRunEnd(end: WorkflowEndWrite, rejections = 0): Promise<ActivationPhase> {
    this.#streams.collectFromSteps();
    const returned = end.change.status === 'completed' ? this.#execution : undefined;
    const writer = new RunEndWriter(this.#writer, this.#inbox, this.#log, returned);
    if (writer.mustCollectAgain) return this.#endRunWithOutcome({ kind: 'continued', input: this.#lease.record.input });
    const released = await (end.change.status === 'continued'
      ? writer.continueAsNew(end.change, this.#execution)
      : writer.endWorkflow(end, rejections, (this.#execution as Execution | undefined)?.lastCancelSeq));
    return released === undefined
      ? { kind: 'ending', end, rejectedWriteCount: rejections + 1 }
      : { kind: 'released', wakeMs: released.wakeMs };
  }

  async #flush(): Promise<void> {
    await this.#writer.write(this.#currentStatus());
    await this.#fetchInbox();
  }

  async #fetchInbox(): Promise<void> {
    if (this.#inboxReadTracker.beginReadIfNeeded(this.#inbox.lastSeenSeq)) await this.#readInbox();
  }

  async #readInbox(): Promise<void> {
    this.#inbox.add(await this.#lease.readInbox(this.#inbox.lastSeenSeq));
  }
}

function isKeptResult(entry: JournalEntry): boolean {
  return 'keptMs' in entry;
}

function awaitsLocalRun({ attempt, state }: StepCommand): boolean {
  return attempt.kind === 'running' && state === 'open';
}
