// Decides how a handler with an attempt store reruns the messages that a crash interrupted.
import type { HandlerPlan } from '../plan/handler-plan.js';

/** A second crash costs each message an attempt, and an innocent message must still have a run and a retry after that. */
const MIN_DELIVERIES_FOR_BATCH_RERUN = 3;

/** Few crashes are caused by a message, and a batch handler would need thousands of single calls to rule that out. */
export function rerunsInBatches({ batch, policy }: Pick<HandlerPlan, 'batch' | 'policy'>): boolean {
  return batch !== undefined && batch.maxMessages > 1 && policy.maxDeliveries >= MIN_DELIVERIES_FOR_BATCH_RERUN;
}
