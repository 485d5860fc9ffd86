// A workflow parses its stored input and signals. If a trigger's topic has the same schema, and a second run of it would
// change its output, the event therefore holds the payload as it was before the first run. Two schemas whose transforms
// agree on a value may or may not both be meant to run, so such a message is rejected.
import type { StandardSchemaV1 } from '@standard-schema/spec';
import { withKnownFields } from '../rollouts/input-fields.js';
import { fieldsOfSchema } from '../values/schema-shape.js';
import { toStoredValue } from '../define/plain-value.js';
import type { DeclaredWorkflow } from '../define/runnable-workflow.js';
import type { TriggerById } from '../define/triggers.js';
import type { EventMessage } from '../events/event-message.js';
import { isChangedBySecondParse, parseOnce, withMissingFields } from '../values/parsed-values.js';
import { describeSecondTransform, findRepeatedTransform, findTransformedFields } from '../values/transformed-fields.js';
import { valueAt } from '../values/value-paths.js';

interface TriggerPayload {
  /** The output of the topic's schema. */
  readonly output: unknown;
  readonly readUnparsed: () => Promise<unknown>;
}

/** @throws TypeError if a value would be transformed twice */
export async function withoutRepeatedTransform(
  event: EventMessage,
  trigger: TriggerById,
  workflow: DeclaredWorkflow,
  payload: TriggerPayload,
): Promise<EventMessage> {
  const { options } = workflow;
  const isStart = trigger.kind === 'start';
  const field = isStart ? 'input' : 'payload';
  const map = isStart ? trigger.input : trigger.payload;
  const schema = isStart ? options.input : options.signals?.[trigger.signal];
  if (schema === undefined || trigger.topic.schema === undefined) return event;
  if (map === undefined && schema === trigger.topic.schema) {
    if (!(await isChangedBySecondParse(schema, payload.output))) return event;
    return { ...event, [field]: await storedInputOf(schema, payload) };
  }
  const stored = valueAt(event, [field]);
  if (!('parsed' in (await parseOnce(schema, stored)))) return event;
  const earlier = findTransformedFields(await payload.readUnparsed(), payload.output);
  const path = await findRepeatedTransform(schema, stored, earlier);
  if (path === undefined) return event;
  const subject = map === undefined ? 'the payload' : `the value from the "${field}" function of a trigger`;
  const remedy = "keep the transform in only one of the schemas of the trigger's topic and of the workflow";
  throw new TypeError(`${subject} ${describeSecondTransform(path, remedy)}`);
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
