// Encodes the arguments of the statements in `workflow-group-statements.ts`. Times are sent as strings, because JSON has
// no infinite numbers.
import { toStorableText } from '../../core/records/stored-text.js';
import { hasEnded } from '../../core/records/workflow-journal.js';
import type { WorkflowState } from '../../ports/workflow-state.js';
import type {
  AcquireRequest,
  WorkflowChange,
  WorkflowEvent,
  WorkflowKey,
  WorkflowWrite,
} from '../../ports/workflow-store.js';
import type { GroupedCall } from './call-groups.js';
import { keyColumn } from './key-column.js';
import { attributeText, json, newRow, outgoingKey, workflowKey } from './workflow-rows.js';

/** The optional parts of the write statement. */
export type WriteClause = 'events' | 'continued' | 'outgoing' | 'attributes';

export interface WorkflowCall extends GroupedCall {
  readonly parts?: Readonly<Record<WriteClause, boolean>>;
}

export function keyCall(workflow: WorkflowKey, fields?: object): WorkflowCall {
  const key = workflowKey(workflow);
  return { key, json: JSON.stringify({ key, ...fields }) };
}

export function startCall(state: WorkflowState, nowMs: number): WorkflowCall {
  const columns = Object.entries(newRow(state, nowMs)).map(([name, { value }]) => [name, value] as const);
  return keyCall(state, { ...Object.fromEntries(columns), attributes: attributeTexts(state.attributes) });
}

export function appendCall(key: WorkflowKey, event: WorkflowEvent, nowMs: number): WorkflowCall {
  return keyCall(key, { event_id: keyColumn(event.eventId), event: eventText(event, nowMs), now_ms: String(nowMs) });
}

export function eventText(event: WorkflowEvent, atMs: number): string {
  return JSON.stringify({ ...event, atMs });
}

export function acquireCall(key: WorkflowKey, request: AcquireRequest): WorkflowCall {
  const { owner, nowMs, leaseMs, known, versions } = request;
  return keyCall(key, {
    owner: toStorableText(owner),
    now_ms: String(nowMs),
    until_ms: String(nowMs + leaseMs),
    known_version: known?.writeVersion,
    known_seed: json(known?.seed),
    versions: versions?.filter(({ name }) => name === key.name).map(({ version }) => version),
  });
}

/** @param beginning the current value of that column, if the write replaces the attributes in it */
export function writeCall(key: WorkflowKey, write: WorkflowWrite, beginning: string = '{}'): WorkflowCall {
  const { change, consumed, entries, outgoing, release, attributes, keepsInbox, unlessNewEvent } = write;
  const continued = change.status === 'continued';
  const ends = !continued && hasEnded(change.status);
  const call = keyCall(key, {
    epoch: write.epoch,
    write_version: write.expectedVersion,
    // Readers join the rows of a journal with commas, so one row can hold all entries of a write.
    entries: continued || entries.length === 0 ? undefined : JSON.stringify(entries).slice(1, -1),
    consumed,
    seen: release?.seen,
    keeps_inbox: keepsInbox,
    unless_new_event: unlessNewEvent,
    wake_ms: ends ? undefined : release?.wakeMs?.toString(),
    ...changedColumns(change, write.nowMs),
    ...(attributes !== undefined && {
      beginning: JSON.stringify({ ...(JSON.parse(beginning) as object), attributes }),
      attributes: attributeTexts(attributes),
    }),
    ...(outgoing.length > 0 && {
      sender: outgoingKey(key),
      message_ids: outgoing.map(({ messageId }) => keyColumn(messageId)),
      messages: outgoing.map(({ messageId, message }) => JSON.stringify({ messageId, message })),
    }),
  });
  const parts = {
    events: (ends && keepsInbox !== true) || consumed.length > 0,
    continued,
    outgoing: outgoing.length > 0,
    attributes: attributes !== undefined,
  };
  return { key: call.key, json: call.json, parts };
}

function attributeTexts(attributes: WorkflowState['attributes']): readonly string[] {
  return Object.entries(attributes).map(([name, value]) => attributeText(name, value));
}

/** The equivalent of `changedState`. */
function changedColumns(change: WorkflowChange, nowMs: number): object {
  if (change.status === 'continued') {
    const { input, seed, version } = change;
    const run = { run_started_ms: String(nowMs), input: json(input), seed: json(seed), version };
    return { status: 'running', waits: '[]', ...run };
  }
  const [status, error] = [change.status, json(change.error)];
  if ('waits' in change) return { status, error, waits: JSON.stringify(change.waits) };
  return { status, error, waits: '[]', result: json(change.result), ended_ms: String(nowMs) };
}
