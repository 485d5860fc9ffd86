// Converts between workflow rows and store values. JSON is stored in text columns, so custom JSON type parsers in the
// user's driver have no effect.
import { countLoadedBytes } from '../../../core/base/loaded-bytes.js';
import { toStorableText } from '../../../core/formats/stored-text.js';
import type {
  JournalEntry,
  JournalError,
  WorkflowStatus,
  WorkflowWait,
} from '../../../core/formats/workflow-journal.js';
import type {
  ExpiredSignal,
  InboxEvent,
  OutgoingRow,
  TakenOutgoing,
  WorkflowKey,
  WorkflowRecord,
  WorkflowSnapshot,
} from '../../../ports/workflow/workflow-store.js';
import type { HintedWorkflowRecord } from '../../../ports/workflow/omitted-values.js';
import type { WorkflowState } from '../../../ports/workflow/workflow-state.js';
import { toIndexableKey } from '../database/indexable-key.js';
import type { PostgresRow } from '../database/postgres-client.js';

const STATE_COLUMNS = 'version, run, run_started_ms, seed, status, waits, error, ended_ms, wake_ms';
const ACCEPTANCE_START = `strpos(beginning, '"acceptedInput":{')`;
/** PostgreSQL rejects some Unicode escapes, so it parses a copy of the same length without them. */
const ACCEPTANCE_LENGTH = String.raw`length(replace(beginning, E'\\u', E'\\b')::json ->> 'acceptedInput')`;
/** `acceptedInput` holds a copy of an input that its schema has changed. A small one is cheaper to send than to remove. */
const BEGINNING_WITHOUT_INPUT = `coalesce(CASE WHEN octet_length(beginning) > 65536 AND ${ACCEPTANCE_START} > 0
  THEN overlay(beginning PLACING 'null' FROM ${ACCEPTANCE_START} + length('"acceptedInput":') FOR ${ACCEPTANCE_LENGTH})
  END, beginning)`;

export const RECORD_COLUMNS_WITHOUT_VALUES: string = `${BEGINNING_WITHOUT_INPUT} AS beginning, ${STATE_COLUMNS}`;
export const RECORD_COLUMNS: string = `beginning, ${STATE_COLUMNS}, input, result`;

/** A small input is always sent, so that a reader without the codec's key fails at once. */
const MAX_UNWANTED_INPUT_BYTES = 4 * 1024;
export const RECORD_COLUMNS_WITHOUT_LARGE_INPUT: string = `beginning, ${STATE_COLUMNS},
  CASE WHEN octet_length(input) <= ${MAX_UNWANTED_INPUT_BYTES} THEN input END AS input, result`;

/** The columns of a record, without the values of a large one. The server knows a length without reading the value. */
export function smallRecordColumnsSql(maxBytes: number): string {
  const bytes = ['beginning', 'input', 'result'].map((column) => `coalesce(octet_length(${column}), 0)::bigint`);
  const isSmall = `${bytes.join(' + ')} <= ${maxBytes}`;
  return `${RECORD_COLUMNS_WITHOUT_VALUES}, CASE WHEN ${isSmall} THEN input END AS input,
    CASE WHEN ${isSmall} THEN result END AS result, CASE WHEN NOT ${isSmall} THEN 1 END AS omitted_values`;
}

/** The fields that rarely or never change, stored together in one column. */
type StaticWorkflowFields = Omit<
  WorkflowState,
  'version' | 'run' | 'runStartedMs' | 'seed' | 'input' | 'status' | 'waits' | 'result' | 'error' | 'endedMs'
>;

/** Returns an indexable key for a name and id of any length. */
export function toWorkflowIndexKey(key: WorkflowKey): string {
  return toIndexableKey(serializeWorkflowKey(key));
}

export function toAttributeIndexKey(key: string, value: string): string {
  return toIndexableKey(JSON.stringify([key, value]));
}

/** Stores `undefined` as NULL. */
export function toJsonOrNull(value: unknown): string | null {
  return value === undefined ? null : JSON.stringify(value);
}

/** Returns the column values for a new workflow, except its key. */
export function newWorkflowColumns(
  state: WorkflowState,
  wakeMs: number,
): Readonly<Record<string, string | number | null>> {
  const { version, run, runStartedMs, seed, input, status, waits, ...beginning } = state;
  const { name, id, createdMs }: StaticWorkflowFields = beginning;
  return {
    name: toStorableText(name),
    id: toStorableText(id),
    beginning: JSON.stringify(beginning),
    created_ms: createdMs,
    version,
    run,
    run_started_ms: runStartedMs,
    seed: JSON.stringify(seed),
    input: toJsonOrNull(input),
    status,
    waits: JSON.stringify(waits),
    wake_ms: wakeMs,
  };
}

export function toWorkflowRecord(row: PostgresRow): WorkflowRecord {
  const { input, result, error, ended_ms: endedMs, wake_ms: wakeMs } = row;
  const record = JSON.parse(String(row['beginning'])) as {
    -readonly [Name in keyof WorkflowRecord]: WorkflowRecord[Name];
  };
  record.version = Number(row['version']);
  record.run = Number(row['run']);
  record.runStartedMs = Number(row['run_started_ms']);
  record.seed = JSON.parse(String(row['seed'])) as string;
  record.status = String(row['status']) as WorkflowStatus;
  record.waits = JSON.parse(String(row['waits'])) as readonly WorkflowWait[];
  if (typeof input === 'string') record.input = JSON.parse(input);
  if (typeof result === 'string') record.result = JSON.parse(result);
  if (typeof error === 'string') record.error = JSON.parse(error) as JournalError;
  if (isNumeric(endedMs)) record.endedMs = Number(endedMs);
  if (isNumeric(wakeMs)) record.wakeMs = Number(wakeMs);
  return record;
}

