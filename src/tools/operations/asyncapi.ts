// Describes an application as an AsyncAPI 3 document.
import type { StandardJSONSchemaV1 } from '@standard-schema/spec';
import { toError } from '../../core/base/errors.js';
import { jsonCodec, textCodec, type Codec } from '../../core/message/codec.js';
import { isScalableTopic, localName } from '../../core/message/topic-name.js';
import type { PayloadReader } from '../../handlers/base/payload.js';
import { explainRouting, formatRouteLines } from '../../handlers/explain/routing.js';
import type { HandlerPlan } from '../../handlers/plan/handler-plan.js';
import type { WorkflowOptions } from '../../workflow/define/definition.js';
import { planApplication } from './application-plan.js';
import { resolveFullTopicName, type PulseworkConfig } from './config.js';
import { resolveSelection } from './selection.js';
import { workflowEventSchema } from './workflow-event-schema.js';
import { WorkflowHandlers } from './workflow-handlers.js';

type JsonObject = Record<string, unknown>;
type Channel = JsonObject & { readonly messages: JsonObject };

/**
 * Creates an AsyncAPI 3.0 document with a channel for each source, declared output, retry topic and dead letter topic.
 * The event topic of a workflow has the schemas of its input and signals.
 * @throws ConfigurationError listing every problem with the handlers.
 * @example
 * const text = JSON.stringify(asyncApiDocument(config, { title: 'Billing', version: '1.0.0' }));
 */
export function asyncApiDocument(
  config: PulseworkConfig,
  info: { readonly title: string; readonly version: string },
): Record<string, unknown> {
  const { plans, tables, topics, workflows } = planApplication(config);
  const document = new AsyncApiBuilder();
  for (const [topic, declared] of topics) document.declareTopic(topic, declared);
  for (const plan of plans) addHandler(document, plan);
  for (const { topic } of tables) {
    document.addOperation('table', 'receive', topic, 'Keeps the latest value of each key in every worker.');
  }
  const { declaredWorkflows } = new WorkflowHandlers(config.workflows);
  for (const [topic, name] of new Map(workflows.map((each) => [each.topic, each.name]))) {
    const versions = declaredWorkflows.filter((each) => each.name === name).map(({ options }) => options);
    document.describeEvents(topic, versions);
  }
  for (const { name, options } of declaredWorkflows) {
    for (const output of options.publishes ?? []) {
      const topic = resolveFullTopicName(config, output.name);
      if (!topics.has(topic)) document.declareTopic(topic, output);
      document.addOperation(name, 'send', topic, 'Publishes outgoing messages.');
    }
  }
  const selection = resolveSelection(config);
  const others = new Set<unknown>(
    selection && [...selection.otherConsumers.map(({ name }) => name), ...selection.others.workflows],
  );
  for (const operation of document.operations.values()) {
    if (others.has(operation['title'])) operation['x-pulsework-runs-elsewhere'] = true;
  }
  return {
    asyncapi: '3.0.0',
    info,
    channels: Object.fromEntries(document.channels),
    operations: Object.fromEntries(document.operations),
    components: { messages: Object.fromEntries(document.messages) },
  };
}

function addHandler(document: AsyncApiBuilder, plan: HandlerPlan): void {
  const { name, spec, patternReader, retry } = plan;
  const sources = patternReader === undefined ? spec.topics : [String(spec.pattern)];
  const routing = explainRouting(plan);
  const routes = routing && {
    description: formatRouteLines(routing)
      .map((line) => `- ${line}`)
      .join('\n'),
    'x-pulsework-routing': routing,
  };
  for (const source of sources) {
    if (patternReader !== undefined) document.declareTopic(source, patternReader);
    document.addOperation(
      name,
      'receive',
      source,
      plan.isBroadcast
        ? 'Receives each message in every running worker, without a durable subscription.'
        : `Consumes with the ${spec.type} subscription "${spec.subscription}".`,
      routes,
    );
    if (retry !== undefined) {
      const topic = (patternReader && retry.spec.topics[0]) ?? retry.topicFor(source);
      document.addSourceMessagesToChannel(source, topic);
      document.addOperation(name, 'send', topic, 'Schedules retries.');
      document.addOperation(name, 'receive', topic, 'Consumes retries that are due.');
    }
    if (plan.deadLetter !== 'publish') continue;
    const deadLetters = plan.deadLetterTopic(patternReader === undefined ? source : '<topic>');
    document.addSourceMessagesToChannel(source, deadLetters);
    document.addOperation(name, 'send', deadLetters, 'Publishes dead letters.');
  }
  for (const topic of plan.publishes ?? []) document.addOperation(name, 'send', topic, 'Publishes outgoing messages.');
}

class AsyncApiBuilder {
  readonly channels: Map<string, Channel> = new Map();
  readonly operations: Map<string, JsonObject> = new Map();
  readonly messages: Map<string, JsonObject> = new Map();
  readonly #idBySubject: Map<string, string> = new Map();

