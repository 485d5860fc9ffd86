// Returns the message of a cancellation that has not stopped its run to the event topic, for the trigger's `onLate`.
import { toLateCancellationEvent } from '../../triggers/expired-events.js';
import type { CancelCopyItem } from '../../storage/events/inbox-item.js';
import type { LeasedWorkflow } from './leased-workflow.js';
import type { PendingWrite } from './pending-write.js';

/** @param write also consumes the copies, so that a crash cannot lose or repeat them */
export function returnLateCancellations(
  write: PendingWrite,
  copies: readonly CancelCopyItem[],
  { lease: { key }, rows }: LeasedWorkflow,
): void {
  for (const copy of copies) {
    const event = toLateCancellationEvent(key, copy);
    write.outgoing.push(rows.buildEventRow(key.name, event, event.pulseworkExpiryId));
  }
}
