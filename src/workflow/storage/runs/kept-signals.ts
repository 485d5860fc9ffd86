// The signals that a retry has kept but not read when it continues as new. They return to the inbox, where their ids
// show that they arrived before everything else.
import type { WorkflowEvent } from '../../../ports/workflow/workflow-store.js';

const KEPT_SIGNAL_ID_PREFIX = '/kept/';

export function createKeptSignalEvent(uniqueId: string, name: string, payload: unknown): WorkflowEvent {
  return { kind: 'signal', name, eventId: KEPT_SIGNAL_ID_PREFIX + uniqueId, payload };
}

export function isKeptSignal({ eventId }: WorkflowEvent): boolean {
  return eventId.startsWith(KEPT_SIGNAL_ID_PREFIX);
}
