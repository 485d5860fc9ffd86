// Describes, as JSON Schema, the events on a workflow's event topic.
import type { StandardSchemaV1 } from '@standard-schema/spec';
import { START_OPTIONS_EVENT_FORMAT } from '../../core/formats/workflow-codec.js';
import type { WorkflowOptions } from '../../workflow/define/definition.js';

type JsonObject = Record<string, unknown>;
type ValueSchemas = Readonly<Record<string, StandardSchemaV1 | undefined>>;
/** @param path the place of the result within the schema of the events */
type DescribeValue = (schema: StandardSchemaV1, path: string) => unknown;

const NAME = { type: 'string', minLength: 1 };
const INTEGER = { type: 'integer' };
const START_FIELDS = {
  v: { enum: [1, START_OPTIONS_EVENT_FORMAT] },
  kind: { const: 'start' },
  attributes: { type: 'object', additionalProperties: { type: 'string' } },
  pulseworkCause: {
    description:
      'Set it if you may publish this start again as a new message. Starts with the same string get the same idempotency keys.',
  },
  options: { type: 'object', description: `Read only if "v" is ${START_OPTIONS_EVENT_FORMAT}.` },
};
const RESERVED_SIGNAL_FIELDS = { kind: { const: 'signal' }, name: { type: 'string', pattern: '^pulsework/' } };
const ENCODED_FIELDS = { v: { const: 2 }, kind: NAME, encoded: { type: 'object' } };
const STEP_REPLY = {
  type: 'object',
  properties: { run: INTEGER, at: INTEGER, attempt: INTEGER },
  required: ['run', 'at', 'attempt'],
};

export function workflowEventSchema(versions: readonly WorkflowOptions[], describe: DescribeValue): JsonObject {
  const events: JsonObject[] = [];

  function add(title: string, fields: JsonObject, required: string[], values: ValueSchemas = {}): void {
    const properties: JsonObject = { v: { const: 1 }, id: NAME, eventId: NAME, ...fields };
    for (const [field, schema] of Object.entries(values)) {
      if (schema === undefined) continue;
      properties[field] = describe(schema, `anyOf/${events.length}/properties/${field}`);
      if (rejectsUndefined(schema)) required.push(field);
    }
    events.push({ title, type: 'object', properties, required: ['v', 'id', 'kind', ...required] });
  }

  for (const [index, { version, input, signals }] of versions.toSorted((a, b) => b.version - a.version).entries()) {
    // A start without a version goes to the newest one.
    const required = index === 0 ? [] : ['version'];
    add(`start (version ${version})`, { ...START_FIELDS, version: { const: version } }, required, { input });
    const kind = { const: 'signal' };
    if (signals === undefined) add(`any signal (version ${version})`, { kind, name: NAME }, ['eventId', 'name']);
    for (const [name, payload] of Object.entries(signals ?? {})) {
      add(`signal ${name} (version ${version})`, { kind, name: { const: name } }, ['eventId', 'name'], { payload });
    }
  }
  add('cancel, terminate or resume', { kind: { enum: ['cancel', 'terminate', 'resume'] } }, ['eventId']);
  add('reply to a remote step', { kind: { const: 'step-done' }, payload: STEP_REPLY }, ['eventId', 'payload']);
  add('reserved for Pulsework: event', { kind: { enum: ['child-ended', 'result', 'restart'] } }, []);
  add('reserved for Pulsework: signal', RESERVED_SIGNAL_FIELDS, ['name']);
  add('event that a workflowCodec has encoded', ENCODED_FIELDS, ['encoded']);
  return { anyOf: events };
}

/** JSON Schema cannot say that a value may be absent. A validator that does not answer at once counts as lenient. */
function rejectsUndefined(schema: StandardSchemaV1): boolean {
  try {
    const result = schema['~standard'].validate(undefined);
    if (!(result instanceof Promise)) return result.issues !== undefined;
    result.catch(() => undefined);
    return false;
  } catch {
    return true;
  }
}
