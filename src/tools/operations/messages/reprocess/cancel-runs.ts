// Cancels the unfinished runs that a replay replaces, and waits for their compensations.
import { subcodeOf } from '../../../../core/base/error-subcodes.js';
import { seconds } from '../../../../core/base/options.js';
import { sleep } from '../../../../core/base/async/waits.js';
import { hasEnded } from '../../../../core/formats/workflow-journal.js';
import type { WorkflowRecord } from '../../../../ports/workflow/workflow-store.js';
import { isIrreversibleError } from '../../../../workflow/define/workflow-errors.js';
import type { HandlerOperation } from '../../dead-letters/handler-operation.js';
import type { Trigger } from './triggers.js';

const POLL_INTERVAL_MS = 500;
/** A paused, blocked or stuck run does not end. The replay then reports it as unfinished. */
const MAX_WAIT_WITHOUT_PROGRESS_MS = seconds(30);

/** @returns the ids of the cancelled runs */
export async function cancelRuns(
  runs: AsyncIterable<WorkflowRecord>,
  trigger: Pick<Trigger, 'recordOf'>,
  client: { handleOfRecord(record: WorkflowRecord): { cancel(): Promise<void> } },
  { clock, signal }: Pick<HandlerOperation, 'clock' | 'signal'>,
): Promise<ReadonlySet<string>> {
  const unfinishedIds = new Set<string>();
  const cancelledIds = new Set<string>();
  for await (const record of runs) {
    unfinishedIds.add(record.id);
    try {
      await client.handleOfRecord(record).cancel();
      cancelledIds.add(record.id);
    } catch (error) {
      // That run may end by itself. An error would leave the earlier runs cancelled but not replaced.
      if (subcodeOf(error) !== 'CANCELLATION_AFTER_TIMEOUT' && !isIrreversibleError(error)) throw error;
    }
  }
  let progressMs = clock.elapsedMs();
  while (unfinishedIds.size > 0 && clock.elapsedMs() - progressMs < MAX_WAIT_WITHOUT_PROGRESS_MS) {
    await sleep(clock, POLL_INTERVAL_MS);
    for (const id of unfinishedIds) {
      if (signal.aborted) return cancelledIds;
      const record = await trigger.recordOf(id);
      if (record !== undefined && !hasEnded(record.status)) continue;
      unfinishedIds.delete(id);
      progressMs = clock.elapsedMs();
    }
  }
  return cancelledIds;
}