export function toListedRecord(row: PostgresRow): HintedWorkflowRecord {
  const record = toWorkflowRecord(row);
  return isNumeric(row['omitted_values']) ? { ...record, hasOmittedValues: true } : record;
}

/** @param row has the columns from `selectInboxSql` and, optionally, `selectJournalSql` */
export function toWorkflowSnapshot(record: WorkflowRecord, row: PostgresRow): WorkflowSnapshot {
  return {
    record,
    journal: parseCommaSeparatedJson(row['journal']) as JournalEntry[],
    ...parseInbox(row['inbox']),
    ...(isNumeric(row['omitted_bytes']) && { omittedJournalBytes: Number(row['omitted_bytes']) }),
  };
}

/** @param row has the last row of the journal in a column of its own, which shows how many entries it has */
export function toPartialSnapshot(record: WorkflowRecord, row: PostgresRow): WorkflowSnapshot {
  const snapshot = toWorkflowSnapshot(record, row);
  const lastRow = parseCommaSeparatedJson(row['last_row']) as JournalEntry[];
  const inboxRanges = parseCommaSeparatedJson(row['ranges']) as [number, number][];
  return {
    ...snapshot,
    journal: snapshot.journal.concat(lastRow),
    positions: { lastRowSeq: Number(row['last_seq'] ?? 0), lastRowLength: lastRow.length, inboxRanges },
  };
}

/**
 * SQL for the column `journal`, with a workflow's journal rows as one string, or else `omitted_bytes`.
 * @param maxBytes an expression that may be null. The server knows the length of a value without reading it.
 * @param isWanted a condition without which both columns are null
 */
export function selectJournalSql(entries: string, number: string, maxBytes: string, isWanted: string = 'true'): string {
  const rows = `FROM ${entries} j WHERE j.workflow = ${number}`;
  const excess = `(SELECT sum(octet_length(j.entry)) ${rows} HAVING sum(octet_length(j.entry)) > ${maxBytes})`;
  return `CASE WHEN ${isWanted} THEN ${excess} END AS omitted_bytes,
    CASE WHEN ${isWanted} AND ${excess} IS NULL THEN (SELECT string_agg(j.entry, ',' ORDER BY j.seq) ${rows}) END AS journal`;
}

/**
 * SQL for the column `inbox`, with one `StoredInboxItem` for each unconsumed event.
 * @param maxBytes an expression that may be null. Above it, the only item is that of the newest event.
 */
export function selectInboxSql(events: string, number: string, maxBytes: string = 'NULL::float8'): string {
  const isOmitted = `(total_bytes > ${maxBytes}) IS TRUE`;
  const size = `CASE WHEN ${isOmitted} THEN ',' || total_bytes ELSE '' END`;
  return `(SELECT string_agg('[' || seq || ',' || event || ${size} || ']', ',' ORDER BY seq) FROM (
      SELECT i.seq, i.event, sum(octet_length(i.event)) OVER () AS total_bytes, max(i.seq) OVER () AS newest_seq
      FROM ${events} i WHERE i.workflow = ${number} AND i.event IS NOT NULL) unconsumed
    WHERE NOT ${isOmitted} OR seq = newest_seq) AS inbox`;
}

/** A signal that was buffered under a hashed key has that key. */
type StoredEvent = InboxEvent & { readonly longKey?: WorkflowKey };
type StoredInboxItem = readonly [seq: number, event: StoredEvent, omittedInboxBytes?: number];

function parseInbox(text: unknown): Pick<WorkflowSnapshot, 'inbox' | 'omittedInboxBytes'> {
  const items = parseCommaSeparatedJson(text) as StoredInboxItem[];
  const omittedInboxBytes = items[0]?.[2];
  const inbox = items.map(([seq, event]) => toInboxEvent(seq, event));
  return omittedInboxBytes === undefined ? { inbox } : { inbox, omittedInboxBytes };
}

export function parseInboxEvents(text: unknown): readonly InboxEvent[] {
  return parseInbox(text).inbox;
}

/** Every read of an inbox comes here, so only the rare event with a long key is copied. */
function toInboxEvent(seq: number, stored: StoredEvent): InboxEvent {
  if (stored.longKey === undefined) return Object.assign(stored, { seq });
  const { longKey: _longKey, ...event } = stored;
  return Object.assign(event, { seq });
}

function parseCommaSeparatedJson(text: unknown): unknown[] {
  if (typeof text !== 'string') return [];
  countLoadedBytes(text.length);
  return JSON.parse(`[${text}]`) as unknown[];
}

export function serializeWorkflowKey({ name, id }: WorkflowKey): string {
  return JSON.stringify([name, id]);
}

export function parseOutgoingMessageRow(row: PostgresRow): TakenOutgoing {
  const [name, id] = JSON.parse(String(row['key'])) as [string, string];
  return { key: { name, id }, ...(JSON.parse(String(row['message'])) as OutgoingRow) };
}

export function isHashedKey(indexKey: string): boolean {
  return !indexKey.startsWith('[');
}

export function toExpiredSignal(row: PostgresRow): ExpiredSignal {
  const text = String(row['key']);
  const stored = JSON.parse(String(row['event'])) as StoredEvent;
  const event = toInboxEvent(Number(row['seq']), stored);
  if (isHashedKey(text)) return { key: stored.longKey, event };
  const [name, id] = JSON.parse(text) as [string, string];
  return { key: { name, id }, event };
}

/** Numeric columns arrive as numbers or strings, depending on the driver's configuration. */
function isNumeric(column: unknown): boolean {
  return typeof column === 'string' || typeof column === 'number';
}
