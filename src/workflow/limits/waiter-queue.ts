// A durable first-in, first-out queue. The middle of a long queue is kept in immutable page records, so that a
// limiter's turn does not read and write its whole backlog.
import type { WorkflowChange, WorkflowKey } from '../../ports/workflow-store.js';
import { createRecordIfAbsent } from '../events/controller-record.js';
import { withoutCodec } from '../events/stored-records.js';
import type { ActivationDependencies } from '../base/activation-dependencies.js';
import type { PermitWaiter, WaiterQueue } from './limiter-state.js';

export const WAITER_PAGE_RECORD_NAME = 'pulsework/limiter-page';
const WAITERS_PER_PAGE = 100;

type Dependencies = Pick<ActivationDependencies, 'store' | 'clock' | 'newSeed' | 'owner' | 'leaseMs'>;

/** The name and the attributes of a workflow type's pages. */
export function waiterPagesOf(workflow: string): { name: string; attributes: Readonly<Record<string, string>> } {
  return { name: WAITER_PAGE_RECORD_NAME, attributes: { 'pulsework.workflow': workflow } };
}

export function isEmpty({ head, pages, tail }: WaiterQueue): boolean {
  return head.length + pages.length + tail.length === 0;
}

/** Removes up to `count` waiters. @param usedPages receives the pages to discard once the queue is stored */
export async function takeWaiters(
  queue: WaiterQueue,
  count: number,
  usedPages: string[],
  deps: Dependencies,
): Promise<PermitWaiter[]> {
  const id = queue.head.length === 0 ? queue.pages.shift() : undefined;
  if (id !== undefined) {
    const page = await deps.store('reading queued workflows', (store) =>
      store.get({ name: WAITER_PAGE_RECORD_NAME, id }),
    );
    queue.head = (page?.input ?? []) as PermitWaiter[];
    usedPages.push(id);
  }
  return (queue.head.length > 0 ? queue.head : queue.tail).splice(0, count);
}

export async function storeFullWaiterPages(workflow: string, queue: WaiterQueue, deps: Dependencies): Promise<void> {
  while (queue.tail.length >= WAITERS_PER_PAGE) {
    const nowMs = deps.clock.now();
    const key = { name: WAITER_PAGE_RECORD_NAME, id: `${nowMs}-${deps.newSeed()}` };
    const waiters = queue.tail.splice(0, WAITERS_PER_PAGE);
    await deps.store('storing queued workflows', (store) =>
      createRecordIfAbsent(store, key, waiters, nowMs, waiterPagesOf(workflow).attributes),
    );
    // A new record is due, and every scan would have to skip it.
    await updateWaiterPage(key, { status: 'running', waits: [] }, deps);
    queue.pages.push(key.id);
  }
}

/** The page is then purged like a finished workflow. */
export function discardWaiterPage(id: string, deps: Dependencies): Promise<void> {
  return updateWaiterPage({ name: WAITER_PAGE_RECORD_NAME, id }, { status: 'completed' }, deps);
}

function updateWaiterPage(key: WorkflowKey, change: WorkflowChange, deps: Dependencies): Promise<void> {
  return deps.store('storing queued workflows', async (store) => {
    const nowMs = deps.clock.now();
    const page = await withoutCodec(store).acquire(key, { owner: deps.owner, leaseMs: deps.leaseMs, nowMs });
    if (page === undefined) return;
    const fence = { epoch: page.epoch, expectedVersion: page.writeVersion, nowMs };
    await store.write(key, { ...fence, entries: [], consumed: [], outgoing: [], change, release: { seen: 0 } });
  });
}
