// An activation runs one workflow under its lease until it can only wait. It replays the journal, consumes events and
// runs steps. Each change is persisted before anything depends on it.
import { minutes } from '../../core/base/options.js';
import { journalError, noteOf, type JournalEntry, type WorkflowWait } from '../../core/records/workflow-journal.js';
import type {
  AcquiredWorkflow,
  InboxEvent,
  OutgoingRow,
  WorkflowChange,
  WorkflowKey,
  WorkflowWrite,
  WriteAnswer,
} from '../../ports/workflow-store.js';
import { isStill } from '../../ports/workflow-state.js';
import { ActivationReporter } from './activation-reporter.js';
import type { ActivationParts } from './activation-parts.js';
import { commandText, type Command, type RemoteWork } from '../replay/command.js';
import { endOf } from './workflow-end.js';
import { Execution } from '../replay/execution.js';
import { Inbox, type ConsumedEvent } from './inbox.js';
import { InboxFreshness } from './inbox-freshness.js';
import { Lease } from './lease.js';
import { OutgoingRows } from './outgoing-rows.js';
import {
  childStart,
  childStartMs,
  readyEntry,
  dueEntry,
  stepInCrashBackoff,
  newEntries,
  describeWaits,
  nextWakeMs,
} from './new-commands.js';
import type { AttemptEnd, StepEnvironment } from '../replay/step-end.js';
import { Admission } from './admission.js';
import type { PlannedWorkflow } from '../define/planned-workflow.js';
import { StepHeartbeats } from './step-heartbeats.js';
import { StepRun } from './step-run.js';
import { TimeoutBarrier } from './timeout-barrier.js';
import { nextAttemptMs, remoteAttempt } from './remote-steps.js';
import { idempotencyKeyOf } from '../events/workflow-ids.js';
import { WorkflowError, keyOf, workflowCancelled } from '../define/workflow-errors.js';
import { answersEvent } from '../events/update-events.js';
import type { LogFields, Logger } from '../../ports/logger.js';

/** Retry delay for an unregistered version, with a custom store that does not filter by version. */
const POSTPONE_MS = minutes(1);
/** Retry delay for blocked workflows. Workers also retry them at startup; this covers overlapping deploys. */
const BLOCKED_MS = minutes(10);
/** Forces a write even if the workflow method never waits. */
const MAX_BATCH = 100;

export class Activation {
  readonly key: WorkflowKey;
  readonly #parts: ActivationParts;
  readonly #lease: Lease;
  readonly #freshness: InboxFreshness;
  readonly #reporter: ActivationReporter;
  readonly #log: ActivationLog;
  readonly #rows: OutgoingRows;
  readonly #barrier: TimeoutBarrier;
  readonly #batch = new PendingWrite();
  readonly #running = new Map<Command, StepRun>();
  readonly #ended: { readonly run: StepRun; readonly end: AttemptEnd }[] = [];
  readonly #heartbeats = new StepHeartbeats();
  #admission: Admission | undefined;
  #execution!: Execution;
  #inbox!: Inbox;
  #draining = false;
  #wasAcquired = false;
  #isAwake = false;
  #wakeUp: (() => void) | undefined;

  constructor(key: WorkflowKey, parts: ActivationParts) {
    this.key = key;
    this.#parts = parts;
    this.#lease = new Lease(key, parts, () => this.wake());
    this.#freshness = new InboxFreshness(parts.clock);
    this.#barrier = new TimeoutBarrier((nowMs) => parts.sendMarker(key, nowMs));
    this.#reporter = new ActivationReporter(parts);
    this.#log = new ActivationLog(key, parts.logger);
    this.#rows = new OutgoingRows(parts.outgoing, (properties) => this.#reporter.withTraceContext(properties));
  }

  /**
   * @param terminates a terminate event is pending, which needs no definition
   * @returns the next wake time, or undefined if only an event can wake the workflow or another worker holds it
   * @throws store errors, including WORKFLOW_LEASE_LOST; a later activation resumes the work
   */
  async run(terminates: boolean): Promise<number | undefined> {
    const kept = this.#parts.kept.take(this.key);
    const acquired = await this.#lease.acquire(kept?.known, terminates);
    if (acquired === undefined) return undefined;
    this.#wasAcquired = true;
    this.#reporter.begin(acquired);
    try {
      const { writeVersion, record } = acquired;
      return await this.#work(
        acquired,
        isStill(kept?.known, { ...record, writeVersion }) ? kept?.execution : undefined,
      );
    } finally {
      this.#lease.end();
      const message = `workflow ${keyOf(this.key)}: this worker no longer holds its lease`;
      if (this.#running.size > 0) this.#abortSteps(new WorkflowError('WORKFLOW_LEASE_LOST', message));
      this.#reporter.close();
    }
  }

