// Encodes the arguments of the statements in `workflow-batch-statements.ts`. Times are sent as strings, because JSON has
// no infinite numbers.
import { toStorableText } from '../../../core/formats/stored-text.js';
import { hasEnded } from '../../../core/formats/workflow-journal.js';
import type { ClaimOffer, EarlyWrite, LeaseOffer } from '../../../ports/workflow/early-calls.js';
import type { WorkflowState } from '../../../ports/workflow/workflow-state.js';
import type {
  AcquireRequest,
  WorkflowChange,
  WorkflowEvent,
  WorkflowKey,
  WorkflowStore,
  WorkflowWrite,
} from '../../../ports/workflow/workflow-store.js';
import { MAX_GROUPED_CALL_JSON_LENGTH, type GroupedCall } from '../database/call-batcher.js';
import { toIndexableKey } from '../database/indexable-key.js';
import type { PostgresRow } from '../database/postgres-client.js';
import type { TrailingNotification } from '../database/prepared-statements.js';
import {
  toAttributeIndexKey,
  toJsonOrNull,
  newWorkflowColumns,
  serializeWorkflowKey,
  toWorkflowIndexKey,
  isHashedKey,
} from './workflow-rows.js';

/** An early lease reads no longer journal or inbox, which its owner may have cached, or be unable to hold. */
const MAX_EARLY_READ_BYTES = 16 * 1_024;

/** The optional parts of the write statement. */
export type OptionalWriteClause = 'events' | 'continued' | 'outgoing' | 'attributes' | 'stream';

export interface EarlyLeaseCall {
  readonly argumentsJson: string;
  onRow(row: PostgresRow): void;
}

export interface WorkflowCall extends GroupedCall {
  /** An input or entries that are too large for a group. As a parameter of its own, the JSON is not escaped again. */
  readonly largeValue?: string | undefined;
  /** Whether the statement needs the advisory lock of the key, because the workflow has no row to lock. */
  readonly locksKey?: boolean;
  /** If its group has no answer after this time, the call runs alone. It must be safe to repeat. */
  readonly maxGroupWaitMs?: number;
  /** Used only if the call runs alone. The calls of a group share a later statement for their notifications. */
  readonly notification?: TrailingNotification | undefined;
  /** Leases the workflow in the transaction of this start or event. */
  readonly earlyLease?: EarlyLeaseCall | undefined;
  readonly neededWriteClauses?: Readonly<Record<OptionalWriteClause, boolean>>;
}

/** @param fields a new object, which receives the key */
export function buildWorkflowCall(workflow: WorkflowKey, fields: Record<string, unknown> = {}): WorkflowCall {
  const key = toWorkflowIndexKey(workflow);
  fields['key'] = key;
  return { key, argumentsJson: JSON.stringify(fields) };
}

export function buildStartCall(state: WorkflowState, nowMs: number): WorkflowCall {
  const columns = newWorkflowColumns(state, nowMs);
  const { small: input, large: largeValue } = splitBySize(columns['input']);
  const attributes = toAttributeIndexKeys(state.attributes);
  // A parent's children are created in the order of their starts.
  const series = state.parent && toWorkflowIndexKey(state.parent);
  return { ...buildWorkflowCall(state, { attributes, ...columns, input }), largeValue, series, locksKey: true };
}

export function buildAppendEventCall(key: WorkflowKey, event: WorkflowEvent, nowMs: number): WorkflowCall {
  return buildWorkflowCall(key, eventFields(event, nowMs));
}

export function buildBufferSignalCall(...[key, signal, times]: Parameters<WorkflowStore['append']>): WorkflowCall {
  const { nowMs, keepMs } = times;
  // The row has only a hash of a long key, but the signal's dead letter needs the key itself.
  const event = isHashedKey(toWorkflowIndexKey(key)) ? { ...signal, longKey: { name: key.name, id: key.id } } : signal;
  const fields = { ...eventFields(event, nowMs), until_ms: String(nowMs + keepMs), is_lookup: isLookup(times) };
  return { ...buildWorkflowCall(key, fields), locksKey: !isLookup(times) };
}

/** No start can receive a signal that expires at time 0. Its sender only asks whether a copy is buffered. */
export function isLookup({ nowMs, keepMs }: Parameters<WorkflowStore['append']>[2]): boolean {
  return nowMs === 0 && keepMs === 0;
}

function eventFields(event: WorkflowEvent, nowMs: number): Record<string, unknown> {
  return { event_id: toIndexableKey(event.eventId), event: serializeEvent(event, nowMs), now_ms: String(nowMs) };
}

export function serializeEvent(event: WorkflowEvent, atMs: number): string {
  return JSON.stringify({ ...event, atMs });
}

export function buildAcquireLeaseCall(key: WorkflowKey, request: AcquireRequest): WorkflowCall {
  const { owner, nowMs, leaseMs, known, versions } = request;
  return buildWorkflowCall(key, {
    owner: toStorableText(owner),
    now_ms: String(nowMs),
    until_ms: String(nowMs + leaseMs),
    max_bytes: request.maxJournalBytes,
    max_inbox_bytes: request.maxInboxBytes,
    omits_journal: request.omits?.journal,
    omits_inbox: request.omits?.inbox,
    known_version: known?.writeVersion,
    known_seed: toJsonOrNull(known?.seed),
    versions: versions?.filter(({ name }) => name === key.name).map(({ version }) => version),
  });
}

