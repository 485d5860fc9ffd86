// The controller that passes the requests of new workflows to their first limiter, in the order of their starts.
// Workers pick up workflows in any order, so a request also queues the earlier workflows that have not asked yet.
import type { WorkflowKey, WorkflowRecord } from '../../ports/workflow-store.js';
import type { Controller } from '../events/controller-record.js';
import {
  START_ORDER_RECORD_PREFIX,
  compareByStartOrder,
  limiterKey,
  nextPermitRequest,
  sendPermitRequest,
  type StartOrderState,
  type PermitRequest,
} from './limit-protocol.js';
import type { ActivationDependencies } from '../base/activation-dependencies.js';

const PAGE_SIZE = 100;

type Dependencies = Pick<ActivationDependencies, 'store' | 'clock' | 'wake' | 'workflowFor'>;

export function createStartOrderController(
  { name }: WorkflowKey,
  deps: Dependencies,
): Controller<StartOrderState, PermitRequest> {
  const workflow = name.slice(START_ORDER_RECORD_PREFIX.length);
  return async (state, requests) => {
    const untilMs = requests.reduce((latest, { startedMs }) => Math.max(latest, startedMs + 1), state.queuedBeforeMs);
    const earlier = await findMissingPermitRequests(workflow, state.queuedBeforeMs, untilMs, requests, deps);
    // A limiter drops a repeated request, so the turn may be repeated.
    for (const request of [...earlier, ...requests].toSorted(compareByStartOrder)) {
      await deps.store('updating a workflow limiter', (store) =>
        sendPermitRequest(store, workflow, request, deps.clock.now()),
      );
      deps.wake(limiterKey(workflow, request.limiter), false);
    }
    return { state: { queuedBeforeMs: untilMs }, nextRunAt: undefined };
  };
}

/** A new controller would look at every running workflow again, and repeat their requests. */
export async function hasNoRunningWorkflow({ name }: WorkflowKey, deps: Dependencies): Promise<boolean> {
  const filter = { name: name.slice(START_ORDER_RECORD_PREFIX.length), status: 'running', limit: 1 } as const;
  return (await deps.store('listing workflows', (store) => store.list(filter))).length === 0;
}

/** Builds the requests of the workflows that started in this period and that no worker has run yet. */
async function findMissingPermitRequests(
  name: string,
  createdFromMs: number,
  createdBeforeMs: number,
  received: readonly PermitRequest[],
  deps: Dependencies,
): Promise<readonly PermitRequest[]> {
  const missing: PermitRequest[] = [];
  if (createdFromMs === createdBeforeMs) return missing;
  const known = new Set(received.map(({ id }) => id));
  let after: WorkflowRecord | undefined;
  do {
    const filter = { name, status: 'running', createdFromMs, createdBeforeMs, after, limit: PAGE_SIZE } as const;
    const page = await deps.store('listing workflows', (store) => store.list(filter));
    for (const record of page) {
      const workflow = deps.workflowFor(record);
      // A workflow that already waits for a limiter may have asked after this turn began.
      const isNew = record.createdMs === record.runStartedMs && record.waits.every(({ limiter }) => limiter);
      if (workflow === undefined || !isNew || known.has(record.id)) continue;
      const request = await nextPermitRequest(workflow, record, []);
      if (request !== undefined && !(request instanceof Error)) missing.push(request);
    }
    after = page[PAGE_SIZE - 1];
  } while (after !== undefined);
  return missing;
}
