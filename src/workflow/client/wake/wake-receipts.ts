// Remembers the wakes of a sleep beyond their run, because `continueAsNew` and a retry begin a new journal.
//
// Each wake leaves one receipt for its run and one for the workflow. They say only which run the call was meant for, so
// they can be stored before the wake: if that write fails, a repeat in the same run still takes effect.
import type { WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import { startIdOf } from '../../events/run-identity.js';
import { shortHash } from '../../values/run-values.js';
import type { ClientHost } from '../client-host.js';
import type { WakeRequest } from './wake-plan.js';

export async function rememberWake(host: ClientHost, record: WorkflowRecord, request: WakeRequest): Promise<void> {
  const { sleep, eventId } = request;
  if (typeof sleep !== 'string') return;
  const { receipts } = host.records.quiet;
  // A call without an `eventId` must learn of every wake of its sleep's name.
  for (const each of new Set([eventId, undefined])) {
    const ids = receiptIdsOf(record, sleep, each);
    await receipts.add(ids.inRun);
    await receipts.add(ids.inWorkflow);
  }
}

export async function wasWokenInEarlierRun(
  host: ClientHost,
  record: WorkflowRecord,
  { sleep, eventId }: WakeRequest,
): Promise<boolean> {
  if (typeof sleep !== 'string' || record.run === 1) return false;
  const { receipts } = host.records.quiet;
  const ids = receiptIdsOf(record, sleep, eventId);
  return (await receipts.has(ids.inWorkflow)) && !(await receipts.has(ids.inRun));
}

function receiptIdsOf(
  record: WorkflowRecord,
  sleep: string,
  eventId: string | undefined,
): { readonly inWorkflow: string; readonly inRun: string } {
  const inWorkflow = `wake/${shortHash([record.name, record.id, startIdOf(record), sleep, eventId])}`;
  return { inWorkflow, inRun: `${inWorkflow}/${record.run}` };
}
