// Calls a PostgreSQL store as a worker does that asks for its lease together with a start or an event.
import type { LeaseGrant, LeaseOffer } from '../../../src/ports/workflow/early-calls.js';
import type {
  AcquireRequest,
  AcquiredWorkflow,
  WorkflowKey,
  WorkflowStore,
} from '../../../src/ports/workflow/workflow-store.js';
import { WorkflowRecords } from '../../../src/workflow/storage/workflow-records.js';

/** Its clock stands at 0. */
export function recordsOf(store: WorkflowStore): WorkflowRecords {
  return WorkflowRecords.of(store, { clock: { now: () => 0 } });
}

export async function grantOf(
  request: AcquireRequest,
  call: (offer: LeaseOffer) => Promise<unknown>,
): Promise<LeaseGrant | undefined> {
  const grants: LeaseGrant[] = [];
  await call({ request, onGranted: (grant) => grants.push(grant) });
  return grants[0];
}

/** Returns undefined unless the start itself has taken the lease. */
export async function startWithLease(
  store: WorkflowStore,
  key: WorkflowKey,
  request: AcquireRequest,
): Promise<AcquiredWorkflow | undefined> {
  const { runs, leases } = recordsOf(store);
  const grant = await grantOf(request, (offer) =>
    runs.create(key, { version: 1, seed: 's', attributes: {} }, 0, [], offer),
  );
  return grant && leases.acquire(key, { ...request, grant });
}