  /** Makes the activation check for new events and results. */
  wake(): void {
    this.#freshness.expectEvent();
    this.#resume();
  }

  #resume(): void {
    this.#isAwake = true;
    this.#wakeUp?.();
  }

  /** Whether the lease was acquired. */
  get wasAcquired(): boolean {
    return this.#wasAcquired;
  }

  /** Whether a wake-up is still unprocessed. */
  get wasWoken(): boolean {
    return this.#isAwake;
  }

  /** Starts no new steps, and ends once running steps finish. */
  drain(): void {
    this.#draining = true;
    this.wake();
  }

  /** Aborts running steps. A step that returns no result stays in doubt. */
  interrupt(reason: Error): void {
    this.#abortSteps(reason);
  }

  /** Stops without writing. Another worker takes over when the lease expires. */
  abandon(): void {
    this.#lease.lose();
  }

  /** @param kept a cached execution that is still current and needs no replay */
  async #work(acquired: AcquiredWorkflow, kept: Execution | undefined): Promise<number | undefined> {
    const { record, journal } = acquired;
    this.#inbox = new Inbox(acquired.inbox);
    const workflow = this.#parts.workflowFor(record);
    this.#heartbeats.restore(record.waits);
    this.#admission = Admission.of(acquired, workflow, this.#lease, this.#parts);
    if (this.#inbox.has('terminate')) return this.#terminate();
    if (workflow === undefined) return this.#postpone(record.version);
    const queued = this.#admission && kept === undefined && (await this.#awaitPermits(workflow, journal));
    if (queued) return queued.wakeMs;
    this.#execution = kept ?? new Execution(workflow, record, this.#parts);
    if (kept === undefined) {
      await this.#execution.replay(journal.length === 0 ? this.#firstEntries() : journal);
      await this.#applyEntries([]);
      const carried =
        this.#execution.problem === undefined && this.#inbox.takeAnswers(record.run, this.#parts.clock.now());
      if (carried) await this.#consume(carried);
    }
    return this.#runUntilIdle();
  }

  /** @returns undefined if the workflow may run. A cancelled workflow needs no permit to compensate. */
  async #awaitPermits(
    workflow: PlannedWorkflow,
    journal: readonly JournalEntry[],
  ): Promise<{ readonly wakeMs: number | undefined } | undefined> {
    if (journal.some(({ kind }) => kind === 'cancelled')) return undefined;
    for (;;) {
      const wait = await this.#admission?.request(workflow, this.#inbox.events);
      if (wait === undefined) return undefined;
      if (this.#inbox.has('cancel'))
        return journal.length > 0 ? undefined : { wakeMs: await this.#terminate('cancelled') };
      if (wait instanceof Error) return { wakeMs: await this.#block(wait) };
      const waits = [wait, ...this.#heartbeats.waits];
      const { released } = await this.#write({ status: 'running', waits }, { seen: this.#inbox.seen });
      if (released) return { wakeMs: undefined };
      await this.#fetch();
      if (this.#inbox.has('terminate')) return { wakeMs: await this.#terminate() };
    }
  }

  /** A cancellation that arrived as the previous run ended must take effect before this run does anything. */
  #firstEntries(): readonly JournalEntry[] {
    if (this.#execution.record.run > 1 && this.#inbox.has('cancel'))
      this.#add({ kind: 'cancelled', atMs: this.#parts.clock.now() });
    return [...this.#batch.entries];
  }

  async #runUntilIdle(): Promise<number | undefined> {
    if (this.#inbox.has('terminate')) return this.#terminate();
    const lost = stepInCrashBackoff(this.#execution, this.#parts.clock.now());
    if (lost !== undefined && this.#execution.problem === undefined) return this.#backOffAfterCrash(lost);
    await this.#startSteps(({ inDoubt }) => inDoubt);
    for (;;) {
      await this.#advance();
      if (this.#inbox.has('terminate')) return this.#terminate();
      if (this.#running.size === 0 && this.#execution.problem !== undefined)
        return this.#block(this.#execution.problem);
      if (this.#execution.ending !== undefined) return this.#finish();
      await this.#startSteps(() => true);
      if (this.#inbox.has('terminate')) continue;
      if (this.#running.size > 0) await this.#waitForWork();
      // A remote step that could not be sent may have ended the workflow without running.
      else if (!this.#execution.isOver) {
        const released = await this.#release();
        if (released !== undefined) return released.wakeMs;
      }
      await this.#fetch();
    }
  }

  /** Processes finished attempts, events and due timers, one at a time. */
  async #advance(): Promise<void> {
    for (;;) {
      this.#lease.check();
      const ended = this.#ended.shift();
      if (ended !== undefined) await this.#attemptEnded(ended.run, ended.end);
      else if (this.#isAtEnd) return;
      else if (!(await this.#takeNext())) {
        const facts = this.#facts;
        if (this.#barrier.holds(this.#execution.runnable, facts.nowMs)) return;
        const due = dueEntry(this.#execution, facts);
        if (due === undefined) return;
        await this.#record(due);
      }
    }
  }

  /** Whether further events can no longer affect the execution. */
  get #isAtEnd(): boolean {
    const { problem, ending } = this.#execution;
    return problem !== undefined || ending !== undefined || this.#inbox.has('terminate');
  }

  async #attemptEnded(run: StepRun, end: AttemptEnd): Promise<void> {
    const { command } = run;
    this.#running.delete(command);
    const entry = this.#execution.attemptEntry(command, end, this.#facts);
    this.#reporter.stepEnded(command, entry);
    if (entry !== undefined) await this.#record(entry);
  }

  get #facts(): StepEnvironment {
    return { nowMs: this.#parts.clock.now(), random: this.#parts.random };
  }

  /** Records a ready result, consumes an event or sends the start of a child. @returns false if none is possible */
  async #takeNext(): Promise<boolean> {
    const execution = this.#execution;
    const facts = this.#facts;
    const ready = readyEntry(execution, facts.nowMs);
    if (ready !== undefined) await this.#record(ready);
    if (ready !== undefined || execution.isOver) return true;
    const taken = await this.#inbox.next(execution, facts);
    if (taken !== undefined) {
      await this.#consume(taken);
      return true;
    }
    for (const signal of this.#inbox.newlyBufferedSignals(execution)) this.#log.withheld(signal);
    const child = execution.runnable.find((command) => childStartMs(command, execution) <= facts.nowMs);
    if (child === undefined) return false;
    const { entry, outgoing } = await childStart(execution, child, this.#rows, this.#parts);
    this.#batch.outgoing.push(...outgoing);
    await this.#record(entry);
    return true;
  }

  async #consume(taken: ConsumedEvent): Promise<void> {
    this.#batch.consumed.push(taken.event.seq);
    this.#barrier.consumed(taken.event);
    if (taken.dropped !== undefined) this.#log.dropped(taken.event, taken.dropped);
    if (taken.entry !== undefined) await this.#record(taken.entry);
    if (taken.entry?.kind === 'cancelled')
      for (const [command, run] of this.#running) if (command.kind === 'step') run.abort(workflowCancelled());
  }

  async #record(entry: JournalEntry): Promise<void> {
    this.#add(entry);
    // Do not advance a workflow that is about to be terminated.
    if (!this.#inbox.has('terminate')) await this.#applyEntries([entry]);
  }

  /** Applies `entries` and every entry that follows from them without waiting. The method may loop forever. */
  async #applyEntries(entries: readonly JournalEntry[]): Promise<void> {
    const left = [...entries];
    do {
      this.#lease.check();
      // The workflow is blocked: record step results, but do not apply them.
      if (this.#execution.problem !== undefined) return;
      const entry = left.shift();
      if (entry !== undefined) await this.#execution.apply(entry);
      left.push(...(await this.#recordNewCommands()));
      if (this.#batch.entries.length < MAX_BATCH) continue;
      await this.#write({ status: 'running', waits: this.#waits() });
      await this.#fetch();
      if (this.#inbox.has('terminate')) return;
    } while (left.length > 0);
  }

  /** Records new commands. @returns the results of commands that settle as soon as they are recorded */
  async #recordNewCommands(): Promise<readonly JournalEntry[]> {
    if (this.#execution.problem !== undefined) return [];
    const asked = await newEntries(this.#execution, this.#rows, this.#parts);
    this.#batch.outgoing.push(...asked.outgoing);
    for (const entry of asked.commands) {
      this.#add(entry);
      await this.#execution.apply(entry);
    }
    for (const entry of asked.settled) this.#add(entry);
    return asked.settled;
  }

  #add(entry: JournalEntry, isExecuted = true): void {
    const command = 'at' in entry ? this.#execution.commands[entry.at] : undefined;
    this.#reporter.note(entry, command);
    if (command?.step !== undefined && !('keptMs' in entry)) this.#log.stepEnded(command, entry);
    const markers = isExecuted ? this.#execution.markersBefore(entry) : [];
    this.#batch.entries.push(...(this.#admission?.marked(markers) ?? markers), entry);
  }

  async #startSteps(which: (command: Command) => boolean): Promise<void> {
    if (this.#draining || this.#execution.problem !== undefined) return;
    const nowMs = this.#parts.clock.now();
    const starting = this.#execution.runnable.filter(
      (command) =>
        command.step !== undefined &&
        !command.stuck &&
        nextAttemptMs(command, this.#execution) <= nowMs &&
        !this.#running.has(command) &&
        which(command),
    );
    if (starting.length === 0) return;
    for (const command of starting) {
      const { at, attempts, step } = command;
      if (step?.remote === undefined || this.#parts.workFor(this.#execution.record, command) !== undefined)
        await this.#record({ kind: 'attempt', at, attempt: attempts + 1, atMs: nowMs });
      else await this.#sendAttempt(command, step.remote);
    }
    // Persist the attempt first, so that recovery knows that the step may have run.
    await this.#write({ status: 'running', waits: this.#waits(starting) });
    for (const command of starting) if (command.inDoubt && !command.isSent) this.#start(command);
  }

  async #sendAttempt(command: Command, remote: RemoteWork): Promise<void> {
    const { nowMs } = this.#facts;
    const { entry, outgoing } = await remoteAttempt(this.#execution, command, remote, this.#rows, nowMs);
    this.#batch.outgoing.push(...outgoing);
    await this.#record(entry);
  }

  #start(command: Command): void {
    const { record } = this.#execution;
    const run = new StepRun(command, this.#parts.clock, (ended, end) => {
      this.#ended.push({ run: ended, end });
      this.#resume();
    });
    this.#running.set(command, run);
    const own = command.step?.run ?? (() => undefined);
    const key = idempotencyKeyOf(this.#execution, command.at);
    run.start(
      this.#reporter.observed(command, this.#parts.workFor(record, command) ?? own),
      key,
      this.#heartbeats,
      () => {
        this.#reporter.heartbeat(command);
        this.wake();
      },
    );
  }

  async #release(): Promise<{ readonly wakeMs: number | undefined } | undefined> {
    const nowMs = this.#parts.clock.now();
    const isStuck = this.#execution.open.some(({ stuck }) => stuck);
    const wakeMs = nextWakeMs(this.#execution, this.#barrier.delayedUntilMs);
    // More work became due in the meantime. Keep the lease unless the worker is shutting down.
    if (!this.#draining && wakeMs !== undefined && wakeMs <= nowMs) return undefined;
    const error = this.#execution.open.find(({ stuck }) => stuck)?.stuckError;
    const change: WorkflowChange = { status: isStuck ? 'stuck' : 'running', waits: this.#waits(), error };
    const answer = await this.#write(change, { seen: this.#inbox.seen, wakeMs });
    if (!answer.released) return undefined;
    if (!this.#draining) this.#parts.kept.keep(this.key, this.#execution, answer.writeVersion);
    return { wakeMs };
  }

  #block(problem: Error): Promise<number | undefined> {
    this.#log.blocked(problem);
    const change = {
      status: 'blocked',
      waits: this.#heartbeats.waits,
      error: journalError(problem, this.#parts.redact),
    } as const;
    return this.#park(change, this.#parts.clock.now() + BLOCKED_MS);
  }

  /** Releases a workflow that cannot run on this worker. Only a terminate event is still processed. */
  async #park(change: WorkflowChange, wakeMs: number): Promise<number | undefined> {
    for (;;) {
      const { released } = await this.#write(change, { seen: this.#inbox.seen, wakeMs });
      if (released) return wakeMs;
      await this.#fetch();
      if (this.#inbox.has('terminate')) return this.#terminate();
    }
  }

  #fetch(): Promise<void> {
    if (!this.#freshness.beginRead(this.#inbox.seen)) return Promise.resolve();
    return this.#inbox.fetch((afterSeq) => this.#lease.inbox(afterSeq));
  }

  #postpone(version: number): Promise<number | undefined> {
    this.#log.postponed(version);
    const change = { status: 'running', waits: this.#lease.record.waits } as const;
    return this.#park(change, this.#parts.clock.now() + POSTPONE_MS);
  }

  /** This step may have crashed earlier workers. Delay it to protect other workflows. */
  #backOffAfterCrash(command: Command): Promise<number | undefined> {
    const { name, nextMs } = command;
    // Log once per backoff: a step that was already logged is first in `waits`.
    const [known] = this.#lease.record.waits;
    if (known?.name !== name || known.untilMs !== nextMs) this.#log.backingOff(command);
    const others = this.#execution.open.filter((each) => each !== command);
    return this.#park({ status: 'running', waits: this.#waits([], [command, ...others]) }, nextMs);
  }

  /** Ends the run with the outcome of its method. */
  async #finish(): Promise<number | undefined> {
    const end = await endOf(this.#execution, this.#rows, this.#parts);
    if ('problem' in end) return this.#block(end.problem);
    if (end.change.status === 'failed' || end.change.status === 'cancelled') this.#noteUnreadSignals();
    return this.#end(end.change, end.entries, end.outgoing);
  }

  /** Ends the workflow without running its code. */
  #terminate(status: 'terminated' | 'cancelled' = 'terminated'): Promise<number | undefined> {
    const code = status === 'terminated' ? 'WORKFLOW_TERMINATED' : 'WORKFLOW_CANCELLED';
    const error = { name: 'WorkflowError', code, message: `the workflow was ${status}` };
    const entry: JournalEntry = { kind: 'ended', atMs: this.#parts.clock.now(), status, error };
    this.#noteUnreadSignals();
    this.#add(entry, false);
    return this.#end({ status, error }, [], this.#rows.forParent(this.#lease.record, { error }));
  }

  /** The store empties the inbox of an ended workflow, so the journal keeps its signals for a retry. */
  #noteUnreadSignals(): void {
    this.#batch.entries.push(...this.#inbox.unreadNote(this.#parts.clock.now()));
  }

  async #end(
    change: WorkflowChange,
    entries: readonly JournalEntry[],
    outgoing: PendingWrite['outgoing'],
  ): Promise<number | undefined> {
    for (const entry of entries) this.#add(entry);
    this.#batch.outgoing.push(...outgoing);
    const isContinued = change.status === 'continued';
    if (isContinued) await this.#carryAnswers();
    const wakeMs = isContinued ? this.#parts.clock.now() : undefined;
    if (!isContinued && this.#admission !== undefined) await this.#admission.ending();
    // Unseen events stay in the inbox for the next run, which starts immediately.
    await this.#write(change, { seen: Number.MAX_SAFE_INTEGER, wakeMs });
    if (!isContinued) this.#admission?.ended();
    if (!isContinued) this.#parts.onEnded(this.key);
    return wakeMs;
  }

  async #carryAnswers(): Promise<void> {
    const { updates, record } = this.#execution;
    const nowMs = this.#parts.clock.now();
    const event = answersEvent([...updates.answers.values()], record.run, nowMs);
    if (event === undefined) return;
    // Callers can read the event, so its answers must be durable first.
    await this.#write({ status: 'running', waits: [] });
    await this.#parts.store('storing a workflow event', (store) => store.append(this.key, event, { nowMs, keepMs: 0 }));
  }

  async #write(
    change: WorkflowChange,
    release?: { readonly seen: number; readonly wakeMs?: number | undefined },
  ): Promise<WriteAnswer> {
    const sends = this.#batch.outgoing.length > 0;
    const released = release === undefined ? {} : { release };
    try {
      const answer = await this.#lease.write({ change, reportsInbox: true, ...this.#batch.take(), ...released });
      this.#freshness.written(answer.inboxSeq);
      this.#reporter.written(change, answer.released, release?.wakeMs);
      return answer;
    } finally {
      // Wake the relay even after an error, because the write may have succeeded.
      if (sends) this.#parts.onOutgoing();
    }
  }

  /** Waits for a wake-up or the next due time. */
  async #waitForWork(): Promise<void> {
    if (!this.#batch.isEmpty || this.#heartbeats.needsWrite)
      await this.#write({ status: 'running', waits: this.#waits() });
    // Work that cannot start now must not set the timer, or this loop would spin.
    const mayStart = (command: Command): boolean => !this.#draining && !this.#running.has(command);
    const wakeMs = this.#execution.isOver
      ? undefined
      : nextWakeMs(this.#execution, this.#barrier.delayedUntilMs, mayStart);
    const delayMs = (wakeMs ?? Infinity) - this.#parts.clock.now();
    const timer =
      delayMs === Infinity ? undefined : this.#parts.clock.setTimer(Math.max(0, delayMs), () => this.wake());
    if (!this.#isAwake) await new Promise<void>((resolve) => (this.#wakeUp = resolve));
    this.#isAwake = false;
    this.#wakeUp = undefined;
    timer?.cancel();
    this.#lease.check();
  }

  /** @param starting steps that start as soon as this write completes */
  #waits(starting: readonly Command[] = [], open = this.#execution.open): readonly WorkflowWait[] {
    const waits = describeWaits(open, (command) => this.#running.has(command) || starting.includes(command));
    return this.#heartbeats.addTo(waits, open);
  }

  #abortSteps(reason: Error): void {
    for (const run of this.#running.values()) run.abort(reason);
  }
}

/** Changes collected for the next store write. */
class PendingWrite {
  entries: JournalEntry[] = [];
  consumed: number[] = [];
  outgoing: OutgoingRow[] = [];

  get isEmpty(): boolean {
    return this.entries.length + this.consumed.length + this.outgoing.length === 0;
  }

  /** Empties the batch. A failed write is retried unchanged. */
  take(): Pick<WorkflowWrite, 'entries' | 'consumed' | 'outgoing' | 'attributes'> {
    const { entries, consumed, outgoing } = this;
    this.entries = [];
    this.consumed = [];
    this.outgoing = [];
    const note = entries.map(noteOf).findLast((each) => each?.kind === 'attributes');
    return { entries, consumed, outgoing, ...(note && { attributes: note.attributes }) };
  }
}

/** Log lines written by an activation. */
class ActivationLog {
  readonly #key: WorkflowKey;
  readonly #logger: Logger;

  constructor(key: WorkflowKey, logger: Logger) {
    this.#key = key;
    this.#logger = logger;
  }

  /** Logs a failed attempt or step. Ignores other journal entries. */
  stepEnded(command: Command, entry: JournalEntry): void {
    if (entry.kind !== 'failed' && entry.kind !== 'attempt-failed' && entry.kind !== 'stuck') return;
    if (entry.error.code === 'WORKFLOW_CANCELLED' && command.isCancelled) return;
    const level = entry.kind === 'attempt-failed' ? 'warn' : 'error';
    const what =
      entry.kind === 'stuck'
        ? 'workflow is stuck: a compensation failed permanently; fix the cause, then call resume()'
        : 'workflow step failed';
    const { at, attempts: attempt } = command;
    this.#write(level, what, { step: commandText(command), at, attempt, reason: entry.error.message });
  }

  backingOff(command: Command): void {
    const { attempts, nextMs: untilMs } = command;
    const what = 'workflow is backing off: a step was interrupted repeatedly and may be crashing its workers';
    this.#write('warn', what, { step: commandText(command), attempts, untilMs });
  }

  blocked(problem: Error): void {
    this.#write(
      'error',
      'workflow is blocked: its code is invalid or does not match its history; deploy corrected code',
      { error: problem },
    );
  }

  postponed(version: number): void {
    this.#write('warn', 'workflow postponed: its version is not registered on this worker', { version });
  }

  withheld(signal: string): void {
    const what =
      'workflow signal stays buffered: another promise won the race against its flow.signal() call; await that call again to receive the signal';
    this.#write('warn', what, { signal });
  }

  dropped({ name, eventId }: InboxEvent, reason: string): void {
    const what = 'workflow signal dropped: it does not match the schema';
    this.#write('warn', what, { signal: name, eventId, reason });
  }

  #write(level: 'warn' | 'error', what: string, fields: LogFields): void {
    this.#logger[level](what, { workflow: this.#key.name, id: this.#key.id, ...fields });
  }
}
