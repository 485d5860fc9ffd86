// Records and journals for filling a store without running workflows.
import type { JournalEntry } from '../../../src/core/formats/workflow-journal.js';
import type { RestoredWorkflow, WorkflowRecord } from '../../../src/ports/workflow/workflow-store.js';

/** Recent enough that no worker purges the records. */
export const FIRST_MS: number = Date.now() - 3_600_000;

/** Higher numbers are newer. */
export function storedRecord(name: string, number: number, fields: Partial<WorkflowRecord> = {}): WorkflowRecord {
  const createdMs = FIRST_MS + number;
  const times = { createdMs, runStartedMs: createdMs, endedMs: createdMs + 1 };
  const constant = { version: 1, run: 1, seed: 'seed', attributes: {}, waits: [] };
  return { name, id: `w-${number}`, status: 'completed', ...times, ...constant, ...fields };
}

export function longHistory(record: WorkflowRecord, steps: number): RestoredWorkflow {
  const journal = Array.from({ length: steps }, (_, at): JournalEntry[] => {
    const atMs = record.createdMs + at * 10;
    return [
      { kind: 'command', at, atMs, command: 'step', name: `page ${at}` },
      { kind: 'attempt', at, atMs, attempt: 1 },
      { kind: 'completed', at, atMs: atMs + 10, value: `result ${at}` },
    ];
  }).flat();
  return { record: { ...record, endedMs: record.createdMs + steps * 10 }, journal };
}
