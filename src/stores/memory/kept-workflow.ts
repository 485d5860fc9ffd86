// The in-memory store's representation of a workflow.
import { hasEnded, type JournalEntry } from '../../core/records/workflow-journal.js';
import { CONSUMED_IDS_KEPT, changedState, newState, type WorkflowState } from '../../ports/workflow-state.js';
import type {
  InboxEvent,
  NewWorkflow,
  WorkflowFilter,
  WorkflowKey,
  WorkflowRecord,
  WorkflowWrite,
  WriteAnswer,
} from '../../ports/workflow-store.js';

export interface KeptWorkflow {
  readonly key: WorkflowKey;
  /** Excludes the wake time; see `wakeMs`. */
  state: WorkflowState;
  journal: JournalEntry[];
  inbox: InboxEvent[];
  /** Ids of unconsumed events and retained consumed events, in arrival order. */
  readonly eventIds: Set<string>;
  /** Infinity if only an event can wake the workflow. */
  wakeMs: number;
  epoch: number;
  writeVersion: number;
  owner: string | undefined;
  leaseUntilMs: number;
  lastWrite: { readonly epoch: number; readonly answer: WriteAnswer } | undefined;
}

/** Signals for a workflow that has not started. */
export interface KeptSignals {
  events: { readonly event: InboxEvent; readonly untilMs: number }[];
}

/** An entry in the wake time index. */
export interface Wake {
  readonly wakeMs: number;
  readonly text: string;
  readonly kept: KeptWorkflow;
}

/** The length prefix prevents collisions between keys. */
export function keyText({ name, id }: WorkflowKey): string {
  return `${name.length}:${name}${id}`;
}

export function wakeOf(kept: KeptWorkflow): Wake {
  return { wakeMs: kept.wakeMs, text: keyText(kept.key), kept };
}

export function compareWakes(a: Wake, b: Wake): number {
  return a.wakeMs - b.wakeMs || (a.text < b.text ? -1 : a.text > b.text ? 1 : 0);
}

export function newWorkflow(key: WorkflowKey, workflow: NewWorkflow, nowMs: number): KeptWorkflow {
  const { name, id } = key;
  return {
    key: { name, id },
    state: newState(key, workflow, nowMs),
    journal: [],
    inbox: [],
    eventIds: new Set(),
    wakeMs: Infinity,
    epoch: 0,
    writeVersion: 0,
    owner: undefined,
    leaseUntilMs: -Infinity,
    lastWrite: undefined,
  };
}

/** Applies an accepted write. The caller handles the lease and outgoing messages. */
export function changeWorkflow(
  kept: KeptWorkflow,
  { change, entries, consumed, nowMs, attributes, keepsInbox }: WorkflowWrite,
): void {
  kept.state = changedState(kept.state, change, nowMs);
  if (attributes !== undefined) kept.state = { ...kept.state, attributes };
  kept.journal.push(...entries);
  kept.inbox = kept.inbox.filter(({ seq }) => !consumed.includes(seq));
  if (change.status === 'continued') {
    kept.journal = [];
    forgetConsumed(kept);
  }
  if (hasEnded(kept.state.status) && keepsInbox !== true) clearInbox(kept);
}

export function clearInbox(kept: KeptWorkflow): void {
  kept.inbox = [];
  kept.eventIds.clear();
}

function forgetConsumed({ eventIds, inbox }: KeptWorkflow): void {
  const unread = new Set(inbox.map(({ eventId }) => eventId));
  const consumed = [...eventIds].filter((id) => !unread.has(id));
  for (const id of consumed.slice(0, -CONSUMED_IDS_KEPT)) eventIds.delete(id);
}

export function recordOf({ state, wakeMs }: KeptWorkflow): WorkflowRecord {
  return wakeMs === Infinity ? state : { ...state, wakeMs };
}

export function matches(record: WorkflowRecord, filter: WorkflowFilter): boolean {
  const { name, status, attributes = {}, createdFromMs = -Infinity, createdBeforeMs = Infinity, after } = filter;
  if (name !== undefined && record.name !== name) return false;
  if (status !== undefined && record.status !== status) return false;
  if (record.createdMs < createdFromMs || record.createdMs >= createdBeforeMs) return false;
  if (after !== undefined && !(filter.order === 'newest' ? isBehind(after, record) : isBehind(record, after)))
    return false;
  return Object.entries(attributes).every(([key, value]) => record.attributes[key] === value);
}

type Place = Pick<WorkflowRecord, 'createdMs' | 'name' | 'id'>;

function isBehind(record: Place, after: Place): boolean {
  if (record.createdMs !== after.createdMs) return record.createdMs > after.createdMs;
  if (record.name !== after.name) return record.name > after.name;
  return record.id > after.id;
}
