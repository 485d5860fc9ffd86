// Immutable records that list waiters or holders, so that a limiter's turn neither reads nor writes all of them.
import type { WorkflowChange, WorkflowKey } from '../../ports/workflow-store.js';
import { createRecordIfAbsent } from '../records/controller-record.js';
import { withoutCodec } from '../records/stored-records.js';
import type { ActivationDependencies } from '../base/activation-dependencies.js';
import type { Permit, PermitWaiter } from './limiter-state.js';

export const WAITER_PAGE_RECORD_NAME = 'pulsework/limiter-page';
/** About 15 MB for each worker. */
const MAX_CACHED_ENTRIES = 50_000;

type Dependencies = Pick<ActivationDependencies, 'store' | 'clock' | 'newSeed' | 'owner' | 'leaseMs'>;

export interface Page {
  readonly entries: readonly PermitWaiter[];
  readonly indexById: ReadonlyMap<string, number>;
}

interface PageCache {
  /** Least recently used first. */
  readonly pages: Map<string, Page>;
  entryCount: number;
}

const CACHE_BY_WORKER = new WeakMap<Dependencies, PageCache>();

/** The name and the attributes of a workflow type's pages. */
export function waiterPagesOf(workflow: string): { name: string; attributes: Readonly<Record<string, string>> } {
  return { name: WAITER_PAGE_RECORD_NAME, attributes: { 'pulsework.workflow': workflow } };
}

/** The pages of older releases have 100 entries, and no size in their id. */
export function pageSizeOf(id: string): number {
  return Number(id.split(':')[1] ?? 100);
}

export class LimiterPages {
  readonly #workflow: string;
  readonly #deps: Dependencies;
  readonly #cache: PageCache;

  constructor(workflow: string, deps: Dependencies) {
    this.#workflow = workflow;
    this.#deps = deps;
    this.#cache = CACHE_BY_WORKER.get(deps) ?? { pages: new Map(), entryCount: 0 };
    CACHE_BY_WORKER.set(deps, this.#cache);
  }

  /** A missing page is empty. */
  async read(id: string): Promise<Page> {
    const page = this.#cache.pages.get(id) ?? (await this.#load(id));
    this.#forget(id);
    if (page.entries.length > 0) this.#cache.pages.set(id, page);
    this.#cache.entryCount += page.entries.length;
    for (const oldest of this.#cache.pages.keys()) {
      if (this.#cache.entryCount <= MAX_CACHED_ENTRIES) break;
      this.#forget(oldest);
    }
    return page;
  }

  /** @returns the id of the new page */
  async create(given: readonly (PermitWaiter & Pick<Permit, 'begunMs'>)[]): Promise<string> {
    const nowMs = this.#deps.clock.now();
    // Release 1.1.0 copies a holder's `begunMs` to the permit that it grants again, which then uses none of the rate.
    const entries = given.map(({ id, ticket, begunMs }) => ({ id, ticket, ...(begunMs !== undefined && { begunMs }) }));
    const key = { name: WAITER_PAGE_RECORD_NAME, id: `${nowMs}-${this.#deps.newSeed()}:${entries.length}` };
    await this.#deps.store('storing queued workflows', (store) =>
      createRecordIfAbsent(store, key, entries, nowMs, waiterPagesOf(this.#workflow).attributes),
    );
    // A new record is due, and every scan would have to skip it.
    await updatePage(key, { status: 'running', waits: [] }, this.#deps);
    return key.id;
  }

  /** Call once the stored state no longer lists the page. If the store cannot delete, the page is purged later. */
  async discard(id: string): Promise<void> {
    const key = { name: WAITER_PAGE_RECORD_NAME, id };
    this.#forget(id);
    await updatePage(key, { status: 'completed' }, this.#deps);
    await this.#deps.store('deleting a record', async (store) => store.delete?.(key));
  }

  async #load(id: string): Promise<Page> {
    const record = await this.#deps.store('reading queued workflows', (store) =>
      store.get({ name: WAITER_PAGE_RECORD_NAME, id }),
    );
    const entries = (record?.input ?? []) as readonly PermitWaiter[];
    return { entries, indexById: new Map(entries.map((entry, index) => [entry.id, index])) };
  }

  #forget(id: string): void {
    this.#cache.entryCount -= this.#cache.pages.get(id)?.entries.length ?? 0;
    this.#cache.pages.delete(id);
  }
}

function updatePage(key: WorkflowKey, change: WorkflowChange, deps: Dependencies): Promise<void> {
  return deps.store('storing queued workflows', async (store) => {
    const nowMs = deps.clock.now();
    const page = await withoutCodec(store).acquire(key, { owner: deps.owner, leaseMs: deps.leaseMs, nowMs });
    if (page === undefined) return;
    const fence = { epoch: page.epoch, expectedVersion: page.writeVersion, nowMs };
    await store.write(key, { ...fence, entries: [], consumed: [], outgoing: [], change, release: { seen: 0 } });
  });
}
