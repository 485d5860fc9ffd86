// The local step attempts of one activation: starts and aborts them, and collects their ends.
import type { JournalEntry, WorkflowWait } from '../../../core/records/workflow-journal.js';
import { workflowCancelledError } from '../../define/workflow-errors.js';
import type { StoredChunk } from '../../events/stream-items.js';
import { idempotencyKeyOf } from '../../events/workflow-ids.js';
import type { Command } from '../../replay/command.js';
import type { StepSpec } from '../../replay/command-specs.js';
import type { StepCommand } from '../../replay/commands/step.js';
import type { Execution } from '../../replay/execution.js';
import { annotate, attemptEntry } from '../../replay/new-entries.js';
import type { AttemptEnd } from '../../replay/step-end.js';
import type { ActivationDependencies } from '../../base/activation-dependencies.js';
import type { ActivationReporter } from '../leased/activation-reporter.js';
import { describeWaits } from '../commands/new-commands.js';
import { StepHeartbeats } from '../commands/step-heartbeats.js';
import { withPlugins, type StepFunction } from '../../steps/step-plugins.js';
import { StepRun } from '../commands/step-run.js';
import { TransactionalStepRun } from '../commands/transactional-step-run.js';
import type { StopReason } from '../../../core/outcome/stop-reason.js';

type Dependencies = Pick<
  ActivationDependencies,
  'clock' | 'logger' | 'random' | 'effectStores' | 'stubFor' | 'aroundStep' | 'stepSlots' | 'trouble'
>;

interface StepListener {
  /** Also called if another workflow's attempt frees a slot. */
  onAttemptEnd(): void;
  /** Called when a heartbeat should be written. */
  onHeartbeat(): void;
  onStopIgnored(command: StepCommand, reason: StopReason): void;
  /** Adds `write` to the argument of a step function. */
  withStreams(command: StepCommand, work: StepFunction, copies: StoredChunk[] | undefined): StepFunction;
  writeChunksAgain(command: StepCommand, chunks: readonly StoredChunk[]): void;
  holdsLease(): boolean;
  readonly suspendLeaseExpiry: () => () => void;
}

export class RunningSteps {
  readonly heartbeats: StepHeartbeats = new StepHeartbeats();
  readonly #deps: Dependencies;
  readonly #reporter: ActivationReporter;
  readonly #listener: StepListener;
  readonly #runs = new Map<StepCommand, StepRun | TransactionalStepRun>();
  readonly #finished: { readonly command: StepCommand; readonly end: AttemptEnd }[] = [];
  /** Steps with `onCancel: 'rerun'` that a cancellation has aborted. */
  #rerunning: Set<StepCommand> | undefined;
  #slotCount = 0;
  readonly #onFreeSlot = (): void => this.#listener.onAttemptEnd();

  constructor(deps: Dependencies, reporter: ActivationReporter, listener: StepListener) {
    this.#deps = deps;
    this.#reporter = reporter;
    this.#listener = listener;
  }

  /** An attempt counts as running until its end is taken. */
  get isEmpty(): boolean {
    return this.#runs.size === 0;
  }

  get hasFinishedAttempt(): boolean {
    return this.#finished.length > 0;
  }

  has(command: StepCommand): boolean {
    return this.#runs.has(command);
  }

  get waitsForSlot(): boolean {
    return this.#deps.stepSlots.isWaiting(this.#onFreeSlot);
  }

  /** Call before recording an attempt. */
  tryTakeSlot(): boolean {
    const isTaken = this.#deps.stepSlots.tryTake(this.#slotCount === 0, this.#onFreeSlot);
    if (isTaken) this.#slotCount += 1;
    return isTaken;
  }

  /** @param kept @default one for each running attempt */
  releaseSlots(kept: number = this.#runs.size): void {
    this.#deps.stepSlots.release(this.#slotCount - kept, this.#onFreeSlot);
    this.#slotCount = kept;
  }

