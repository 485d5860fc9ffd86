// SQL that retries, forks or deletes one workflow. Each statement returns a row if it took effect.
import { ENGINE_SIGNAL_NAMES } from '../../../core/formats/engine-signals.js';
import { MAX_CONSUMED_EVENT_IDS } from '../../../ports/workflow/workflow-state.js';
import type { RestoredWorkflow, WorkflowKey } from '../../../ports/workflow/workflow-store.js';
import { toIndexableKey } from '../database/indexable-key.js';
import { quoteIdentifier } from '../database/postgres-migrations.js';
import { IS_SINGLE_RUN_ID_SQL } from './workflow-batch-statements.js';
import { serializeEvent } from './workflow-calls.js';
import { toAttributeIndexKey, toJsonOrNull, newWorkflowColumns, toWorkflowIndexKey } from './workflow-rows.js';
import type { Statement } from './workflow-statements.js';

export function restoreStatement(schema: string, workflow: RestoredWorkflow, dropsStreams: boolean): Statement {
  const { record, journal, inbox = [], replacesSeed, keepsEventIds = false, forgetsEventIds = [] } = workflow;
  const values: unknown[] = [];
  const put = (value: unknown, type: string): string => `$${values.push(value)}::${type}`;
  const table = `${quoteIdentifier(schema)}.workflow`;
  const key = put(toWorkflowIndexKey(record), 'text');
  const row = newWorkflowColumns(record, record.runStartedMs);
  const columns = Object.keys(row).join(', ');
  const given = Object.values(row)
    .map((value) => put(value, typeof value === 'number' ? 'double precision' : 'text'))
    .join(', ');
  const texts = Object.entries(record.attributes).map(([name, value]) => toAttributeIndexKey(name, value));
  const attributes = put(texts, 'text[]');
  const entries = journal.map((entry) => JSON.stringify(entry));
  const eventIds = put(
    inbox.map(({ eventId }) => toIndexableKey(eventId)),
    'text[]',
  );
  const events = inbox.map((event) => serializeEvent(event, record.runStartedMs));
  const count = put(inbox.length, 'bigint');
  const keptIds = put(keepsEventIds ? MAX_CONSUMED_EVENT_IDS : 0, 'bigint');
  const forgottenIds = put(forgetsEventIds.map(toIndexableKey), 'text[]');
  const isForgotten = `(event_id = ANY (${eventIds} || ${forgottenIds}) OR ${IS_SINGLE_RUN_ID_SQL}
    OR seq <= coalesce((SELECT seq FROM ${table}_event
    WHERE workflow = (SELECT number FROM target) AND NOT ${IS_SINGLE_RUN_ID_SQL} ORDER BY seq DESC OFFSET ${keptIds} LIMIT 1), 0))`;
  const highestKeptSeq = `SELECT coalesce(max(seq), 0) FROM (SELECT seq, event_id FROM ${table}_event
    WHERE workflow = w.number AND NOT ${IS_SINGLE_RUN_ID_SQL} ORDER BY seq DESC LIMIT ${keptIds}) latest WHERE event_id <> ALL (${forgottenIds})`;
  // `last_event` is the highest `seq`, or 0. New events must not collide with the rows that this statement deletes.
  const stored =
    replacesSeed === undefined
      ? `INSERT INTO ${table} (key, ${columns}, last_event) VALUES (${key}, ${given}, ${count}) ON CONFLICT (key) DO NOTHING`
      : `UPDATE ${table} w SET (${columns}) = (${given}), result = NULL, error = NULL, ended_ms = NULL,
          write_version = write_version + 1, last_epoch = 0,
          last_event = CASE ${count} WHEN 0 THEN (${highestKeptSeq}) ELSE last_event + ${count} END
        WHERE key = ${key} AND ended_ms IS NOT NULL AND seed = ${put(toJsonOrNull(replacesSeed), 'text')}`;
  // Counting the old events deletes them first, which frees their ids for the new inbox.
  const text = `WITH target AS (${stored} RETURNING number, last_event),
    old_entries AS (${deleteWorkflowRowsSql(`${table}_entry`)}),
    ${dropsStreams ? `old_batches AS (${deleteWorkflowRowsSql(`${table}_stream`)}),` : ''}
    old_events AS (${deleteWorkflowRowsSql(`${table}_event`)} AND ${isForgotten} RETURNING 1),
    remembered AS (UPDATE ${table}_event SET event = NULL
      WHERE workflow = (SELECT number FROM target) AND event IS NOT NULL AND NOT ${isForgotten}),
    old_attributes AS (${deleteWorkflowRowsSql(`${table}_attribute`)} AND attribute <> ALL (${attributes})),
    attributes AS (INSERT INTO ${table}_attribute (attribute, workflow)
      SELECT a, number FROM target, unnest(${attributes}) a ON CONFLICT DO NOTHING),
    events AS (INSERT INTO ${table}_event (workflow, seq, event_id, event)
      SELECT number, last_event - ${count} + given.place, given.id, given.event
      FROM target, unnest(${eventIds}, ${put(events, 'text[]')}) WITH ORDINALITY AS given (id, event, place)
      WHERE (SELECT count(*) FROM old_events) >= 0),
    entries AS (INSERT INTO ${table}_entry (workflow, entry) SELECT number, given.entry
      FROM target, unnest(${put(entries, 'text[]')}) WITH ORDINALITY AS given (entry, place) ORDER BY given.place)
    SELECT number FROM target`;
  return { text, values };
}

