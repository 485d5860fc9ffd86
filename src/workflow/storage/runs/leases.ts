// The calls of a lease's owner. `Lease` keeps track of the epoch and the renewals.
import type { EarlyAcquireRequest, EarlyWrite, EarlyWriteAnswer } from '../../../ports/workflow/early-calls.js';
import type {
  AcquiredWorkflow,
  LeaseRequest,
  WorkflowKey,
  WorkflowStore,
} from '../../../ports/workflow/workflow-store.js';
import type { StoreCalls } from '../store-calls.js';

export class Leases {
  readonly #calls: StoreCalls;

  constructor(calls: StoreCalls) {
    this.#calls = calls;
  }

  acquire(key: WorkflowKey, request: EarlyAcquireRequest): Promise<AcquiredWorkflow | undefined> {
    return this.#calls.write('acquiring a workflow', ({ store }) => store.acquire(key, request));
  }

  /** Returns undefined if the lease is lost. */
  renew(key: WorkflowKey, epoch: number, lease: Omit<LeaseRequest, 'owner'>): ReturnType<WorkflowStore['renew']> {
    return this.#calls.write('renewing a lease', ({ store }) => store.renew(key, epoch, lease));
  }

  /** @throws PulseworkError WORKFLOW_LEASE_LOST */
  write(key: WorkflowKey, write: EarlyWrite): Promise<EarlyWriteAnswer> {
    return this.#calls.write('writing a workflow', ({ store }) => store.write(key, write));
  }
}
