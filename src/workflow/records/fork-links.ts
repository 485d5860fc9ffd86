// The forks of each workflow. An ended workflow accepts no write, so a record beside it lists them in its inbox.
import type { WorkflowKey, WorkflowRecord } from '../../ports/workflow-store.js';
import { startIdOf } from '../events/run-identity.js';
import { recordKeyOf, recordNameOf } from './record-kinds.js';
import { Runs } from './runs.js';
import type { StoreCalls } from './store-calls.js';
import { createRecordIfAbsent, createRecordWrite } from './stored-records.js';

const WRITE_LEASE_MS = 1_000;

export interface KnownFork {
  readonly id: string;
  /** `gone` means that the fork was deleted, or that its call failed before it was stored. */
  readonly status: WorkflowRecord['status'] | 'gone';
}

/** Either id may be reused, so a link names both starts. */
interface Link {
  readonly originalStartId: string;
  readonly id: string;
  readonly startId: string;
}

export class ForkLinks {
  readonly #calls: StoreCalls;

  constructor(calls: StoreCalls) {
    this.#calls = calls;
  }

  /** Call before storing the fork, so that no fork exists without its link. */
  add(original: WorkflowRecord, { id, startId }: Pick<Link, 'id' | 'startId'>): Promise<void> {
    const key = keyOf(original);
    const payload: Link = { originalStartId: startIdOf(original), id, startId };
    return this.#calls.write('recording a fork', async ({ plain, now }) => {
      const nowMs = now();
      await createRecordIfAbsent(plain, key, null, nowMs);
      await plain.append(key, { kind: 'signal', name: 'fork', eventId: startId, payload }, { nowMs, keepMs: 0 });
      // The event has made the record due, and every scan would have to pass over it.
      const held = await plain.acquire(key, { owner: startId, nowMs, leaseMs: WRITE_LEASE_MS });
      const idle = { change: { status: 'running', waits: [] }, release: { seen: Number.MAX_SAFE_INTEGER } } as const;
      if (held !== undefined) await plain.write(key, createRecordWrite(held, nowMs, idle));
    });
  }

  /** Oldest first. */
  async list(original: WorkflowRecord): Promise<readonly KnownFork[]> {
    const stored = await this.#calls.read('reading the forks of a workflow', ({ plain }) =>
      plain.read(keyOf(original)),
    );
    const links = (stored?.inbox ?? []).map(({ payload }) => payload as Link);
    const forks = new Map<string, KnownFork>();
    for (const { id, startId } of links.filter((link) => link.originalStartId === startIdOf(original))) {
      const fork = await new Runs(this.#calls).getOutline({ name: original.name, id });
      if (fork !== undefined && (fork.startId ?? startId) === startId) forks.set(id, { id, status: fork.status });
      else if (!forks.has(id)) forks.set(id, { id, status: 'gone' });
    }
    return [...forks.values()];
  }

  /** Removes the links of the workflows that no longer exist. */
  async removeOrphans(name: string): Promise<void> {
    const runs = new Runs(this.#calls);
    for await (const page of runs.outlinePages({ name: recordNameOf('forks', name) }))
      for (const { id } of page)
        if ((await runs.getOutline({ name, id })) === undefined) await runs.removeAbandoned(keyOf({ name, id }));
  }
}

function keyOf({ name, id }: WorkflowKey): WorkflowKey {
  return recordKeyOf('forks', name, id);
}