export function withEarlyLease(call: WorkflowCall, key: WorkflowKey, offer: LeaseOffer | undefined): WorkflowCall {
  if (offer === undefined) return call;
  const request = { ...offer.request, maxJournalBytes: MAX_EARLY_READ_BYTES, maxInboxBytes: MAX_EARLY_READ_BYTES };
  const { argumentsJson } = buildAcquireLeaseCall(key, request);
  return { ...call, earlyLease: { argumentsJson, onRow: (answer) => offer.onGranted({ request, answer }) } };
}

export function changesBeginning({ attributes, movedStart }: WorkflowWrite): boolean {
  return attributes !== undefined || movedStart !== undefined;
}

function changedBeginningColumns({ attributes, movedStart }: WorkflowWrite, beginning: string): object {
  const { runStartedMs, ...startFields } = movedStart ?? {};
  const fields = { ...(JSON.parse(beginning) as object), ...(attributes && { attributes }), ...startFields };
  return {
    beginning: JSON.stringify(fields),
    ...(attributes && { attributes: toAttributeIndexKeys(attributes) }),
    ...(movedStart && { run_started_ms: String(runStartedMs) }),
  };
}

/** @param beginning the current value of that column, if the write changes it */
export function buildWriteCall(key: WorkflowKey, write: EarlyWrite, beginning: string = '{}'): WorkflowCall {
  const { change, consumed, outgoing, release, movedStart, keepsInbox, unlessNewEvent, streamBatches } = write;
  const continued = change.status === 'continued';
  const ends = !continued && hasEnded(change.status);
  const { small: entries, large: largeValue } = splitBySize(serializeEntries(write));
  const call = buildWorkflowCall(key, {
    epoch: write.epoch,
    write_version: write.expectedVersion,
    entries,
    consumed,
    last_consumed: continued ? consumed.reduce((last, seq) => Math.max(last, seq), 0) : undefined,
    seen: release?.seen,
    keeps_inbox: keepsInbox,
    unless_new_event: unlessNewEvent,
    wake_ms: ends ? undefined : release?.wakeMs?.toString(),
    batches: streamBatches?.map((batch) => JSON.stringify(batch)),
    ...changedColumns(change, write.nowMs),
    ...(changesBeginning(write) && changedBeginningColumns(write, beginning)),
    ...(outgoing.length > 0 && {
      sender: serializeWorkflowKey(key),
      message_ids: outgoing.map(({ messageId }) => toIndexableKey(messageId)),
      messages: outgoing.map(({ messageId, message }) => JSON.stringify({ messageId, message })),
      ...(write.claimOffer && claimFields(write.claimOffer)),
    }),
  });
  const parts = {
    events: (ends && keepsInbox !== true) || consumed.length > 0,
    // This clause also sets `run_started_ms`.
    continued: continued || movedStart !== undefined,
    outgoing: outgoing.length > 0,
    attributes: changesBeginning(write),
    stream: streamBatches !== undefined,
  };
  return { key: call.key, argumentsJson: call.argumentsJson, neededWriteClauses: parts, largeValue };
}

function claimFields({ owner, nowMs, leaseMs, heldMessageIds }: ClaimOffer): Record<string, unknown> {
  return {
    claim_owner: toStorableText(owner),
    claim_until_ms: String(nowMs + leaseMs),
    held_ids: heldMessageIds.map(toIndexableKey),
  };
}

/** Readers join the rows of a journal with commas, so one row can hold all entries of a write. */
function serializeEntries({ change, entries }: WorkflowWrite): string | undefined {
  return change.status === 'continued' || entries.length === 0 ? undefined : JSON.stringify(entries).slice(1, -1);
}

function splitBySize(json: unknown): { readonly small?: unknown; readonly large?: string } {
  return typeof json === 'string' && json.length > MAX_GROUPED_CALL_JSON_LENGTH ? { large: json } : { small: json };
}

function toAttributeIndexKeys(attributes: WorkflowState['attributes']): readonly string[] {
  return Object.entries(attributes).map(([name, value]) => toAttributeIndexKey(name, value));
}

/** The equivalent of `applyStateChange`. */
function changedColumns(change: WorkflowChange, nowMs: number): object {
  if (change.status === 'continued') {
    const { input, seed, version } = change;
    const run = { run_started_ms: String(nowMs), input: toJsonOrNull(input), seed: toJsonOrNull(seed), version };
    return { status: 'running', waits: '[]', ...run };
  }
  const status = change.status;
  const error = toJsonOrNull(change.error);
  if ('waits' in change) return { status, error, waits: JSON.stringify(change.waits) };
  return { status, error, waits: '[]', result: toJsonOrNull(change.result), ended_ms: String(nowMs) };
}
