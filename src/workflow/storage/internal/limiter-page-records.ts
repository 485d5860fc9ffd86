// Stores the pages of limiters. A page is written once, and read until its limiter discards it.
import type { LeaseRequest, WorkflowChange, WorkflowKey } from '../../../ports/workflow/workflow-store.js';
import { RECORD_KINDS, STEP_LIMITER_NAME, limiterPagesOf } from './record-kinds.js';
import type { StoreCalls } from '../store-calls.js';
import { createRecordIfAbsent, createRecordWrite } from '../stored-records.js';

type PageWriter = Pick<LeaseRequest, 'owner' | 'leaseMs'>;

export interface PageEntry {
  /** The workflow id. */
  readonly id: string;
  readonly ticket: string;
}

export class LimiterPageRecords {
  readonly #calls: StoreCalls;

  constructor(calls: StoreCalls) {
    this.#calls = calls;
  }

  async create(workflow: string, id: string, entries: readonly PageEntry[], writer: PageWriter): Promise<void> {
    await this.#calls.write('storing queued workflows', ({ store, plain, now }) => {
      const target = workflow === STEP_LIMITER_NAME ? plain : store;
      return createRecordIfAbsent(target, keyOf(id), entries, now(), limiterPagesOf(workflow).attributes);
    });
    // A new record is due, and every scan would have to skip it.
    await this.#change(id, { status: 'running', waits: [] }, writer);
  }

  /** A missing page is empty. */
  async read(id: string): Promise<readonly PageEntry[]> {
    const record = await this.#calls.read('reading queued workflows', ({ store }) => store.get(keyOf(id)));
    return (record?.input ?? []) as readonly PageEntry[];
  }

  async delete(id: string, writer: PageWriter): Promise<void> {
    await this.#change(id, { status: 'completed' }, writer);
    await this.#calls.write('deleting a record', ({ store }) => store.delete(keyOf(id)));
  }

  #change(id: string, change: WorkflowChange, { owner, leaseMs }: PageWriter): Promise<void> {
    return this.#calls.write('storing queued workflows', async ({ store, plain, now }) => {
      const key = keyOf(id);
      const nowMs = now();
      const held = await plain.acquire(key, { owner, leaseMs, nowMs });
      if (held !== undefined) await store.write(key, createRecordWrite(held, nowMs, { change, release: { seen: 0 } }));
    });
  }
}

function keyOf(id: string): WorkflowKey {
  return { name: RECORD_KINDS.limiterPage.prefix, id };
}
