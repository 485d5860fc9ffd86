// A value can wait for hours between its arrival and its use. If its schema rejects it by then, because of a deploy or a
// check against the clock, the code receives the output that the schema had on arrival.
import type { StandardSchemaV1 } from '@standard-schema/spec';
import type { Acceptance } from '../../core/formats/workflow-journal.js';
import type { WorkflowRecord } from '../../ports/workflow/workflow-store.js';
import { validateStoredValue, type DeclaredWorkflow, type ValidationResult } from '../define/runnable-workflow.js';
import { parseOnce, readParsed, type ParseResult } from './parsed-values.js';

/** `acceptance` is absent without a schema, and if the output cannot be rebuilt without the schema. */
export type AcceptResult = { readonly acceptance?: Acceptance } | { readonly problem: string };

export async function acceptValue(
  schema: StandardSchemaV1 | undefined,
  stored: unknown,
  version: number,
): Promise<AcceptResult> {
  const checked = await parseOnce(schema, stored);
  if ('problem' in checked) return checked;
  const { hasInstances, isUnrecorded } = checked.parsed ?? {};
  return schema === undefined || hasInstances || isUnrecorded ? {} : { acceptance: { version, ...checked } };
}

export function orAccepted(checked: ParseResult, acceptance: Acceptance | undefined): ParseResult {
  if (!('problem' in checked) || acceptance === undefined) return checked;
  return acceptance.parsed === undefined ? {} : { parsed: acceptance.parsed };
}

/** A store keeps the acceptance through `continueAsNew`, although the next run has another input. */
export function inputAcceptanceOf({ acceptedInput, seed }: WorkflowRecord): WorkflowRecord['acceptedInput'] {
  return acceptedInput?.seed === seed ? acceptedInput : undefined;
}

export function withoutInputAcceptance(record: WorkflowRecord): WorkflowRecord {
  const { acceptedInput: _acceptedInput, ...rest } = record;
  return rest;
}

/** Parses the input of a run whose code has not received it yet. */
export async function readAcceptedInput(
  { options }: DeclaredWorkflow,
  record: WorkflowRecord,
): Promise<ValidationResult> {
  const checked = await validateStoredValue(options.input, record.input);
  const acceptance = inputAcceptanceOf(record);
  return 'problem' in checked && acceptance ? readParsed(options.input, record.input, acceptance.parsed) : checked;
}
