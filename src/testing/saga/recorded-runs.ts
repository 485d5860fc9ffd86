// Keeps the journal of every run, because `continueAsNew` and the reuse of an id delete it from the store.
import {
  hasEnded,
  isCommandEntry,
  type CommandEntry,
  type WorkflowStatus,
} from '../../core/formats/workflow-journal.js';
import type {
  WorkflowKey,
  WorkflowSnapshot,
  WorkflowStore,
  WorkflowWrite,
} from '../../ports/workflow/workflow-store.js';
import { memoryWorkflowStore } from '../../stores/memory/memory-workflow-store.js';
import { isInternalRecord } from '../../workflow/storage/internal/record-kinds.js';
import { withOverrides } from '../faults/intercept-methods.js';

export interface RecordedRun extends Pick<WorkflowSnapshot, 'record' | 'journal'> {
  readonly status: WorkflowStatus | 'continued';
}

export function isOver({ status }: RecordedRun): boolean {
  return status === 'continued' || hasEnded(status);
}

type OnWritten = (key: WorkflowKey, write: WorkflowWrite) => Promise<void>;

export class RunRecorder {
  readonly #onWritten: OnWritten;
  readonly #memory: WorkflowStore = memoryWorkflowStore();
  readonly #runsThatAreOver: RecordedRun[] = [];

  /** The store for the worker. */
  readonly store: WorkflowStore = withOverrides(this.#memory, { write: (key, write) => this.#write(key, write) });

  /** @param onWritten the worker receives the answer to a write only after it */
  constructor(onWritten: OnWritten) {
    this.#onWritten = onWritten;
  }

  async readRuns(): Promise<readonly RecordedRun[]> {
    const runs = [...this.#runsThatAreOver];
    for (const record of await this.#memory.list({ limit: Number.MAX_SAFE_INTEGER })) {
      const isKnown = hasEnded(record.status) || isInternalRecord(record);
      const snapshot = isKnown ? undefined : await this.#memory.read(record);
      if (snapshot !== undefined) runs.push({ ...snapshot, status: snapshot.record.status });
    }
    return runs;
  }

  async #write(key: WorkflowKey, write: WorkflowWrite): ReturnType<WorkflowStore['write']> {
    const { status } = write.change;
    const endsRun = (status === 'continued' || hasEnded(status)) && !isInternalRecord(key);
    const before = endsRun ? await this.#memory.read(key) : undefined;
    const answer = await this.#memory.write(key, write);
    if (answer.writeVersion === write.expectedVersion) return answer;
    if (before !== undefined) {
      const record = status === 'continued' ? before.record : { ...before.record, status };
      this.#runsThatAreOver.push({ record, journal: [...before.journal, ...write.entries], status });
    }
    await this.#onWritten(key, write);
    return answer;
  }
}

/** Returns the run that awaits this child, and its command. Nothing awaits a detached child. */
export function findAwaitingParent(
  { record: { parent, parentSeed } }: RecordedRun,
  runs: readonly RecordedRun[],
): { readonly run: RecordedRun; readonly command: CommandEntry } | undefined {
  if (parent === undefined) return undefined;
  const run = runs.findLast(
    ({ record }) =>
      record.name === parent.name &&
      record.id === parent.id &&
      record.run === parent.run &&
      record.seed === (parentSeed ?? record.seed),
  );
  const command = run?.journal.filter(isCommandEntry).find(({ at }) => at === parent.at);
  return run === undefined || command === undefined || command.awaits === 'start' ? undefined : { run, command };
}

/** Returns the outermost run that awaits this one, or else the run itself. */
export function findOutermostRun(run: RecordedRun, runs: readonly RecordedRun[]): RecordedRun {
  const parent = findAwaitingParent(run, runs);
  return parent === undefined ? run : findOutermostRun(parent.run, runs);
}
