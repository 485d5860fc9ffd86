// Compares the input of a run with that of a start, as the workflow's code would receive them.
import { isDeepStrictEqual } from 'node:util';
import { isObjectLiteral } from '../../../../core/base/is-object-literal.js';
import type { WorkflowRecord } from '../../../../ports/workflow/workflow-store.js';
import { toStoredValue } from '../../../../workflow/define/plain-value.js';
import {
  findVersion,
  validateStoredValue,
  type DeclaredWorkflow,
} from '../../../../workflow/define/runnable-workflow.js';
import type { StartEvent } from '../../../../workflow/events/event-message.js';

/**
 * Returns what differs, such as `input.cents`. Undefined for a run that has continued as new, because it no longer
 * has its first input.
 * @param versions newest first
 */
export async function findInputChanges(
  record: WorkflowRecord,
  start: StartEvent,
  versions: readonly DeclaredWorkflow[],
): Promise<readonly string[] | undefined> {
  const { run, runOffset = 0, retries = 0 } = record;
  if (run - runOffset - retries > 1) return undefined;
  // A schema may generate values, so equal inputs are not parsed.
  if (changesBetween(record.input, start.input).length === 0) return [];
  const workflow = findVersion(versions, start.version) ?? versions[0];
  return changesBetween(await parse(record.input, workflow), await parse(start.input, workflow));
}

async function parse(input: unknown, workflow: DeclaredWorkflow | undefined): Promise<unknown> {
  const parsed = await validateStoredValue(workflow?.options.input, input);
  try {
    return 'problem' in parsed ? input : toStoredValue(parsed.value, 'the input');
  } catch {
    // Instances of a class may differ only in private fields.
    return input;
  }
}

function changesBetween(before: unknown, after: unknown): string[] {
  if (!isObjectLiteral(before) || !isObjectLiteral(after)) return isSameJson(before, after) ? [] : ['input'];
  return Object.keys({ ...before, ...after })
    .filter((field) => !isSameJson(Reflect.get(before, field), Reflect.get(after, field)))
    .map((field) => `input.${field}`);
}

function isSameJson(a: unknown, b: unknown): boolean {
  const asJson = (value: unknown): unknown => JSON.parse(JSON.stringify({ value }));
  return isDeepStrictEqual(asJson(a), asJson(b));
}
