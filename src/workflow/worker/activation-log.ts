// Log lines written by an activation.
import type { JournalEntry } from '../../core/records/workflow-journal.js';
import type { LogFields, Logger } from '../../ports/logger.js';
import type { InboxEvent, WorkflowKey } from '../../ports/workflow-store.js';
import type { Command } from '../replay/command.js';
import { commandText } from '../replay/command.js';

export class ActivationLog {
  readonly #key: WorkflowKey;
  readonly #logger: Logger;

  constructor(key: WorkflowKey, logger: Logger) {
    this.#key = key;
    this.#logger = logger;
  }

  /** Logs a failed attempt or step. Ignores other journal entries. */
  stepEnded(command: Command, entry: JournalEntry): void {
    if (entry.kind !== 'failed' && entry.kind !== 'attempt-failed' && entry.kind !== 'stuck') return;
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

  dropped({ name, eventId }: InboxEvent, reason: string): void {
    const what = 'workflow signal dropped: it does not match the schema';
    this.#write('warn', what, { signal: name, eventId, reason });
  }

  #write(level: 'warn' | 'error', what: string, fields: LogFields): void {
    this.#logger[level](what, { workflow: this.#key.name, id: this.#key.id, ...fields });
  }
}