  declareTopic(topic: string, reader: PayloadReader): void {
    const id = this.#channelId(topic);
    const payload = payloadSchemaFields(reader, `#/components/messages/${id}/payload`);
    this.messages.set(id, { name: id, contentType: contentTypeOf(reader.codec), ...payload });
    this.addSourceMessagesToChannel(topic, topic);
  }

  describeEvents(topic: string, versions: readonly WorkflowOptions[]): void {
    const id = this.#channelId(topic);
    const payload = workflowEventSchema(versions, (schema, path) => {
      const fields = payloadSchemaFields({ schema, codec: jsonCodec }, `#/components/messages/${id}/payload/${path}`);
      return fields['payload'] ?? fields;
    });
    const description = 'The events of the workflow, with its id as the message key.';
    this.messages.set(id, { ...this.messages.get(id), description, payload });
  }

  /** Records that `topic` carries the messages of `source`. */
  addSourceMessagesToChannel(source: string, topic: string): void {
    const id = this.#channelId(topic);
    const message = this.#channelId(source);
    const channel: Channel = this.channels.get(id) ?? { ...channelAddressFields(topic), messages: {} };
    channel.messages[message] = { $ref: `#/components/messages/${message}` };
    this.channels.set(id, channel);
  }

  addOperation(
    handler: string,
    action: 'send' | 'receive',
    topic: string,
    summary: string,
    details?: JsonObject,
  ): void {
    const channel = this.#channelId(topic);
    const id = this.#uniqueId(`${handler} ${action} ${topic}`, `${handler}.${action}.${channel}`);
    this.operations.set(id, {
      action,
      channel: { $ref: `#/channels/${channel}` },
      title: handler,
      summary,
      ...details,
    });
  }

  #channelId(topic: string): string {
    return this.#uniqueId(topic, topic.startsWith('/') ? 'pattern' : localName(topic));
  }

  /** A unique identifier that needs no escaping in a reference. */
  #uniqueId(subject: string, wanted: string): string {
    const known = this.#idBySubject.get(subject);
    if (known !== undefined) return known;
    const base = wanted.replace(/[^\w.-]+/g, '_');
    const taken = new Set(this.#idBySubject.values());
    let id = base;
    for (let count = 2; taken.has(id); count++) id = `${base}_${count}`;
    this.#idBySubject.set(subject, id);
    return id;
  }
}

function channelAddressFields(topic: string): JsonObject {
  // AsyncAPI's Pulsar binding describes only classic topics.
  if (isScalableTopic(topic)) return { address: topic };
  const [, persistence, namespace] = /^((?:non-)?persistent):\/\/[^/]+\/([^/]+)\//.exec(topic) ?? [];
  if (namespace === undefined) return { address: null, description: `Topics that match \`${topic}\`.` };
  return { address: topic, bindings: { pulsar: { namespace, persistence, bindingVersion: '0.1.0' } } };
}

function contentTypeOf(codec: Codec): string {
  const type = codec.pulsar?.schema?.type;
  if (codec.writesPlainJson === true || type === 'json') return 'application/json';
  return codec === textCodec || type === 'string' ? 'text/plain' : 'application/octet-stream';
}

/** JSON Schema has no dates or bigints, but a codec with a Pulsar schema converts them. */
const JSON_SCHEMA_BY_ZOD_TYPE: Readonly<Record<string, JsonObject>> = {
  bigint: { type: 'integer', format: 'int64' },
  date: { type: 'string', format: 'date-time' },
};

function applyZodTypeOverride(node: { zodSchema: { _zod: { def: { type: string } } }; jsonSchema: JsonObject }): void {
  Object.assign(node.jsonSchema, { ...JSON_SCHEMA_BY_ZOD_TYPE[node.zodSchema._zod.def.type], ...node.jsonSchema });
}

function payloadSchemaFields({ schema, codec }: PayloadReader, pointer: string): JsonObject {
  const pulsar = codec.pulsar?.schema && { 'x-pulsar-schema': codec.pulsar.schema };
  if (schema === undefined) return { ...pulsar };
  const { jsonSchema } = schema['~standard'] as Partial<StandardJSONSchemaV1.Props>;
  try {
    if (jsonSchema === undefined) throw new TypeError('its validator does not implement Standard JSON Schema');
    const libraryOptions = { unrepresentable: 'any', ...(pulsar && { override: applyZodTypeOverride }) };
    const { $schema, ...shape } = jsonSchema.input({ target: 'draft-07', libraryOptions });
    // References are relative to the whole document.
    const payload: unknown = JSON.parse(JSON.stringify(shape).replaceAll('"$ref":"#', `"$ref":"${pointer}`));
    return { payload, ...pulsar };
  } catch (error) {
    return { description: `The payload is not described: ${toError(error).message}`, ...pulsar };
  }
}
