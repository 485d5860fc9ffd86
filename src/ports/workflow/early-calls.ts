// Lets a worker ask for its next lease or claim in the transaction that makes it necessary, which saves a round trip and
// a commit. A store may ignore any such request, and the worker then makes the usual call. The store remembers nothing
// between calls, so several workers can share it.
import type {
  AcquireRequest,
  LeaseRequest,
  NewWorkflow,
  TakenOutgoing,
  WorkflowEvent,
  WorkflowKey,
  WorkflowStore,
  WorkflowWrite,
  WriteAnswer,
} from './workflow-store.js';

/** A lease that has begun, but that `acquire` has not returned yet. */
export interface LeaseGrant {
  /** The lease counts from this request's `nowMs`. */
  readonly request: AcquireRequest;
  /** Only the store can read it. */
  readonly answer: Readonly<Record<string, unknown>>;
}

/** Leases a workflow, but only if the same transaction has created it or added an event to it. */
export interface LeaseOffer {
  readonly request: AcquireRequest;
  /** Called after the commit, and before the call ends. A call that fails may have leased the workflow without this. */
  onGranted(grant: LeaseGrant): void;
}

export interface EarlyAcquireRequest extends AcquireRequest {
  /** The store returns this lease, instead of taking another. */
  readonly grant?: LeaseGrant | undefined;
}

export type EarlyAppendTimes = Parameters<WorkflowStore['append']>[2] & {
  readonly leaseOffer?: LeaseOffer | undefined;
};

/** Claims the outgoing messages of a write, unless its workflow has earlier ones besides `heldMessageIds`. */
export interface ClaimOffer extends LeaseRequest {
  /** The owner will publish these first. */
  readonly heldMessageIds: readonly string[];
}

export interface EarlyWrite extends WorkflowWrite {
  readonly claimOffer?: ClaimOffer | undefined;
}

export interface EarlyWriteAnswer extends WriteAnswer {
  /** All outgoing messages of the write. Without this, the owner may hold some, which `takeOutgoing` then returns. */
  readonly claimed?: readonly TakenOutgoing[] | undefined;
}

/** How the engine may call a store with the trait `acceptsEarlyCalls`. */
export interface EarlyCallStore {
  start(key: WorkflowKey, workflow: NewWorkflow, nowMs: number, leaseOffer?: LeaseOffer): Promise<boolean>;
  append(key: WorkflowKey, event: WorkflowEvent, times: EarlyAppendTimes): ReturnType<WorkflowStore['append']>;
}
