// A workflow type is paused for as long as its pause record exists.
import type { WorkflowKey } from '../../../ports/workflow/workflow-store.js';
import { RECORD_KINDS } from './record-kinds.js';
import { Runs } from '../runs/runs.js';
import type { StoreCalls } from '../store-calls.js';
import { createRecordIfAbsent, removeRecord } from '../stored-records.js';

export class TypePauses {
  readonly #calls: StoreCalls;

  constructor(calls: StoreCalls) {
    this.#calls = calls;
  }

  add(workflow: string): Promise<void> {
    return this.#calls.write('pausing a workflow type', ({ plain, now }) =>
      createRecordIfAbsent(plain, keyOf(workflow), null, now()),
    );
  }

  async remove(workflow: string): Promise<void> {
    await this.#calls.write('resuming a workflow type', (connection) => removeRecord(connection, keyOf(workflow)));
  }

  async has(workflow: string): Promise<boolean> {
    return (await this.#calls.read('reading a pause', ({ plain }) => plain.get(keyOf(workflow)))) !== undefined;
  }

  /** Returns when each paused type was paused. */
  async list(): Promise<ReadonlyMap<string, number>> {
    const sinceMsByName = new Map<string, number>();
    for await (const page of new Runs(this.#calls).outlinePages({ name: RECORD_KINDS.typePause.prefix })) {
      for (const { id, createdMs } of page) sinceMsByName.set(id, createdMs);
    }
    return sinceMsByName;
  }
}

function keyOf(workflow: string): WorkflowKey {
  return { name: RECORD_KINDS.typePause.prefix, id: workflow };
}
