// The in-memory store's representation of a workflow.
import { hasEnded, type JournalEntry } from '../../core/formats/workflow-journal.js';
import type { CountedGroup } from '../../ports/workflow/workflow-counts.js';
import {
  SINGLE_RUN_EVENT_ID_PATTERNS,
  MAX_CONSUMED_EVENT_IDS,
  applyStateChange,
  createInitialState,
  type WorkflowState,
} from '../../ports/workflow/workflow-state.js';
import type {
  InboxEvent,
  NewWorkflow,
  StreamBatch,
  WorkflowFilter,
  WorkflowKey,
  WorkflowRecord,
  WorkflowWrite,
  WriteAnswer,
} from '../../ports/workflow/workflow-store.js';

export interface StoredWorkflow {
  readonly key: WorkflowKey;
  /** Excludes the wake time; see `wakeMs`. */
  state: WorkflowState;
  journal: JournalEntry[];
  inbox: InboxEvent[];
  /** The `seq` of a batch is its index plus one. */
  streamBatches: StreamBatch[];
  /** How many batches came before the first of `streamBatches`. */
  trimmedBatchCount: number;
  /** Ids of unconsumed events and retained consumed events, in arrival order. */
  readonly seenEventIds: Set<string>;
  /** Infinity if only an event can wake the workflow. */
  wakeMs: number;
  leaseEpoch: number;
  writeVersion: number;
  leaseOwner: string | undefined;
  leaseUntilMs: number;
  lastWrite: { readonly leaseEpoch: number; readonly answer: WriteAnswer } | undefined;
}

/** Signals for a workflow that has not started. */
export interface BufferedSignals {
  readonly key: WorkflowKey;
  events: { readonly event: InboxEvent; readonly untilMs: number }[];
}

/** An entry in the wake time index. */
export interface WakeIndexEntry {
  readonly wakeMs: number;
  readonly keyString: string;
  readonly storedWorkflow: StoredWorkflow;
}

/** The length prefix prevents collisions between keys. */
export function workflowKeyToString({ name, id }: WorkflowKey): string {
  return `${name.length}:${name}${id}`;
}

export function toWakeIndexEntry(stored: StoredWorkflow): WakeIndexEntry {
  return { wakeMs: stored.wakeMs, keyString: workflowKeyToString(stored.key), storedWorkflow: stored };
}

export function compareByWakeTime(a: WakeIndexEntry, b: WakeIndexEntry): number {
  return a.wakeMs - b.wakeMs || (a.keyString < b.keyString ? -1 : a.keyString > b.keyString ? 1 : 0);
}

export function newWorkflow(key: WorkflowKey, workflow: NewWorkflow, nowMs: number): StoredWorkflow {
  const { name, id } = key;
  return {
    key: { name, id },
    state: createInitialState(key, workflow, nowMs),
    journal: [],
    inbox: [],
    streamBatches: [],
    trimmedBatchCount: 0,
    seenEventIds: new Set(),
    wakeMs: Infinity,
    leaseEpoch: 0,
    writeVersion: 0,
    leaseOwner: undefined,
    leaseUntilMs: -Infinity,
    lastWrite: undefined,
  };
}

/** Applies an accepted write. The caller handles the lease and outgoing messages. */
export function applyWorkflowWrite(
  stored: StoredWorkflow,
  { change, entries, consumed, nowMs, attributes, movedStart, keepsInbox, streamBatches = [] }: WorkflowWrite,
): void {
  stored.state = applyStateChange(stored.state, change, nowMs);
  if (attributes !== undefined) stored.state = { ...stored.state, attributes };
  if (movedStart !== undefined) stored.state = { ...stored.state, ...movedStart };
  stored.journal.push(...entries);
  stored.streamBatches.push(...streamBatches);
  const consumedSeqs = new Set(consumed);
  stored.inbox = stored.inbox.filter(({ seq }) => !consumedSeqs.has(seq));
  if (change.status === 'continued') {
    stored.journal = [];
    trimConsumedEventIds(stored);
  }
  if (hasEnded(stored.state.status) && keepsInbox !== true) clearInbox(stored);
}

export function clearInbox(stored: StoredWorkflow): void {
  stored.inbox = [];
  stored.seenEventIds.clear();
}

function trimConsumedEventIds({ seenEventIds, inbox }: StoredWorkflow): void {
  const unread = new Set(inbox.map(({ eventId }) => eventId));
  const consumed = [...seenEventIds].filter((id) => !unread.has(id));
  const kept = new Set(eventIdsToKeep(consumed));
  for (const id of consumed) if (!kept.has(id)) seenEventIds.delete(id);
}

const SINGLE_RUN_EVENT_ID = new RegExp(`^(${SINGLE_RUN_EVENT_ID_PATTERNS.join('|').replaceAll('*', '.*')})$`, 's');

export function eventIdsToKeep(ids: Iterable<string>): readonly string[] {
  return [...ids].filter((id) => !SINGLE_RUN_EVENT_ID.test(id)).slice(-MAX_CONSUMED_EVENT_IDS);
}

export function toWorkflowRecord({ state, wakeMs }: StoredWorkflow): WorkflowRecord {
  return wakeMs === Infinity ? state : { ...state, wakeMs };
}

export function toCountedGroup({ state, wakeMs }: StoredWorkflow, nowMs: number = -Infinity): CountedGroup {
  const { name, status, waits, runStartedMs } = state;
  if (wakeMs <= nowMs) return { name, status, count: 1, reason: 'worker', sinceMs: wakeMs };
  return {
    name,
    status,
    count: 1,
    reason: waits[0]?.limiter === undefined ? undefined : 'limit',
    sinceMs: runStartedMs,
  };
}

export function matchesFilter(record: WorkflowRecord, filter: WorkflowFilter): boolean {
  const { name, status, attributes = {}, createdFromMs = -Infinity, createdBeforeMs = Infinity, after } = filter;
  if (name !== undefined && record.name !== name) return false;
  if (status !== undefined && record.status !== status) return false;
  if (record.createdMs < createdFromMs || record.createdMs >= createdBeforeMs) return false;
  if (after !== undefined && !(filter.order === 'newest' ? sortsAfter(after, record) : sortsAfter(record, after))) {
    return false;
  }
  return Object.entries(attributes).every(([key, value]) => record.attributes[key] === value);
}

type ListPosition = Pick<WorkflowRecord, 'createdMs' | 'name' | 'id'>;

function sortsAfter(record: ListPosition, after: ListPosition): boolean {
  if (record.createdMs !== after.createdMs) return record.createdMs > after.createdMs;
  if (record.name !== after.name) return record.name > after.name;
  return record.id > after.id;
}
