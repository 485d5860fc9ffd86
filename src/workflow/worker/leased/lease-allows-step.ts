// Decides whether a lease allows a step to start.

/** Timers that are less late than this do not indicate a stall. */
const STALL_LEASE_RATIO = 1 / 30;

export interface LeaseFacts {
  readonly isLost: boolean;
  /** A step holds the store's write lock, so no other worker can take the lease. */
  readonly isExpirySuspended: boolean;
  /** The full length of a lease. */
  readonly leaseMs: number;
  /** The time until the lease expires. Negative after the expiry. */
  readonly leftMs: number;
  /** The time that would be left if the process had not stalled since the last renewal. */
  readonly awakeLeftMs: number;
  /** The store is slow to answer the current renewal. */
  readonly isRenewalSlow: boolean;
  /** The store delayed the previous renewal. */
  readonly wasRenewalDelayed: boolean;
}

/**
 * A step needs more than half of the lease, so that steps that block the event loop one after another leave time for
 * renewals. If the store is what delays the renewal, a wait would only waste the lease, so any time left is enough.
 */
export function mayStartStep(facts: LeaseFacts): boolean {
  if (facts.isLost) return false;
  if (facts.isExpirySuspended) return true;
  if (isDelayedByStore(facts)) return facts.leftMs > 0;
  return untilHalfMs(facts.leftMs, facts.leaseMs) > 0;
}

/** The time until only half of the lease is left. */
export function untilHalfMs(leftMs: number, leaseMs: number): number {
  return leftMs - leaseMs / 2;
}

function isDelayedByStore(facts: LeaseFacts): boolean {
  const stalledMs = facts.awakeLeftMs - facts.leftMs;
  const hasStalled = stalledMs >= facts.leaseMs * STALL_LEASE_RATIO;
  return facts.isRenewalSlow || (facts.wasRenewalDelayed && !hasStalled);
}
