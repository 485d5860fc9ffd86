// Brings a limiter's state from any earlier release into the present form, before a pass reads it.
import type { LimiterPages } from '../limits/limiter-pages.js';
import type { LimiterState } from '../limits/limiter-state.js';

/** The fields that only earlier releases write. */
interface EarlierState extends LimiterState {
  /** Releases up to 1.1.0 set it in every pass. */
  isIdle?: boolean | undefined;
  hasRevoked?: true | undefined;
  olderReleaseMs?: number | undefined;
}

/** Whether release 1.1.0 may have left a workflow without the permit that it granted. */
export function mayHaveUndeliveredPermits({ isIdle, hasRevoked }: EarlierState): boolean {
  return isIdle !== undefined && hasRevoked === true;
}

export async function upcastLimiterState(state: EarlierState, pages: LimiterPages): Promise<void> {
  if (state.isIdle !== undefined) {
    // Release 1.1.0 has taken the pages of holders for waiters, and has begun to grant their permits again.
    state.holderPages = undefined;
    for (const queue of state.queues) queue.taken = undefined;
  }
  Object.assign(state, { isIdle: undefined, hasRevoked: undefined, olderReleaseMs: undefined });
  const holderPageIds = new Set(state.holderPages?.map(({ id }) => id));
  for (const queue of state.queues) {
    // Releases 1.2.0 to 1.9.0 list the pages of holders before the waiters.
    queue.pages = queue.pages.filter((id) => !holderPageIds.has(id));
    if (queue.head.length > 0) queue.pages.unshift(await pages.create(queue.head.splice(0)));
  }
}
