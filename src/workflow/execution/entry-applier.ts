// Applies one journal entry to a run: updates the entry's command and the workflow's time, and gives the code a turn if
// the entry is an event. Replayed and new entries take the same path, so both behave alike.
import type { ErrorSubcode } from '../../core/base/error-subcodes.js';
import { historyMismatchText } from '../../core/base/released-texts.js';
import { isObservable } from '../../core/handler/discarded-observable.js';
import { MISTAKE_WARNINGS } from '../../core/handler/mistake-warnings.js';
import { decodeMarker, type Marker } from '../../core/formats/decoded-entry.js';
import type {
  CommandEntry,
  HandledSignal,
  JournalEntry,
  JournalNote,
  UpdateRequest,
} from '../../core/formats/workflow-journal.js';
import type { WorkflowRecord } from '../../ports/workflow/workflow-store.js';
import { watchLostGetters } from '../define/lost-getters.js';
import type { ValidationResult } from '../define/runnable-workflow.js';
import { isCancellation, replayDivergedError, workflowCancelledError } from '../define/workflow-errors.js';
import { updateAnswersIn } from '../storage/events/update-events.js';
import type { Cancellation } from './cancellation.js';
import type { CodeRunner } from './code-runner.js';
import { describeCommand, type Command } from './command.js';
import type { CommandList } from './command-list.js';
import type { CommandSettler } from './command-settler.js';
import { isChild } from './commands/child.js';
import { isStep, type StepCommand } from './commands/step.js';
import { SleepCommand } from './commands/waits.js';
import type { FailureCauses } from './failure-causes.js';
import type { JournalFormat } from './journal-format.js';
import { findListChange } from './flow/map-items.js';
import type { Maps } from './flow/map-steps.js';
import type { Mistakes } from './mistakes.js';
import type { Patches } from './flow/patches.js';
import { readStoredValue, type ReceivedValues } from './received-values.js';
import type { RunLifecycle } from './run-lifecycle.js';
import type { RunParts } from './run-parts.js';
import type { RunRules } from './run-rules.js';
import type { RunEnding } from './run-state.js';
import type { CancellationScopes } from './flow/scopes.js';
import type { SignalHandlers } from './flow/signal-handlers.js';
import type { StreamWrites } from './flow/stream-writes.js';
import { startsTurn } from './turns.js';
import type { Updates } from './flow/updates.js';
import type { WorkflowLog } from './flow/workflow-log.js';

/** Average memory per entry, including the command and its promise but not the result. */
const ESTIMATED_ENTRY_BYTES = 500;

interface ApplierHost {
  readonly record: WorkflowRecord;
  readonly commands: readonly Command[];
  readonly open: readonly Command[];
  readonly ending: RunEnding | undefined;
  readonly log: WorkflowLog;
  readonly maps: Maps;
  readonly mistakes: Mistakes;
  readonly patches: Patches;
  readonly scopes: CancellationScopes;
  readonly settler: CommandSettler;
  readonly signalHandlers: SignalHandlers;
  readonly streams: StreamWrites;
  readonly updates: Updates;
  readonly values: ReceivedValues;
  problem: Error | undefined;
  block(sentence: string, subcode?: ErrorSubcode): void;
}

export class EntryApplier {
  /** Set when the replay begins. */
  rules: RunRules | undefined;
  entriesLeftToReplay = 0;
  /** The number of events that the code has received. */
  turn = 0;
  /** The value of `flow.now()`. */
  nowMs: number;
  /** The journal notes that a worker has warned of code that runs long after a deadline. */
  wasReportedOverdue = false;
  readonly #host: ApplierHost;
  readonly #code: CodeRunner;
  readonly #format: JournalFormat;
  readonly #commandList: CommandList;
  readonly #cancellation: Cancellation;
  readonly #lifecycle: RunLifecycle;
  readonly #failureCauses: FailureCauses;
  #entryCount = 0;
  #estimatedPayloadBytes = 0;

  constructor(host: ApplierHost, parts: RunParts, code: CodeRunner) {
    this.nowMs = host.record.runStartedMs;
    this.#host = host;
    this.#code = code;
    this.#format = parts.format;
    this.#commandList = parts.commandList;
    this.#cancellation = parts.cancellation;
    this.#lifecycle = parts.lifecycle;
    this.#failureCauses = parts.failureCauses;
  }

