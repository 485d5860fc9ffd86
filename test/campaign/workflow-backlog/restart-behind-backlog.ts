// Three workers start with overdue orders, an import on the event topic, and cancellations behind that import. New
// orders keep arriving through the store.
import { z } from 'zod';
import { hours, minutes, seconds } from '../../../src/index.js';
import { testFleet } from '../../../src/testing.js';
import { defineWorkflow, memoryWorkflowStore, workflowEvents } from '../../../src/workflow.js';

/** Ten overdue runs fill a worker's slots. */
const CONCURRENCY = 10;
/** The wake-up of a new run is behind the import too, so the run waits for a scan and then for a slot. */
const MAX_NEW_WAIT_MS = seconds(10);
const MAX_CATCH_UP_MS = minutes(30);

interface Restart {
  readonly overdue: number;
  readonly imported: number;
  /** How long the store takes for the import. */
  readonly backlogMs: number;
}

interface RestartResult {
  readonly violations: readonly string[];
  readonly longestNewWaitMs: number;
  readonly leasesDuringBacklog: number;
  readonly lastShippedAfterMs: number;
}

/** Every tenth overdue order is cancelled. */
export async function restartBehindBacklog({ overdue, imported, backlogMs }: Restart): Promise<RestartResult> {
  const shippedMsById = new Map<string, number>();
  const order = defineWorkflow({
    name: 'order',
    version: 1,
    input: z.null(),
    // A distant deadline must not keep a run in its slot.
    timeoutMs: hours(24),
    async run(flow) {
      if (flow.id.startsWith('old')) await flow.sleep('pack', hours(1));
      await flow.step('ship', () => void shippedMsById.set(flow.id, fleet.clock.now()));
    },
  });
  const store = memoryWorkflowStore();
  const start = store.start.bind(store);
  const acquire = store.acquire.bind(store);
  let freeMs = 0;
  let leases = 0;
  store.start = async (key, ...rest) => {
    if (key.id.startsWith('imported')) {
      freeMs = Math.max(freeMs, fleet.clock.now()) + backlogMs / imported;
      await new Promise<void>((resolve) => fleet.clock.setTimer(freeMs - fleet.clock.now(), resolve));
    }
    return start(key, ...rest);
  };
  store.acquire = (key, ...rest) => {
    if (key.id.startsWith('old')) leases += 1;
    return acquire(key, ...rest);
  };
  const release = { workflows: { store, definitions: [order], concurrency: CONCURRENCY }, status: false } as const;
  const fleet = await testFleet(release, { workflowStore: store });
  const publish = (id: string, event: object): Promise<unknown> =>
    fleet.publish(workflowEvents('order').name, { v: 1, id, ...event }, { key: id });
  try {
    const api = await fleet.connectClient([order]);
    const oldIds = Array.from({ length: overdue }, (_, index) => `old-${index}`);
    const isCancelled = (id: string): boolean => id.endsWith('0');
    for (const id of oldIds) await api.start(order, { id, input: null });
    await fleet.advanceBy(minutes(1));
    await fleet.scale(0);
    for (let index = 0; index < imported; index++) await publish(`imported-${index}`, { kind: 'start', input: null });
    for (const id of oldIds.filter(isCancelled)) await publish(id, { kind: 'cancel', eventId: 'cancel' });
    await fleet.advanceBy(hours(2));

    leases = 0;
    await fleet.scale(3);
    const backlogEndMs = fleet.clock.now() + backlogMs;
    const sentMsById = new Map<string, number>();
    while (fleet.clock.now() < backlogEndMs) {
      await fleet.advanceBy(seconds(1));
      const id = `new-${sentMsById.size}`;
      sentMsById.set(id, fleet.clock.now());
      await api.start(order, { id, input: null });
    }
    const leasesDuringBacklog = leases;
    const isOpen = (id: string): boolean => !isCancelled(id) && !shippedMsById.has(id);
    do await fleet.advanceBy(minutes(1));
    while (oldIds.some(isOpen) && fleet.clock.now() < backlogEndMs + MAX_CATCH_UP_MS);
    await fleet.advanceBy(minutes(1));

    const shippedMsOf = (id: string): number => shippedMsById.get(id) ?? Infinity;
    const longestNewWaitMs = Math.max(...[...sentMsById].map(([id, sentMs]) => shippedMsOf(id) - sentMs));
    const violations = longestNewWaitMs > MAX_NEW_WAIT_MS ? [`a new order waited for ${longestNewWaitMs} ms`] : [];
    let lastShippedMs = 0;
    for (const id of oldIds) {
      const status = (await store.get({ name: 'order', id }))?.status;
      if (shippedMsById.has(id) === isCancelled(id) || status !== (isCancelled(id) ? 'cancelled' : 'completed')) {
        violations.push(`${id} is ${status} and was ${shippedMsById.has(id) ? '' : 'not '}shipped`);
      }
      lastShippedMs = Math.max(lastShippedMs, shippedMsById.get(id) ?? 0);
    }
    return { violations, longestNewWaitMs, leasesDuringBacklog, lastShippedAfterMs: lastShippedMs - backlogEndMs };
  } finally {
    await fleet.close();
  }
}
