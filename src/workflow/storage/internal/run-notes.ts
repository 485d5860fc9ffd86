// Facts about a workflow that arise after its end. An ended workflow accepts no write, so a record beside it keeps them
// in its inbox.
import type { WorkflowEvent, WorkflowKey, WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import { recordKeyOf, recordNameOf } from './record-kinds.js';
import { Runs } from '../runs/runs.js';
import type { StoreCalls } from '../store-calls.js';
import { createRecordIfAbsent, createRecordWrite } from '../stored-records.js';

const WRITE_LEASE_MS = 1_000;

interface RunNote {
  readonly name: 'fork' | 'cancel';
  /** A second note with this id is dropped. */
  readonly eventId: string;
  /** Earlier releases read the fields of every note. */
  readonly payload: object;
}

interface LateCancellation {
  readonly failureId: string;
}

export class RunNotes {
  readonly #calls: StoreCalls;

  constructor(calls: StoreCalls) {
    this.#calls = calls;
  }

  add(workflow: WorkflowKey, note: RunNote): Promise<void> {
    const key = keyOf(workflow);
    return this.#calls.write(`recording a ${note.name}`, async ({ plain, now }) => {
      const nowMs = now();
      await createRecordIfAbsent(plain, key, null, nowMs);
      await plain.append(key, { kind: 'signal', ...note }, { nowMs, keepMs: 0 });
      // The event has made the record due, and every scan would have to pass over it.
      const held = await plain.acquire(key, { owner: note.eventId, nowMs, leaseMs: WRITE_LEASE_MS });
      const idle = { change: { status: 'running', waits: [] }, release: { seen: Number.MAX_SAFE_INTEGER } } as const;
      if (held !== undefined) await plain.write(key, createRecordWrite(held, nowMs, idle));
    });
  }

  /** Oldest first. It includes the notes of earlier runs with this id. */
  async list(workflow: WorkflowKey, name: RunNote['name']): Promise<readonly WorkflowEvent[]> {
    const stored = await this.#calls.read('reading the notes of a workflow', ({ plain }) =>
      plain.read(keyOf(workflow)),
    );
    return (stored?.inbox ?? []).filter((note) => note.name === name);
  }

  /** Remembers a cancellation that came after the failure. Neither it nor a repeat of its event applies to a retry. */
  addCancellation(failed: WorkflowRecord, eventId: string): Promise<void> {
    const payload: LateCancellation = { failureId: failureIdOf(failed) };
    return this.add(failed, { name: 'cancel', eventId: `cancel/${eventId}`, payload });
  }

  async hasCancellation(failed: WorkflowRecord): Promise<boolean> {
    const notes = await this.list(failed, 'cancel');
    return notes.some(({ payload }) => (payload as LateCancellation).failureId === failureIdOf(failed));
  }

  /** Call after deleting the workflow. */
  async remove(workflow: WorkflowKey): Promise<void> {
    const runs = new Runs(this.#calls);
    const key = keyOf(workflow);
    if ((await runs.getOutline(key)) !== undefined) await runs.remove(key);
  }

  /** Removes the notes of the workflows that no longer exist. */
  async removeOrphans(name: string): Promise<void> {
    const runs = new Runs(this.#calls);
    for await (const page of runs.outlinePages({ name: recordNameOf('forks', name) })) {
      for (const { id } of page) {
        if ((await runs.getOutline({ name, id })) === undefined) await runs.remove(keyOf({ name, id }));
      }
    }
  }
}

/** A message that starts a deleted workflow again gives it the same seed. */
function failureIdOf({ seed, endedMs }: WorkflowRecord): string {
  return `${seed}/${endedMs}`;
}

function keyOf({ name, id }: WorkflowKey): WorkflowKey {
  return recordKeyOf('forks', name, id);
}