  get entryCount(): number {
    return this.#entryCount;
  }

  /** Estimated memory use: a fixed cost per entry plus the serialized results. */
  get bytes(): number {
    return this.#entryCount * ESTIMATED_ENTRY_BYTES + this.#estimatedPayloadBytes;
  }

  /** Returns a promise only if the code runs. */
  apply(entry: JournalEntry): Promise<void> | undefined {
    this.rules?.earlierRun?.applied(entry);
    if (startsTurn(entry)) this.rules?.randomValues.beginTurn(++this.turn, this.rules.keptTurns?.turn);
    if (this.#isStopFromOlderRelease(entry)) this.#commandList.withdrawReopenedWaits();
    const marker = decodeMarker(entry);
    if (marker !== undefined) {
      this.#format.applyFormatMarker(marker.format);
      return this.#applyMarker(marker);
    }
    this.#entryCount += 1;
    if (entry.kind === 'completed' && entry.value !== undefined) {
      this.#estimatedPayloadBytes += JSON.stringify(entry.value).length;
    }
    if (entry.kind !== 'command') this.nowMs = Math.max(this.nowMs, this.#timeOf(entry));
    if (entry.kind === 'cancelled') return this.#code.runWithCancellation(() => this.#code.cancel(entry));
    if (entry.kind === 'resumed') for (const step of this.#host.open.filter(isStep)) step.onResumed();
    else if (entry.kind !== 'ended') return this.#applyEntryToCommand(entry);
    return undefined;
  }

  /** The time that an entry gives `flow.now()`. Work that a retry keeps has seen the times of the earlier run. */
  #timeOf(entry: Exclude<JournalEntry, CommandEntry>): number {
    const keptTurns = this.rules?.keptTurns;
    if (keptTurns !== undefined && (entry.kind === 'attempt' || entry.kind === 'attempt-failed')) return -Infinity;
    return ('keptMs' in entry ? entry.keptMs : undefined) ?? keptTurns?.turn?.keptMs ?? entry.atMs;
  }

  /** Releases before format 5 did not reopen the loser of a race, so their cancellations and deadlines passed it by. */
  #isStopFromOlderRelease(entry: JournalEntry): boolean {
    const isDeadline = entry.kind === 'completed' && this.#host.commands[entry.at]?.isDeadline === true;
    return (isDeadline || entry.kind === 'cancelled') && !this.#format.has('reopensRaceLosers');
  }

  #applyMarker(marker: Marker): Promise<void> | undefined {
    if (marker.kind === 'rejected-step') this.#cancellation.rejections.recordedSteps += 1;
    if (marker.kind === 'rejected-operation') this.#cancellation.rejections.recordedOthers += 1;
    if (marker.kind === 'streamed') this.#host.streams.onRecorded(marker);
    const command = 'at' in marker ? this.#host.commands[marker.at] : undefined;
    if (isStep(command)) this.#applyMarkerToStep(marker, command);
    if (marker.kind === 'moved-deadline' && command instanceof SleepCommand) command.moved = marker;
    return marker.kind === 'note' ? this.#applyJournalNote(marker.note, marker.atMs) : undefined;
  }