/** Moves the signals that were buffered for a new workflow to the end of its inbox. Requires the lock of the key. */
export function takeEarlySignalsStatement(schema: string, { record, isStart }: RestoredWorkflow): Statement {
  const table = `${quoteIdentifier(schema)}.workflow`;
  // PostgreSQL cannot decode the escapes of NUL and of lone surrogates, so Unicode escapes are replaced first.
  const appliesToFork = String.raw`replace(early.event, E'\\u', E'\\n')::json ->> 'name' IS DISTINCT FROM $3::text`;
  const text = `WITH early AS (DELETE FROM ${table}_signal WHERE key = $1 AND until_ms - $2::double precision > 0 RETURNING *),
    added AS (INSERT INTO ${table}_event (workflow, seq, event_id, event)
      SELECT w.number, w.last_event + row_number() OVER (ORDER BY early.seq), early.event_id, early.event
      FROM early JOIN ${table} w USING (key) WHERE ${appliesToFork}
      ON CONFLICT DO NOTHING RETURNING seq)
    UPDATE ${table} SET last_event = coalesce((SELECT max(seq) FROM added), last_event) WHERE key = $1`;
  return {
    text,
    values: [toWorkflowIndexKey(record), record.createdMs, isStart ? '' : ENGINE_SIGNAL_NAMES.earlyCancel],
  };
}

export function deleteStatement(schema: string, key: WorkflowKey): Statement {
  const table = `${quoteIdentifier(schema)}.workflow`;
  const text = `WITH target AS (DELETE FROM ${table} WHERE key = $1 AND ended_ms IS NOT NULL RETURNING number),
    entries AS (${deleteWorkflowRowsSql(`${table}_entry`)}),
    events AS (${deleteWorkflowRowsSql(`${table}_event`)}),
    attributes AS (${deleteWorkflowRowsSql(`${table}_attribute`)})
    SELECT number FROM target`;
  return { text, values: [toWorkflowIndexKey(key)] };
}

export function trimStreamStatement(schema: string, key: WorkflowKey, beforeSeq: number): Statement {
  const table = `${quoteIdentifier(schema)}.workflow`;
  const text = `DELETE FROM ${table}_stream WHERE workflow = (SELECT number FROM ${table} WHERE key = $1) AND seq < $2`;
  return { text, values: [toWorkflowIndexKey(key), beforeSeq] };
}

function deleteWorkflowRowsSql(table: string): string {
  return `DELETE FROM ${table} WHERE workflow = (SELECT number FROM target)`;
}