  /** The entry that must be stored before `start`. */
  nextAttemptEntry({ at, attempts, step }: StepCommand, atMs: number): JournalEntry {
    const entry = { kind: 'attempt', at, attempt: attempts + 1, atMs } as const;
    return step.effects === undefined ? entry : { ...entry, recordedUntilMs: atMs + this.#deps.effectStores.ttlMs };
  }

  start(execution: Execution, command: StepCommand): void {
    const stub = this.#deps.stubFor(execution.record, command);
    const run = this.#createRun(execution, command, stub?.replacesFunction === true ? undefined : command.step.effects);
    this.#runs.set(command, run);
    this.#deps.trouble.onStepAlive(execution.record, command);
    const copies = run instanceof TransactionalStepRun ? run.chunks : undefined;
    const work = this.#listener.withStreams(command, stub ?? command.step.run ?? (() => undefined), copies);
    run.start(
      this.#reporter.wrapWithObserver(command, withPlugins(this.#deps.aroundStep, execution, command, work)),
      idempotencyKeyOf(execution, command.at),
      this.heartbeats,
      () => {
        this.#reporter.onStepHeartbeat(command);
        this.#deps.trouble.onStepAlive(execution.record, command);
        this.#listener.onHeartbeat();
      },
    );
  }

  #createRun(execution: Execution, command: StepCommand, store: StepSpec['effects']): StepRun | TransactionalStepRun {
    const onEnd = (end: AttemptEnd): void => {
      this.#deps.trouble.onStepEnded(command);
      this.#finished.push({ command, end: execution.hasMisusedFlow ? { kind: 'misused-flow' } : end });
      this.#listener.onAttemptEnd();
    };
    const onStopIgnored = (reason: StopReason): void => this.#listener.onStopIgnored(command, reason);
    if (store === undefined) return new StepRun(command, this.#deps.clock, onEnd, onStopIgnored);
    const mayCommit = (): boolean => this.#listener.holdsLease() && !execution.hasMisusedFlow;
    const writeAgain = (chunks: readonly StoredChunk[]): void => this.#listener.writeChunksAgain(command, chunks);
    const host = { deps: this.#deps, record: execution.record, writeAgain, mayCommit, onEnd, onStopIgnored };
    return new TransactionalStepRun(command, store, { ...host, suspendLeaseExpiry: this.#listener.suspendLeaseExpiry });
  }

  /** Returns the entry of the oldest finished attempt, unless it stays in doubt or the run has stopped waiting for it. */
  takeFinishedAttempt(execution: Execution): JournalEntry | undefined {
    const finished = this.#finished.shift();
    if (finished === undefined || !this.#runs.delete(finished.command)) return undefined;
    const { clock, random } = this.#deps;
    const ended = attemptEntry(execution, finished.command, finished.end, { nowMs: clock.now(), random });
    const entry = ended && annotate(execution, ended);
    this.#reporter.onStepEnded(finished.command, entry);
    const progress = this.heartbeats.get(finished.command)?.progress ?? finished.command.keptProgress;
    return entry?.kind === 'failed' && progress !== undefined ? { ...entry, progress } : entry;
  }

  /** The workflow was cancelled or has timed out. Compensations keep running. */
  cancelAll(): void {
    for (const command of this.#runs.keys())
      if (command.kind === 'step') this.#cancel(command, workflowCancelledError());
  }

  /** Aborts a step that its scope or the end of the run has stopped, and forgets it if nothing awaits its result. */
  stop(command: StepCommand): void {
    this.#cancel(command, command.stopReason ?? workflowCancelledError());
    if (command.state !== 'open' && this.#runs.delete(command)) this.#reporter.onStepEnded(command, undefined);
  }

  stopAll(reason: StopReason, error: Error): void {
    for (const [command, run] of this.#runs) {
      this.#deps.trouble.onStepEnded(command);
      run.stop(reason, error);
    }
  }

  /** @param starting steps that start as soon as these waits are stored */
  describeWaits(open: readonly Command[], starting: readonly StepCommand[] = []): readonly WorkflowWait[] {
    const waits = describeWaits(open, (command) => this.#runs.has(command) || starting.includes(command));
    return this.heartbeats.attachToWaits(waits, open);
  }

  #cancel(command: StepCommand, reason: Error): void {
    if (command.isCleanup && command.state === 'open') return;
    const run = this.#runs.get(command);
    if (run !== undefined && command.step.rerunsOnCancel === true && command.state === 'open') {
      // Aborting the rerun too would only start it over, after a crash backoff.
      if (this.#rerunning?.has(command) === true) return;
      (this.#rerunning ??= new Set()).add(command);
    }
    run?.stop('cancellation', reason);
  }
}
