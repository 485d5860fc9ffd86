// The start of a child workflow, or a wait for the result of another workflow.
import type { StandardSchemaV1 } from '@standard-schema/spec';
import type {
  CommandEntry,
  CompensationWord,
  JournalEntry,
  JournalError,
} from '../../../core/formats/workflow-journal.js';
import { childFailedError } from '../../define/recorded-error.js';
import { Command, type CommandContext } from '../command.js';
import type { ChildWorkflowSpec, ResolvedCompensation } from '../command-specs.js';
import { shortHash } from '../../values/run-values.js';

export class ChildCommand extends Command {
  readonly kind = 'child';
  readonly child: ChildWorkflowSpec;
  /** Issued while a retry or fork was still receiving reused results, so the start is not sent with the command. */
  isStartDeferred = false;
  /** When the child was told to cancel. */
  cancelledMs: number | undefined;
  #isAwaitedBySaga = false;
  /** The latest start that was not sent with the command. */
  #resent: Extract<JournalEntry, { kind: 'attempt' }> | undefined;

  constructor(at: number, name: string, child: ChildWorkflowSpec, context: CommandContext) {
    super(at, name, context);
    this.child = child;
  }

  entryFields(): Partial<CommandEntry> {
    const { id, awaits, input } = this.child;
    if (awaits === 'result') return { awaits };
    return {
      child: id,
      ...(this.context.has('recordsDecisions') && { inputHash: shortHash(input) }),
      ...(awaits && { awaits }),
    };
  }

  toFailure(error: JournalError): Error {
    return childFailedError(this.child.name, error);
  }

  override get isAwaitedBySaga(): boolean {
    return this.#isAwaitedBySaga;
  }

  override get endsWithGracePeriod(): boolean {
    return this.isAwaitedBySaga;
  }

  override get attempts(): number {
    return this.#resent?.attempt ?? 0;
  }

  override get awaits(): CommandEntry['awaits'] {
    return this.child.awaits;
  }

  override get compensate(): ResolvedCompensation | undefined {
    return this.child.compensate;
  }

  override get word(): CompensationWord | undefined {
    return this.child.word;
  }

  override get resultSchema(): StandardSchemaV1 | undefined {
    return this.child.resultSchema;
  }

  override get isWait(): boolean {
    return this.child.awaits === 'result';
  }

  /** Whether the child's work belongs to its parent's saga. */
  get isPartOfSaga(): boolean {
    return this.child.awaits === undefined && this.child.word !== 'unnecessary';
  }

  /** Whether the run has told the child to cancel, and waits for its end. */
  get isStopped(): boolean {
    return this.cancelledMs !== undefined && !this.isAbandoned;
  }

  /** When the start, or the request for the result, was last sent. */
  get sentMs(): number {
    return this.#resent?.atMs ?? this.issuedMs;
  }

  /** Whether the command starts a child, and that start has been sent or goes out with the command. */
  get hasStartedChild(): boolean {
    return !this.isWait && (!this.isStartDeferred || this.attempts > 0);
  }

  onAttemptStarted(entry: Extract<JournalEntry, { kind: 'attempt' }>): void {
    this.#resent = entry;
  }

  awaitForSaga(): void {
    this.#isAwaitedBySaga = true;
  }
}

export function isChild(command: Command | undefined): command is ChildCommand {
  return command instanceof ChildCommand;
}
