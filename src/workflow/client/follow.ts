// Streams a workflow's progress from its journal, in order, whichever workers run it. Reads the store after each local
// write, and otherwise once per scan interval.
import { deferred } from '../../core/base/waits.js';
import { hasEnded, readRunOrigin } from '../../core/records/workflow-journal.js';
import type { WorkflowProgress } from '../../ports/workflow-progress.js';
import type { WorkflowKey, WorkflowSnapshot } from '../../ports/workflow-store.js';
import { startIdOf } from '../events/run-identity.js';
import { JournalProgressMapper } from '../base/progress.js';
import type { ClientHost } from './client-host.js';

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
      snapshot = await host.storeOnce('reading a workflow', (store) => store.read(key));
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
    const unseen: WorkflowProgress[] = [];
    const about = { workflow, id, run };
    const firstRun = (record.runOffset ?? 0) + 1;
    if (this.#runNumber === 0) unseen.push({ ...about, run: firstRun, atMs: createdMs, kind: 'started', version });
    if (run !== this.#runNumber) {
      if (run > firstRun && readRunOrigin(journal) === undefined)
        unseen.push({ ...about, run: run - 1, atMs: runStartedMs, kind: 'continued' });
      this.#runNumber = run;
      this.#seenEntryCount = 0;
      this.#progress = new JournalProgressMapper();
    }
    for (const progress of this.#progress.toProgressEvents(record, journal.slice(this.#seenEntryCount)))
      unseen.push(progress);
    const isBlocked = status === 'blocked' && error !== undefined;
    if (isBlocked && !this.#wasBlocked)
      unseen.push({ ...about, atMs: journal.at(-1)?.atMs ?? runStartedMs, kind: 'blocked', error });
    this.#wasBlocked = isBlocked;
    this.#seenEntryCount = journal.length;
    return unseen;
  }
}

export interface WorkflowChangeWaiter {
  readonly whenChanged: Promise<void>;
  shouldStop(): boolean;
  cancel(): void;
}

/** Call before reading the store, so that a concurrent write is not missed. */
export function watchForNextChange(
  host: ClientHost,
  { name, id }: WorkflowKey,
  signal: AbortSignal | undefined,
  delayMs = host.scanIntervalMs,
): WorkflowChangeWaiter {
  const { promise: happened, resolve: settle } = deferred();
  const listening = host.feed.listen({ name, id, signal, buffer: 1 });
  let isOver = false;
  void listening.next().then(({ done }) => {
    isOver = done === true;
    settle();
  });
  const timer = host.clock.setTimer(delayMs, settle);
  const unwatch = host.changes?.watch({ name, id }, 0, ({ ended, isAnnounced }) => {
    if (ended || isAnnounced === true) settle();
  });
  return {
    whenChanged: happened,
    shouldStop: () => isOver || signal?.aborted === true || !host.feed.isOpen,
    cancel: () => {
      timer.cancel();
      unwatch?.();
      void listening.return?.();
    },
  };
}
