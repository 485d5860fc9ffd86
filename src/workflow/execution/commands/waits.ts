// Sleeps, signal waits, callbacks and conditions. They have no side effects, so anything may stop them.
import type { StandardSchemaV1 } from '@standard-schema/spec';
import type {
  CommandAwaits,
  CommandEntry,
  JournalEntry,
  JournalError,
  MovedDeadline,
} from '../../../core/formats/workflow-journal.js';
import { stepFailedError } from '../../define/recorded-error.js';
import { Command, type CommandContext } from '../command.js';
import type { CallbackSpec, SignalWork, SleepWork } from '../command-specs.js';

abstract class WaitCommand<Work> extends Command {
  readonly work: Work;

  constructor(at: number, name: string, work: Work, context: CommandContext) {
    super(at, name, context);
    this.work = work;
  }

  toFailure(error: JournalError): Error {
    return stepFailedError(this.name, error);
  }

  override get isWait(): boolean {
    return true;
  }
}

export class SleepCommand extends WaitCommand<SleepWork> {
  readonly kind = 'sleep';
  /** The latest move, by a wake or because this is the deadline of a delayed scope. */
  moved: MovedDeadline | undefined;
  /** In a retry or fork, the time to which a wake has moved the sleep in an earlier run. */
  keptDueMs: number | undefined;

  override get dueMs(): number | undefined {
    return this.moved?.dueMs ?? super.dueMs;
  }

  entryFields(atMs: number): Partial<CommandEntry> {
    const { until } = this.work;
    return { dueMs: this.keptDueMs ?? (until instanceof Date ? until.getTime() : atMs + until) };
  }

  override get isDeadline(): boolean {
    return this.work.expire !== undefined;
  }

  /** When the grace period of the timer's scope ends, or Infinity. Nothing may delay the timer beyond this time. */
  get graceEndMs(): number {
    const { graceMs = Infinity, endsGracePeriod } = this.work;
    return (this.dueMs ?? Infinity) + (endsGracePeriod ? 0 : graceMs);
  }

  /** The result of a scope's deadline says how much of its grace period is left, if it has one. */
  firedEntry(atMs: number): JournalEntry {
    const entry = { kind: 'completed', at: this.at, atMs } as const;
    return this.work.graceMs === undefined ? entry : { ...entry, value: Math.max(0, this.graceEndMs - atMs) };
  }

  override resolve(value: unknown): void {
    super.resolve(value);
    if (this.stopReason === undefined) this.work.expire?.(value as number | undefined);
  }
}

export class SignalCommand extends WaitCommand<SignalWork> {
  readonly kind = 'signal';

  entryFields(atMs: number): Partial<CommandEntry> {
    const { timeoutMs } = this.work;
    const { awaits } = this;
    return {
      ...(timeoutMs !== undefined && { dueMs: atMs + timeoutMs }),
      ...(awaits !== undefined && { awaits }),
    };
  }

  override get awaits(): CommandAwaits {
    return this.work.condition === undefined ? this.work.awaits : 'condition';
  }

  override get resultSchema(): StandardSchemaV1 | undefined {
    return this.work.schema;
  }
}

export type CallbackCommand = SignalCommand & { readonly work: { readonly callback: CallbackSpec } };

/** Whether the command is a callback that an answer can still reach. */
export function isOpenCallback(command: Command): command is CallbackCommand {
  return command.awaits === 'callback' && command.state === 'open' && command.stopReason === undefined;
}

/** In journal formats 1 to 3, a patch is a command that settles at once. */
export class PatchCommand extends WaitCommand<undefined> {
  readonly kind = 'patched';

  entryFields(): undefined {
    return undefined;
  }
}
