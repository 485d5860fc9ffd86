// A workflow parses its stored input and signals. If a trigger's topic has the same schema, and a second run of that
// schema would change its output, the event therefore holds the payload as it was before the first run.
import type { StandardSchemaV1 } from '@standard-schema/spec';
import type { Logger } from '../../ports/logger.js';
import { withKnownFields } from '../releases/input-fields.js';
import { fieldsOfSchema } from '../values/schema-shape.js';
import { toStoredValue } from '../define/plain-value.js';
import type { DeclaredWorkflow } from '../define/runnable-workflow.js';
import type { TriggerById } from '../define/triggers.js';
import type { EventMessage } from '../events/event-message.js';
import { isChangedBySecondParse, parseOnce, withMissingFields } from '../values/parsed-values.js';
import { SECOND_TRANSFORM_WARNING, warnOnce } from '../values/field-warnings.js';
import { findTransformedFields } from '../values/transformed-fields.js';
import { valueAt } from '../values/value-paths.js';

interface TriggerPayload {
  /** The output of the topic's schema. */
  readonly output: unknown;
  readonly readUnparsed: () => Promise<unknown>;
}

export async function withoutRepeatedTransform(
  event: EventMessage,
  trigger: TriggerById,
  workflow: DeclaredWorkflow,
  payload: TriggerPayload,
  logger: Logger | undefined,
): Promise<EventMessage> {
  const { options } = workflow;
  const isStart = trigger.kind === 'start';
  const field = isStart ? 'input' : 'payload';
  const map = isStart ? trigger.input : trigger.payload;
  const schema = isStart ? options.input : options.signals?.[trigger.signal];
  if (schema === undefined || trigger.topic.schema === undefined) return event;
  if (map !== undefined || schema !== trigger.topic.schema) {
    for (const path of await findFieldsTransformedTwice(schema, valueAt(event, [field]), payload)) {
      warnOnce({ workflow, record: event }, logger, SECOND_TRANSFORM_WARNING, path);
    }
    return event;
  }
  if (!(await isChangedBySecondParse(schema, payload.output))) return event;
  return { ...event, [field]: await storedInputOf(schema, payload) };
}

/** A trigger's function may move a field, so fields are matched by their values. */
async function findFieldsTransformedTwice(
  schema: StandardSchemaV1,
  stored: unknown,
  payload: TriggerPayload,
): Promise<readonly string[]> {
  const checked = await parseOnce(schema, stored);
  const second = 'parsed' in checked ? findTransformedFields(stored, checked.parsed.value) : [];
  if (second.length === 0) return [];
  const first = new Set(findTransformedFields(await payload.readUnparsed(), payload.output).map(({ after }) => after));
  return second.flatMap(({ path, before }) => (first.has(before) ? path : []));
}

/** Keeps the defaults that the trigger has seen, and drops unknown fields, unless that changes the schema's output. */
async function storedInputOf(schema: StandardSchemaV1, payload: TriggerPayload): Promise<unknown> {
  const unparsed = toStoredValue(await payload.readUnparsed(), 'the payload of the message');
  const output = toStoredValue(payload.output, 'the output of the schema');
  for (const value of [withMissingFields(unparsed, output), unparsed]) {
    const known = withKnownFields(value, [fieldsOfSchema(schema).fields]);
    const checked = await parseOnce(schema, known);
    if ('parsed' in checked && JSON.stringify(checked.parsed.value) === JSON.stringify(output)) return known;
  }
  return unparsed;
}
