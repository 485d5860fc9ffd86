// Converts journal entries to progress events, without side effects.
import { decodeEntry } from '../../core/formats/decoded-entry.js';
import { type CommandKind, type JournalEntry, type MovedDeadline } from '../../core/formats/workflow-journal.js';
import type { WorkflowProgress } from '../../ports/workflow/workflow-progress.js';
import type { WorkflowRecord } from '../../ports/workflow/workflow-store.js';

/** Command details that a journal entry does not contain. */
export interface CommandDetails {
  readonly at: number;
  readonly kind: CommandKind;
  readonly name: string;
  /** When the method issued the command. */
  readonly issuedMs: number;
  /** When the latest attempt started. */
  readonly startedMs?: number | undefined;
  readonly dueMs?: number | undefined;
  readonly attempts: number;
}

export type ProgressRecord = Pick<WorkflowRecord, 'name' | 'id' | 'run' | 'createdMs'>;

/**
 * @param details the command's state before the entry; not needed for `command` entries
 * @returns undefined for a format marker, or if the entry's command is unknown
 */
export function progressOf(
  { name: workflow, id, run, createdMs }: ProgressRecord,
  entry: JournalEntry,
  details: CommandDetails | undefined,
): WorkflowProgress | undefined {
  const about = { workflow, id, run, atMs: entry.atMs };
  switch (entry.kind) {
    case 'command': {
      const { at, command, name, dueMs, format } = entry;
      if (format !== undefined && decodeEntry(entry).kind !== 'patch') return undefined;
      return { ...about, kind: 'asked', at, command, name, ...(dueMs !== undefined && { untilMs: dueMs }) };
    }
    case 'cancelled':
    case 'resumed':
      return { ...about, kind: entry.kind };
    case 'ended': {
      const { status, error, atMs } = entry;
      return { ...about, kind: 'ended', status, durationMs: atMs - createdMs, ...(error !== undefined && { error }) };
    }
    case 'attempt':
    case 'attempt-failed':
    case 'completed':
    case 'failed':
    case 'stuck':
      return details && { ...about, ...toCommandProgress(entry, details) };
  }
}

type CommandEvent = Extract<JournalEntry, { kind: 'attempt' | 'attempt-failed' | 'completed' | 'failed' | 'stuck' }>;

function toCommandProgress(entry: CommandEvent, details: CommandDetails) {
  const command = { at: details.at, command: details.kind, name: details.name };
  const durationMs = entry.atMs - (details.startedMs ?? details.issuedMs);
  const attempt = details.attempts > 0 && details.kind !== 'child' && { attempt: details.attempts };
  switch (entry.kind) {
    case 'attempt': {
      const sent = entry.sent && ({ sent: true } as const);
      return { kind: 'attempt-started', ...command, attempt: entry.attempt, ...sent } as const;
    }
    case 'attempt-failed': {
      const { spent, nextMs, error, isDeferred } = entry;
      return {
        kind: entry.kind,
        ...command,
        attempt: entry.attempt,
        durationMs,
        spent,
        nextMs,
        error,
        ...(isDeferred && { isDeferred }),
      } as const;
    }
    case 'completed': {
      const isLate = details.kind === 'sleep' || entry.timedOut === true;
      const late = isLate && details.dueMs !== undefined && { lateMs: Math.max(0, entry.atMs - details.dueMs) };
      return {
        kind: entry.kind,
        ...command,
        ...attempt,
        durationMs,
        ...late,
        ...(entry.timedOut && ({ timedOut: true } as const)),
      } as const;
    }
    case 'failed':
    case 'stuck':
      return { kind: entry.kind, ...command, ...attempt, durationMs, error: entry.error } as const;
  }
}

/** Derives progress from a journal without running the workflow method. */
export class JournalProgressMapper {
  readonly #detailsByCommandIndex = new Map<number, CommandDetails>();

  /** Returns the progress events for the next entries. */
  toProgressEvents(record: ProgressRecord, entries: readonly JournalEntry[]): readonly WorkflowProgress[] {
    return entries.flatMap((entry) => {
      const progress = progressOf(record, entry, this.#detailsFor(entry));
      this.#updateCommandDetails(entry);
      return progress ?? [];
    });
  }

  /** A moved sleep is late only after its new time. */
  onMoved({ at, dueMs }: MovedDeadline): void {
    const known = this.#detailsByCommandIndex.get(at);
    if (known !== undefined) this.#detailsByCommandIndex.set(at, { ...known, dueMs });
  }

  /** Returns the state of the entry's command. */
  #detailsFor(entry: JournalEntry): CommandDetails | undefined {
    return 'at' in entry ? this.#detailsByCommandIndex.get(entry.at) : undefined;
  }

  #updateCommandDetails(entry: JournalEntry): void {
    if (entry.kind === 'command') {
      const { at, command: kind, name, atMs: issuedMs, dueMs } = entry;
      this.#detailsByCommandIndex.set(at, { at, kind, name, issuedMs, startedMs: undefined, dueMs, attempts: 0 });
    }
    if (entry.kind === 'command' && entry.movedDeadline !== undefined) this.onMoved(entry.movedDeadline);
    const known = this.#detailsFor(entry);
    if (entry.kind === 'attempt' && known !== undefined && known.kind !== 'child') {
      this.#detailsByCommandIndex.set(entry.at, { ...known, startedMs: entry.atMs, attempts: entry.attempt });
    }
  }
}
