// Streams a workflow's progress from its journal, in order, whichever workers run it. Reads the store after each local
// write, and otherwise once per scan interval.
import { hasEnded, readRunOrigin } from '../../core/formats/workflow-journal.js';
import type { WorkflowProgress } from '../../ports/workflow/workflow-progress.js';
import type { WorkflowKey, WorkflowSnapshot } from '../../ports/workflow/workflow-store.js';
import { startIdOf } from '../events/run-identity.js';
import { JournalProgressMapper } from '../reporting/progress.js';
import type { ClientHost } from './client-host.js';
import { watchForNextChange } from './next-change.js';
import { rethrowIfPermanent } from './workflow-result.js';

/**
 * Stops when the workflow ends, `signal` aborts or the runtime closes. `continueAsNew` may discard unread entries.
 * @param startId also stops once the run of this start is gone
 */
export async function* followProgress(
  host: ClientHost,
  key: WorkflowKey,
  signal: AbortSignal | undefined,
  startId?: string,
): AsyncGenerator<WorkflowProgress, undefined> {
  const reader = new ProgressReader();
  for (;;) {
    const changed = watchForNextChange(host, key, signal);
    let snapshot: WorkflowSnapshot | undefined;
    try {
      if (changed.shouldStop()) return undefined;
      try {
        snapshot = await host.records.quiet.runs.read(key);
      } catch (error) {
        rethrowIfPermanent(error);
        const about = { workflow: key.name, id: key.id, error };
        if (!changed.shouldStop()) host.logger.warn('events() cannot read the workflow store; retrying', about);
        await changed.whenChanged;
        continue;
      }
      if (startId !== undefined && startId !== (snapshot && startIdOf(snapshot.record))) return undefined;
      if (snapshot === undefined && reader.hasStarted) return undefined;
      if (snapshot !== undefined) yield* reader.readNewProgress(snapshot);
      if (snapshot !== undefined && hasEnded(snapshot.record.status)) return undefined;
      await changed.whenChanged;
    } finally {
      changed.cancel();
    }
  }
}

class ProgressReader {
  #runNumber = 0;
  #seenEntryCount = 0;
  #progress = new JournalProgressMapper();
  #wasBlocked = false;

  get hasStarted(): boolean {
    return this.#runNumber > 0;
  }

  readNewProgress({ record, journal }: WorkflowSnapshot): readonly WorkflowProgress[] {
    const { name: workflow, id, run, version, createdMs, runStartedMs, status, error } = record;
    const missed: WorkflowProgress[] = [];
    const about = { workflow, id, run };
    const firstRun = (record.runOffset ?? 0) + 1;
    if (this.#runNumber === 0) missed.push({ ...about, run: firstRun, atMs: createdMs, kind: 'started', version });
    if (run !== this.#runNumber) {
      if (run > firstRun && readRunOrigin(journal) === undefined) {
        missed.push({ ...about, run: run - 1, atMs: runStartedMs, kind: 'continued' });
      }
      this.#runNumber = run;
      this.#seenEntryCount = 0;
      this.#progress = new JournalProgressMapper();
    }
    for (const progress of this.#progress.toProgressEvents(record, journal.slice(this.#seenEntryCount))) {
      missed.push(progress);
    }
    const isBlocked = status === 'blocked' && error !== undefined;
    if (isBlocked && !this.#wasBlocked) {
      missed.push({ ...about, atMs: journal.at(-1)?.atMs ?? runStartedMs, kind: 'blocked', error });
    }
    this.#wasBlocked = isBlocked;
    this.#seenEntryCount = journal.length;
    return missed;
  }
}
