// Makes sure that the workflow code sees a cancellation that could not reject the operation it was awaiting.
//
// A turn delivers one result, so the operations of a turn belong to the branches that awaited this result. If a step
// outlives the cancellation, the operations in the turn of its result are therefore rejected in its place.
import { isCancellation, workflowCancelledError } from '../define/workflow-errors.js';
import type { Command } from './command.js';
import { StepCommand } from './commands/step.js';
import type { JournalFormat } from './journal-format.js';
import type { CancellationScope } from './cancellation-scope.js';
import { MAX_REJECTED_CALLS_PER_TURN } from './flow/scopes.js';
import type { EntryOfKind } from '../../core/formats/decoded-entry.js';
import { Rejections } from './rejections.js';

export class Cancellation {
  /** The code has not seen the cancellation, so new operations reject and the method cannot complete. */
  isPendingDelivery = false;
  /** The cancellation prevented `continueAsNew`, so the run has no result of its own. */
  hasPreventedContinueAsNew = false;
  /** The cancellations and timeouts that the code has been given, apart from repeats. */
  requestCount = 0;
  /** Whether a later cancellation or timeout has an effect. It has none in a run that an older release cancelled. */
  isRepeatable = false;
  hasTimedOut = false;
  /** The inbox position of the latest cancel event that took effect. */
  lastSeq: number | undefined;
  readonly rejections: Rejections = new Rejections();
  readonly #controller = new AbortController();
  readonly #format: Pick<JournalFormat, 'has'>;
  #commandsToReject: Command[] = [];
  readonly #awaitedRefusedWaits: Command[] = [];
  #commandCountAtRequest: number | undefined;
  #preventedCallsInTurn = 0;

  constructor(format: Pick<JournalFormat, 'has'>) {
    this.#format = format;
  }

  get isRequested(): boolean {
    return this.requestCount > 0;
  }

  get signal(): AbortSignal {
    return this.#controller.signal;
  }

  /** Call for each entry, before `request`. */
  onEntry({ seq, timeoutMs, isRepeatable }: EntryOfKind<'cancelled'>): void {
    this.lastSeq = seq ?? this.lastSeq;
    this.hasTimedOut ||= timeoutMs !== undefined;
    if (!this.isRequested) this.isRepeatable = isRepeatable === true;
  }

  /** @param commands the number of commands issued so far */
  request(commands: number): void {
    this.#commandCountAtRequest = commands;
    this.requestCount += 1;
    this.#controller.abort(workflowCancelledError());
    this.isPendingDelivery = true;
  }

  /** Call for each open command that the request could not reject. */
  deferUntilSettled(command: Command): void {
    if (this.#format.has('cancelsEveryBranch')) command.oweCancellation();
  }

  /** Call in the turn that delivers the command's result. */
  onCommandSettling(command: Command, error?: Error): void {
    const isCancelledStep = command instanceof StepCommand && command.isCancelled;
    if (command.owesCancellation) this.isPendingDelivery = !isCancellation(error);
    else if (isCancelledStep && isCancellation(error) && this.#format.has('cancellationPersists')) {
      this.isPendingDelivery = false;
    }
  }

  /** Call in the turn in which a scope rejects or a cleanup scope returns. Its work may have outlived the request. */
  onScopeSettling({ owesCancellation }: CancellationScope, error: unknown): void {
    if (owesCancellation) this.isPendingDelivery = !isCancellation(error);
  }

  /** @returns false if a loop keeps catching the rejection without waiting, which would block the event loop */
  preventContinueAsNew(): boolean {
    if (!this.#format.has('cancelsEveryBranch')) this.isPendingDelivery = false;
    this.hasPreventedContinueAsNew = true;
    this.#preventedCallsInTurn += 1;
    return this.#preventedCallsInTurn <= MAX_REJECTED_CALLS_PER_TURN;
  }

  /** Rejects an operation that was issued while the cancellation is pending. */
  queueRejection(command: Command): void {
    if (this.#format.has('cancelsEveryBranch')) return void this.#commandsToReject.push(command);
    this.isPendingDelivery = false;
    command.reject(workflowCancelledError());
  }

  /**
   * Call at the end of a turn. Returns the operations to reject in a turn of their own, so that cleanup code is not
   * intercepted too.
   */
  takeCommandsToReject(): readonly Command[] {
    this.#preventedCallsInTurn = 0;
    if (!this.#format.has('cancelsEveryBranch')) return this.#commandsToReject;
    this.isPendingDelivery = false;
    return this.#commandsToReject.splice(0);
  }

  /** The code returns to a refused wait that lost a race before it could be rejected. */
  onRefusedWaitAwaited(wait: Command): void {
    if (this.isRequested) this.#awaitedRefusedWaits.push(wait);
  }

  /** Call once the run has nothing else to wait for. Until then, such a wait may lose another race, as in cleanup code. */
  takeAwaitedRefusedWaits(): readonly Command[] {
    return this.#awaitedRefusedWaits.splice(0);
  }

  /** In older formats, the method is assumed to wait for a running step if the rejections caused no new command. */
  onCommandsRejected(commands: number, open: readonly Command[]): void {
    if (this.#format.has('cancelsEveryBranch') || !this.#format.has('cancellationPersists')) return;
    if (commands === this.#commandCountAtRequest && open.some(({ kind }) => kind === 'step')) {
      this.isPendingDelivery = true;
    }
  }
}
