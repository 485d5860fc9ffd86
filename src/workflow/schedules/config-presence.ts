// Tells whether a live worker has a declared schedule. The worker says so once in each period, with a buffered
// signal, which every store keeps and then purges. The questions of `release-presence.ts` need a worker to ask them,
// whereas a client must also get this answer when no worker is left.
import type { WorkflowKey, WorkflowStore } from '../../ports/workflow-store.js';

export interface PresenceSubject extends WorkflowKey {
  readonly periodMs: number;
}

const SIGNAL = { kind: 'signal', name: 'known', eventId: 'known' } as const;

export async function announcePresence(store: WorkflowStore, subject: PresenceSubject, nowMs: number): Promise<void> {
  await store.append(keyOfPeriod(subject, nowMs), SIGNAL, { nowMs, keepMs: 2 * subject.periodMs });
}

/** Whether a worker has announced the subject in this period or the one before. */
export async function isPresent(store: WorkflowStore, subject: PresenceSubject, nowMs: number): Promise<boolean> {
  // A signal that is dated 0 and expires at once finds an existing one, and counts for nothing itself.
  const wasAnnounced = async (atMs: number): Promise<boolean> =>
    (await store.append(keyOfPeriod(subject, atMs), SIGNAL, { nowMs: 0, keepMs: 0 })) === 'known';
  return (await wasAnnounced(nowMs)) || wasAnnounced(nowMs - subject.periodMs);
}

function keyOfPeriod({ name, id, periodMs }: PresenceSubject, atMs: number): WorkflowKey {
  return { name, id: `${id}/${Math.floor(atMs / periodMs)}` };
}
