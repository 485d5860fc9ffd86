// Journals and snapshots for tests that need an exact history.
import {
  createFormatVersionEntry,
  type CommandEntry,
  type CommandKind,
  type JournalEntry,
  type WorkflowStatus,
} from '../../../src/core/formats/workflow-journal.js';
import type { WorkflowEvent, WorkflowRecord, WorkflowSnapshot } from '../../../src/ports/workflow/workflow-store.js';
import { storedRecord } from './stored-workflows.js';

type Entry<Kind> = Extract<JournalEntry, { kind: Kind }>;

export const DECLINED = { name: 'Error', message: 'declined' };
export const TIMED_OUT = { name: 'WorkflowError', message: 'timed out', code: 'WORKFLOW_STEP_TIMED_OUT' };

export function issued(at: number, command: CommandKind, name: string, fields: object = {}): CommandEntry {
  return { kind: 'command', at, command, name, atMs: 0, ...fields };
}

export function attempted(at: number, fields: Partial<Entry<'attempt'>> = {}): Entry<'attempt'> {
  return { kind: 'attempt', at, attempt: 1, atMs: 0, ...fields };
}

export function retried(at: number, fields: Partial<Entry<'attempt-failed'>> = {}): Entry<'attempt-failed'> {
  return { kind: 'attempt-failed', at, attempt: 1, atMs: 0, spent: true, nextMs: 0, error: DECLINED, ...fields };
}

export function completed(at: number, fields: Partial<Entry<'completed'>> = {}): Entry<'completed'> {
  return { kind: 'completed', at, atMs: 0, ...fields };
}

export function failed(at: number, fields: Partial<Entry<'failed'>> = {}): Entry<'failed'> {
  return { kind: 'failed', at, atMs: 0, error: DECLINED, ...fields };
}

export function marker(fields: Partial<CommandEntry> = {}): CommandEntry {
  return { ...createFormatVersionEntry(4, 0), ...fields };
}

export function signalEvent(eventId: string, name = 'go'): WorkflowEvent {
  return { kind: 'signal', name, eventId };
}

/** The events take the positions 1, 2 and so on. */
export function builtRun(
  status: WorkflowStatus,
  journal: readonly JournalEntry[] = [],
  events: readonly WorkflowEvent[] = [],
  fields: Partial<WorkflowRecord> = {},
): WorkflowSnapshot {
  const inbox = events.map((event, i) => ({ ...event, seq: i + 1, atMs: i + 1 }));
  return { record: storedRecord('job', 1, { id: 'a', status, ...fields }), journal, inbox };
}