  #applyMarkerToStep(marker: Marker, step: StepCommand): void {
    if (marker.kind === 'extended-timeout') step.onTimeoutExtended(marker.dueMs);
    if (marker.kind === 'receipt') step.requests.onReceipt(marker);
    if (marker.kind === 'asks-again') step.onAskingAgain();
    if (marker.kind === 'messages') {
      step.onMessagesRecorded(marker);
      this.#estimatedPayloadBytes += JSON.stringify(marker).length;
    }
  }

  #applyJournalNote(note: JournalNote, atMs: number): Promise<void> | undefined {
    this.#entryCount += 1;
    this.#estimatedPayloadBytes += JSON.stringify(note).length;
    if (note.kind === 'answers') this.#host.updates.recorded(note.answers);
    if (note.kind === 'scope') this.#host.scopes.noteRecorded();
    if (note.kind === 'signal') return this.#handleSignal(note, atMs);
    if (note.kind === 'overdue') this.#onOverdue(note.at, atMs);
    return note.kind === 'update' ? this.#handleUpdate(note, atMs) : undefined;
  }

  #onOverdue(at: number | undefined, atMs: number): void {
    const command = this.#host.commands[at ?? -1];
    if (isStep(command)) command.onOverdue(atMs);
    else this.wasReportedOverdue = true;
  }

  #blockForRecordedValue(subject: string, reader: 'its schema' | 'the code', problem: string): void {
    this.#host.block(`recorded ${subject} no longer matches ${reader}: ${problem}`, 'RECORDED_VALUE_MISMATCH');
  }

  async #handleUpdate(note: UpdateRequest, atMs: number): Promise<void> {
    const input = await this.#host.values.read(note);
    if ('problem' in input) {
      this.#blockForRecordedValue(`update ${JSON.stringify(note.name)}`, 'its schema', input.problem);
      return;
    }
    this.nowMs = Math.max(this.nowMs, note.keptMs ?? atMs);
    await this.#code.runHandler(() => this.#host.updates.run(note, input.value));
  }

  async #handleSignal(signal: HandledSignal, atMs: number): Promise<void> {
    const { name, keptMs, freedItem } = signal;
    if (freedItem !== undefined) return this.#code.runUntilWaiting(() => this.#host.maps.freeSlot(freedItem));
    const payload = this.#host.signalHandlers.handlers.has(name)
      ? await this.#host.values.read(signal)
      : { problem: 'the code registered no handler for it' };
    if ('problem' in payload) {
      this.#blockForRecordedValue(`signal ${JSON.stringify(name)}`, 'the code', payload.problem);
      return;
    }
    this.nowMs = Math.max(this.nowMs, keptMs ?? atMs);
    // The main line receives a cancellation itself, and may handle it.
    const onError = (error: unknown): void =>
      this.#cancellation.isRequested && isCancellation(error) ? undefined : this.#code.onThrown(error);
    const onResult = (result: unknown): void => {
      if (isObservable(result)) {
        this.#host.log.createLogger().warn(MISTAKE_WARNINGS.observableOfSignalHandler, { signal: name });
      }
    };
    await this.#code.runHandler(() => this.#host.signalHandlers.run(name, payload.value, onResult, onError));
  }

  #applyEntryToCommand(
    entry: Exclude<JournalEntry, { kind: 'cancelled' | 'resumed' | 'ended' }>,
  ): Promise<void> | undefined {
    const command = entry.kind === 'command' ? this.#requireCommand(entry) : this.#host.commands[entry.at];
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
        if (isStep(command)) command.onStuck(entry);
        return undefined;
      case 'completed':
        return this.#completeCommand(command, entry);
      case 'failed':
        return this.#failCommand(command, entry);
    }
  }

  #failCommand(command: Command, entry: Extract<JournalEntry, { kind: 'failed' }>): Promise<void> {
    if (isStep(command)) command.onFailed(entry.late);
    this.#noteLeftWork(command, entry);
    // An operator who gives up on a rerun does not turn the cancellation into a failure.
    const isRerunGivenUp = entry.isFailedByHand === true && isStep(command) && command.owesCancellation;
    if (isRerunGivenUp && command.context.sagaRule.adopt()) command.awaitForSaga();
    const isOwnCancellation =
      command.endsAsCancelled || (entry.error.code === 'WORKFLOW_CANCELLED' && !entry.isForeign && !command.isWait);
    const error = command.stopReason ?? (isOwnCancellation ? workflowCancelledError() : command.toFailure(entry.error));
    if (command.stopReason === undefined) this.#failureCauses.add(error, command.at);
    if (entry.isValueRejected === true && !isOwnCancellation && command.stopReason === undefined) {
      this.#host.mistakes.addRejection(error, command);
    }
    return this.#code.runWithCancellation(() => this.#host.settler.fail(command, error));
  }

  #noteLeftWork(command: Command, entry: Extract<JournalEntry, { kind: 'failed' }>): void {
    const { compensations } = this.#host.settler;
    const { unknownEffect, hasCompensations, isRefusal, error } = entry;
    if (entry.hasIrreversibleWork === true) return this.#passPointOfNoReturn(command, entry);
    if (hasCompensations === true) compensations.addFailedChild(command);
    else if (isChild(command) && error.code === 'WORKFLOW_TERMINATED') compensations.addChildWithoutReport(command);
    if (unknownEffect !== undefined) compensations.unknownEffects.onFailed(command, unknownEffect, error);
    else if (isRefusal === true) compensations.unknownEffects.onRefused(command);
  }

  /** The journal decides what cannot be undone, because a deploy may have changed the option since. */
  #noteDoneWork(command: Command, entry: Extract<JournalEntry, { kind: 'completed' }>, value: unknown): void {
    if (entry.hasIrreversibleWork === true) return this.#passPointOfNoReturn(command, entry);
    if (entry.shared === true) return;
    const { compensations } = this.#host.settler;
    compensations.add(command, value, entry.hasCompensations);
    // Once its cancellation has arrived, a run knows by itself which steps that has overtaken.
    const mayHaveMissedStop = isStep(command) && !this.#cancellation.isRequested;
    if (mayHaveMissedStop) compensations.unknownEffects.onStepCompleted(command, entry.keptMs ?? entry.atMs);
    if (entry.unknownEffect !== undefined) compensations.unknownEffects.onChildCompleted(command, entry.unknownEffect);
  }

  #passPointOfNoReturn(command: Command, { kind }: JournalEntry): void {
    this.#format.require('pointOfNoReturn');
    this.#host.settler.pointOfNoReturn.pass(command, kind === 'completed');
  }

  #onAttemptFailed(
    command: StepCommand,
    entry: Extract<JournalEntry, { kind: 'attempt-failed' }>,
  ): Promise<void> | undefined {
    command.onAttemptFailed(entry);
    switch (command.applyEarlierStop()) {
      case 'end':
        return this.#code.runWithCancellation(() =>
          this.#host.settler.fail(command, command.stopReason ?? workflowCancelledError()),
        );
      case 'await-reply':
        return undefined;
      case 'retry':
        // The end of the turn withdraws the step of a run that is ending.
        return this.#lifecycle.acceptsCommands ? undefined : this.#code.runUntilWaiting();
    }
  }

  #completeCommand(command: Command, entry: Extract<JournalEntry, { kind: 'completed' }>): Promise<void> | undefined {
    if (isStep(command)) command.onCompleted(entry);
    if (isStep(command) && command.question !== undefined) this.#onQuestionAnswered(command);
    if (command.awaits === 'callback') this.#host.updates.recorded(updateAnswersIn(entry));
    if (entry.parsed === undefined && command.resultSchema === undefined) {
      return this.#deliverResult(command, entry, readStoredValue(entry.value));
    }
    return this.#host.values.read(entry).then((checked) => this.#deliverResult(command, entry, checked));
  }

  #onQuestionAnswered(answered: StepCommand): void {
    const next = this.#host.open.filter(isStep).find((each) => each !== answered && each.question !== undefined);
    next?.onOtherQuestionAnswered();
  }

  #deliverResult(
    command: Command,
    entry: Extract<JournalEntry, { kind: 'completed' }>,
    checked: ValidationResult,
  ): Promise<void> | undefined {
    if ('problem' in checked) {
      this.#blockForRecordedValue(describeCommand(command), 'its schema', checked.problem);
      return undefined;
    }
    const listChange = findListChange(command, entry);
    if (listChange !== undefined) {
      this.#host.block(listChange);
      return undefined;
    }
    const { value } = checked;
    if (entry.lostGetters !== undefined) {
      watchLostGetters(value, entry.lostGetters, (name) => this.#host.mistakes.onLostMemberRead(command, name));
    }
    const { settler } = this.#host;
    this.#noteDoneWork(command, entry, value);
    if (isChild(command) && command.endsAsCancelled) {
      return this.#code.runWithCancellation(() => settler.fail(command, workflowCancelledError()));
    }
    this.#cancellation.onCommandSettling(command);
    return this.#code.runUntilWaiting(() => command.resolve(value));
  }

  #requireCommand(entry: CommandEntry): Command | undefined {
    if (this.#host.commands[entry.at] === undefined) this.#host.patches.skipRemoved?.();
    const command = this.#host.commands[entry.at];
    if (command === undefined) this.#host.problem ??= this.#missingCommandError(entry);
    return command;
  }

  #missingCommandError(entry: CommandEntry): Error {
    const was = describeCommand({ kind: entry.command, name: entry.name });
    const now =
      this.#host.ending === undefined ? 'the workflow code waits for something else' : 'the workflow code has ended';
    return replayDivergedError(historyMismatchText(`${was}, but ${now} (command ${entry.at})`));
  }
}
