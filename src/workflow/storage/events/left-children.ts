// A run cancels its attached children, but may end before they have cleaned up. The next run of its id receives their
// keys in an event, and waits for them (`worker/admission/earlier-children.ts`).
import type { JournalEntry } from '../../../core/formats/workflow-journal.js';
import { BARRIER_EVENT_ID_PREFIX } from '../../../ports/workflow/workflow-state.js';
import type {
  WorkflowEvent,
  WorkflowKey,
  WorkflowRecord,
  WorkflowSnapshot,
} from '../../../ports/workflow/workflow-store.js';
import { WAKE_UP_TIME } from './barrier-event.js';

const EVENT_ID_PREFIX = `${BARRIER_EVENT_ID_PREFIX}children/`;

export interface UncompletedChild {
  readonly key: WorkflowKey;
  readonly hasFailed: boolean;
  readonly isDetached: boolean;
}

export interface LeftChildren {
  readonly children: readonly UncompletedChild[];
  /** When their parent ended. */
  readonly endedMs: number;
}

/** The children whose completion the parent has not recorded. */
export function uncompletedChildren(journal: readonly JournalEntry[]): readonly UncompletedChild[] {
  const results = new Map(
    journal.flatMap((entry) =>
      entry.kind === 'completed' || entry.kind === 'failed' ? [[entry.at, entry.kind] as const] : [],
    ),
  );
  return journal.flatMap((entry) => {
    if (entry.kind !== 'command' || entry.child === undefined || results.get(entry.at) === 'completed') return [];
    const key = { name: entry.name, id: entry.child };
    return { key, hasFailed: results.has(entry.at), isDetached: entry.awaits === 'start' };
  });
}

/** False for a workflow that had taken the child's id. */
export function isChildOf({ parent }: Pick<WorkflowRecord, 'parent'>, { name, id }: WorkflowKey): boolean {
  return parent?.name === name && parent.id === id;
}

/** Includes failed children, which may have left their own. A termination cancels none, so none is cleaning up. */
export function childrenLeftBy({ record, journal }: WorkflowSnapshot): LeftChildren {
  const children = record.status === 'terminated' ? [] : uncompletedChildren(journal);
  return { children: children.filter(({ isDetached }) => !isDetached), endedMs: record.endedMs ?? 0 };
}

/**
 * The event has the form of a barrier that proves nothing, so older workers ignore it. A run that has ended while it
 * waited passes its event on.
 */
export function createLeftChildrenEvents(previous: WorkflowSnapshot): readonly WorkflowEvent[] {
  const left = previous.inbox.map(decodeLeftChildren).find((each) => each !== undefined) ?? childrenLeftBy(previous);
  if (left.children.length === 0) return [];
  const payload = { run: 0, at: 0, sentMs: WAKE_UP_TIME, left };
  return [{ kind: 'child-ended', eventId: `${EVENT_ID_PREFIX}${previous.record.run}`, payload }];
}

export function decodeLeftChildren({ eventId, payload }: WorkflowEvent): LeftChildren | undefined {
  return eventId.startsWith(EVENT_ID_PREFIX) ? (payload as { readonly left?: LeftChildren }).left : undefined;
}
