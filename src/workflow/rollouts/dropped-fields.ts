// Finds an input field that this release's schema does not know, although a run's code has received it or its sender has
// declared it. After a rollback, the old code would ignore such a field, and charge an order in yen in euros.
import type { StandardSchemaV1 } from '@standard-schema/spec';
import { hasEnded, isCommandEntry } from '../../core/formats/workflow-journal.js';
import type { WorkflowSnapshot } from '../../ports/workflow/workflow-store.js';
import { isDeepStrictEqual } from '../../system/deep-equal.js';
import { JournalFormat } from '../execution/journal-format.js';
import { findInputEntry, parseOnce } from '../values/parsed-values.js';
import { fieldsOfSchema } from '../values/schema-shape.js';
import { findStrippedFields } from '../values/stripped-fields.js';
import { isContainer } from '../values/value-paths.js';
import { findUnknownDeclaredPaths } from './declared-fields.js';
import { findUnknownField, withKnownFields } from './input-fields.js';

type Run = Pick<WorkflowSnapshot, 'record' | 'journal'>;

/** A default does not count, because the caller has not chosen it. @returns the path of the field */
export async function findDroppedField(schema: StandardSchemaV1, run: Run): Promise<string | undefined> {
  const { input: sent, status } = run.record;
  if (!isContainer(sent) || hasEnded(status)) return undefined;
  const received = receivedInputOf(run);
  const unknown = received === undefined ? findUnknownDeclaredPaths(schema, run.record) : [];
  if (received === undefined && unknown.length === 0) return undefined;
  const current = await parseLeniently(schema, sent);
  if (current === undefined) return undefined;
  const dropped = findStrippedFields(schema, sent, current);
  if (received === undefined) {
    const field = dropped.find((path) => unknown.includes(path));
    return field !== undefined && (await ignoresUnknownFields(schema, sent, current)) ? field : undefined;
  }
  const neverReceived = new Set(findStrippedFields(schema, sent, received));
  return dropped.find((path) => !neverReceived.has(path));
}

/** A transform may read a field that its schema does not show, and pass it on under another name. */
async function ignoresUnknownFields(schema: StandardSchemaV1, sent: unknown, output: unknown): Promise<boolean> {
  const { fields } = fieldsOfSchema(schema);
  if (Object.keys(fields).length === 0) return false;
  const known = withKnownFields(sent, [fields]);
  const without = await parseOnce(schema, known);
  if ('problem' in without) return false;
  if (isDeepStrictEqual(without.parsed?.value ?? known, output)) return true;
  // A random default makes any two outputs differ, so the difference proves nothing.
  return !isDeepStrictEqual(await parseLeniently(schema, sent), output);
}

/** Returns undefined if the code has yet to receive its input, or the journal does not say in which form it did. */
function receivedInputOf({ record, journal }: Run): unknown {
  const entry = findInputEntry(journal);
  const hasReceived = entry !== undefined || journal.some(isCommandEntry);
  if (!hasReceived || !new JournalFormat(journal).has('recordsDecisions')) return undefined;
  if (entry?.parsed === undefined) return record.input;
  return entry.parsed.isUnrecorded === true ? undefined : entry.parsed.value;
}

/** Returns the stored output, or undefined if it is the input itself or unknown. A strict schema drops what it rejects. */
async function parseLeniently(schema: StandardSchemaV1, sent: unknown): Promise<unknown> {
  const checked = await parseOnce(schema, sent);
  if (!('problem' in checked)) return checked.parsed?.value;
  const { fields } = fieldsOfSchema(schema);
  if (findUnknownField(sent, fields) === undefined) return undefined;
  const known = withKnownFields(sent, [fields]);
  return 'problem' in (await parseOnce(schema, known)) ? undefined : known;
}
