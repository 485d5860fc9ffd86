// A workflow parses its stored input and signals. If a trigger's topic has the same schema, and a second run of that
// schema would change its output, the event therefore holds the payload as it was before the first run.
import type { StandardSchemaV1 } from '@standard-schema/spec';
import { withKnownFields } from '../releases/input-fields.js';
import { fieldsOfSchema } from '../values/schema-shape.js';
import { toStoredValue } from '../define/plain-value.js';
import type { DeclaredWorkflow } from '../define/runnable-workflow.js';
import type { WorkflowTrigger } from '../define/triggers.js';
import type { EventMessage } from '../events/event-message.js';
import { isChangedBySecondParse, parseOnce, withMissingFields } from '../values/parsed-values.js';

interface TriggerPayload {
  /** The output of the topic's schema. */
  readonly output: unknown;
  readonly readUnparsed: () => Promise<unknown>;
}

export async function withoutRepeatedTransform(
  event: EventMessage,
  trigger: WorkflowTrigger,
  { options }: DeclaredWorkflow,
  payload: TriggerPayload,
): Promise<EventMessage> {
  const [field, map, schema] =
    trigger.kind === 'start'
      ? (['input', trigger.input, options.input] as const)
      : (['payload', trigger.payload, options.signals?.[trigger.signal]] as const);
  if (map !== undefined || schema === undefined || schema !== trigger.topic.schema) return event;
  if (!(await isChangedBySecondParse(schema, payload.output))) return event;
  return { ...event, [field]: await storedInputOf(schema, payload) };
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
