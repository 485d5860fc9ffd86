// Pauses workflows and workflow types, and ends the backoff of steps.
import { hasEnded } from '../../core/records/workflow-journal.js';
import type { WorkflowKey } from '../../ports/workflow-store.js';
import { TYPE_PAUSE_RECORD_NAME } from '../pauses/pauses.js';
import { unsupportedByStoreError, workflowNotFoundError, wrongStateError } from '../define/workflow-errors.js';
import { createRecordIfAbsent } from '../records/controller-record.js';
import { OPERATOR_SIGNAL_NAMES } from '../records/inbox-item.js';
import { createSeenIdEvent } from '../records/waiting-starts.js';
import { listStoredRecords, removeRecord, withoutCodec } from '../records/stored-records.js';
import type { ClientHost } from './client-host.js';

/** @throws WorkflowError WORKFLOW_NOT_FOUND or ILLEGAL_STATE */
export async function sendOperatorSignal(
  host: ClientHost,
  key: WorkflowKey,
  command: keyof typeof OPERATOR_SIGNAL_NAMES,
): Promise<void> {
  const record = await host.storeOnce('reading a workflow', (store) => store.get(key));
  if (record === undefined) throw workflowNotFoundError(key);
  const event = { kind: 'signal', name: OPERATOR_SIGNAL_NAMES[command], eventId: host.newSeed() } as const;
  const times = { nowMs: host.clock.now(), keepMs: 0 };
  if (
    hasEnded(record.status) ||
    (await host.storeOnce('storing a workflow event', (store) => store.append(key, event, times))) === 'ended'
  )
    throw wrongStateError(key, 'has already ended');
  host.dispatch(key, false);
}

export function pauseType(host: ClientHost, name: string): Promise<void> {
  return host.storeOnce('pausing a workflow type', async (store) => {
    if (store.delete === undefined) throw unsupportedByStoreError(host.storeName, 'pausing a type', 'delete');
    await createRecordIfAbsent(withoutCodec(store), { name: TYPE_PAUSE_RECORD_NAME, id: name }, null, host.clock.now());
  });
}

/** If this is interrupted, the remaining workflows continue at their next periodic check. */
export async function resumeType(host: ClientHost, name: string): Promise<void> {
  const times = { nowMs: host.clock.now(), keepMs: 0 };
  await host.storeOnce('resuming a workflow type', (store) =>
    removeRecord(store, { name: TYPE_PAUSE_RECORD_NAME, id: name }, times.nowMs),
  );
  for (const status of ['running', 'stuck'] as const)
    for await (const page of listStoredRecords((what, call) => host.storeOnce(what, call), { name, status }))
      // A parked workflow has an error, which may be encrypted. Any event makes it due.
      for (const { id } of page.filter(({ error }) => error !== undefined))
        await host.storeOnce('storing a workflow event', (store) =>
          store.append({ name, id }, createSeenIdEvent(host.newSeed()), times),
        );
}
