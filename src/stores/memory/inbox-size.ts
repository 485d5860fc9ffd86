// Applies `maxInboxBytes` as the durable stores do, so that tests meet the same limits.
import type { InboxEvent, WorkflowSnapshot } from '../../ports/workflow/workflow-store.js';

/** Stored events never change. */
const bytesByEvent = new WeakMap<InboxEvent, number>();

export function limitInbox(
  inbox: readonly InboxEvent[],
  maxBytes: number | undefined,
): Pick<WorkflowSnapshot, 'inbox' | 'omittedInboxBytes'> {
  if (maxBytes === undefined) return { inbox };
  const bytes = inbox.reduce((sum, event) => sum + bytesOf(event), 0);
  return bytes > maxBytes ? { inbox: inbox.slice(-1), omittedInboxBytes: bytes } : { inbox };
}

function bytesOf(event: InboxEvent): number {
  const bytes = bytesByEvent.get(event) ?? Buffer.byteLength(JSON.stringify(event));
  bytesByEvent.set(event, bytes);
  return bytes;
}
