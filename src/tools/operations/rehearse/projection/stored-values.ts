// Validates what a run has stored against the new schemas. A worker gives the code such a value as it was recorded, so a
// mismatch blocks nothing, but the code receives something else than its types say.
import type { StandardSchemaV1 } from '@standard-schema/spec';
import type { JournalEntry } from '../../../../core/formats/workflow-journal.js';
import type { WorkflowSnapshot } from '../../../../ports/workflow/workflow-store.js';
import { formatValidationIssues } from '../../../../handlers/base/payload.js';
import { fromStoredValue } from '../../../../workflow/define/plain-value.js';
import { takesSignal } from '../../../../workflow/intake/event-validation.js';
import { decodeEvent } from '../../../../workflow/storage/events/inbox-item.js';
import type { Execution } from '../../../../workflow/execution/execution.js';
import { findInputEntry, withMissingFields } from '../../../../workflow/values/parsed-values.js';
import { INPUT, labelOf, messageOf, schemaOfEvent, valueHolderOf, labelOfMessage } from './run-projection.js';

export interface StoredValue {
  /** Such as `signal "paid"`. */
  readonly source: string;
  readonly schema: StandardSchemaV1;
  readonly value: unknown;
  /** The output of the earlier schema, if it differs. */
  readonly parsed?: unknown;
}

/** @param execution has replayed the journal */
export function storedValuesOf(execution: Execution, { record, journal, inbox }: WorkflowSnapshot): StoredValue[] {
  const { options } = execution.workflow;
  const parsed = findInputEntry(journal)?.parsed?.value;
  const values: StoredValue[] = [{ source: INPUT, schema: options.input, value: record.input, parsed }];
  for (const entry of journal) values.push(...valuesInEntry(entry, execution));
  for (const item of inbox.map(decodeEvent)) {
    const schema = item.kind === 'signal' ? options.signals?.[item.name] : undefined;
    if (item.kind === 'signal' && schema !== undefined) {
      values.push({ source: labelOfMessage('signal', item.name), schema, value: item.payload });
    }
  }
  return values;
}

function valuesInEntry(entry: JournalEntry, execution: Execution): StoredValue[] {
  const command = entry.kind === 'completed' ? execution.commands[entry.at] : undefined;
  const schema = schemaOfEvent(entry, execution, command);
  if (schema === undefined) return [];
  const message = messageOf(entry);
  const holder = valueHolderOf(entry);
  const source = command === undefined ? labelOfMessage(message?.kind, message?.name) : labelOf(command);
  return [{ source, schema, value: holder?.value, parsed: holder?.parsed?.value }];
}

/** @returns phrases such as `the input, which the schema rejects: ...` */
export async function findInvalidValues(execution: Execution, snapshot: WorkflowSnapshot): Promise<string[]> {
  const problems: string[] = [];
  for (const value of storedValuesOf(execution, snapshot)) {
    const problem = await findSchemaProblem(value);
    if (problem !== undefined) problems.push(`${value.source}, which its schema now rejects: ${problem}`);
  }
  for (const item of snapshot.inbox.map(decodeEvent)) {
    if (item.kind === 'signal' && !item.name.startsWith('pulsework/') && !takesSignal(execution.workflow, item.name)) {
      problems.push(`signal ${JSON.stringify(item.name)}, which the definition no longer declares`);
    }
  }
  return problems;
}

/** A field that the earlier schema filled in counts as present. */
export async function findSchemaProblem({ schema, value, parsed }: StoredValue): Promise<string | undefined> {
  const problem = await findShapeProblem(schema, value);
  if (problem === undefined || parsed === undefined) return problem;
  // The earlier schema may also have produced the form that the new one expects.
  const others = [withMissingFields(value, parsed), parsed].map((each) => findShapeProblem(schema, each));
  return (await Promise.all(others)).includes(undefined) ? undefined : problem;
}

/** Ignores refinements. They often compare with the clock, and so reject an old value in any release. */
async function findShapeProblem(schema: StandardSchemaV1, stored: unknown): Promise<string | undefined> {
  try {
    const { issues = [] } = await schema['~standard'].validate(fromStoredValue(stored));
    const ofShape = issues.filter(
      (issue) => Reflect.get(issue, 'code') !== 'custom' && Reflect.get(issue, 'type') !== 'check',
    );
    return ofShape.length === 0 ? undefined : formatValidationIssues(ofShape);
  } catch {
    // A transform may need a service that a rehearsal does not start.
    return undefined;
  }
}
