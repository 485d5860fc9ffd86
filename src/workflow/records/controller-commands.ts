// Sends commands to controllers. A worker deletes an unused controller, so a command may have to create it again.
import { PulseworkError } from '../../core/base/errors.js';
import type { WorkflowKey, WorkflowStore } from '../../ports/workflow-store.js';
import { createRecordIfAbsent } from './controller-record.js';

/** A new controller is not deleted for a long time, so the second try succeeds unless the store is broken. */
const MAX_TRIES = 5;

export interface NewController {
  readonly state: unknown;
  readonly attributes?: Readonly<Record<string, string>> | undefined;
}

/** A repeated `eventId` is dropped. @param create without it, a command for a missing controller is dropped too */
export async function sendCommand(
  store: WorkflowStore,
  key: WorkflowKey,
  { eventId, command, nowMs }: { readonly eventId: string; readonly command: unknown; readonly nowMs: number },
  create?: NewController,
): Promise<void> {
  // A store would buffer a signal for a missing record, and answer as if the record existed.
  const event = { kind: 'resume', eventId, payload: command } as const;
  for (let tries = 0; tries < MAX_TRIES; tries++) {
    const answer = await store.append(key, event, { nowMs, keepMs: 0 });
    if (answer === 'added' || answer === 'known' || create === undefined) return;
    if (answer === 'ended') await store.delete?.(key);
    await createRecordIfAbsent(store, key, create.state, nowMs, create.attributes);
  }
  throw new PulseworkError('STORE_FAILED', `store "${store.name}": the record "${key.name}" could not be created`);
}
