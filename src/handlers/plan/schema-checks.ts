// Checks at start that a handler can read its sources and publish to its declared outputs, given their Pulsar schemas.
import { endsWithin } from '../../core/base/async/waits.js';
import { PulseworkError, TransportError, toError } from '../../core/base/errors.js';
import { jsonCodec, textCodec, type Codec } from '../../core/message/codec.js';
import { findEnumChangedToString } from '../../core/message/schemas/enum-changes.js';
import { splitKeyValueSchema } from '../../core/message/schemas/key-value-schema.js';
import { schemaIdentity, type SchemaInfo } from '../../core/message/schemas/schema-info.js';
import type { Subscription, Transport } from '../../ports/transport.js';
import { sourceTransportOf } from '../base/reader-transport.js';
import type { HandlerPlan } from './handler-plan.js';
import type { ResolvedRuntimeOptions } from './runtime-options.js';
import type { TablePlan } from './table-plans.js';

type SchemaCheckDependencies = Pick<ResolvedRuntimeOptions, 'transport' | 'logger' | 'clock' | 'callTimeoutMs'>;

/** An unavailable output topic or registry must not prevent the start. */
const CHECK_TIMEOUT_MS = 5_000;
const SCHEMA_EVOLUTION_HINT =
  'declare the schema that "pulsar-admin schemas get" shows, and give every added or removed field a default';
const ENUM_CHANGED_TO_STRING_HINT =
  'was an enum and is now a string, which also happens if a value is not a valid Avro name; keep the enum, with values that have only letters, digits and _ and do not start with a digit';
const CODEC_HINTS_BY_TYPE: Readonly<Record<string, string>> = {
  avro: 'avroCodec() from pulsework/avro',
  json: 'jsonSchemaCodec() from pulsework/schemas',
  protobuf: 'protobufCodec() from pulsework/protobuf',
  'protobuf-native': 'protobufNativeCodec() from pulsework/protobuf',
  'key-value': 'keyValueCodec() from pulsework/schemas',
};

/**
 * Subscribes, then checks the schemas. In this order, an unreachable broker is reported by the subscription.
 * @param subscribe receives the schema to declare to the broker, if all sources have the same one.
 * @throws TransportError NOT_SUPPORTED or SCHEMA_INCOMPATIBLE, with the remedy.
 */
export async function subscribeWithSchema(
  plan: HandlerPlan,
  services: SchemaCheckDependencies,
  subscribe: (schema: SchemaInfo | undefined) => Promise<Subscription>,
): Promise<Subscription> {
  checkTransportSupportsSchemas(plan, services.transport);
  const schemas = [...plan.readers.values()].map(({ codec }) => codec.pulsar?.schema);
  const isShared = new Set(schemas.map((schema) => schema && schemaIdentity(schema))).size === 1;
  const subscription = await subscribe(isShared ? schemas[0] : undefined).catch(async (error: unknown) => {
    if (!isSchemaIncompatibleError(error)) throw error;
    // These checks can name the field or the right codec.
    await checkTopicSchemas(plan, services);
    const upload = 'if the topic is in use without a schema, add one with "pulsar-admin schemas upload"';
    throw incompatibleSchemaError(`${error.message}; ${SCHEMA_EVOLUTION_HINT}; ${upload}`, error);
  });
  try {
    await checkTopicSchemas(plan, services);
    return subscription;
  } catch (error) {
    await subscription.close().catch(() => undefined);
    throw error;
  }
}

/** @throws TransportError SCHEMA_INCOMPATIBLE, with the remedy. */
export function checkTableSchema({ table, topic }: TablePlan, services: SchemaCheckDependencies): Promise<void> {
  const readers = new Map([[topic, table.topic]]);
  return checkTopicSchemas({ readers, outputCodecs: new Map(), isBroadcast: false }, services);
}

function checkTransportSupportsSchemas(plan: HandlerPlan, transport: Transport): void {
  const { readers, patternReader, outputCodecs } = plan;
  const source = sourceTransportOf(plan, transport);
  const reading = [...readers.values(), patternReader].flatMap((reader) => reader?.codec ?? []);
  for (const codec of reading) checkSchemaType(codec, source);
  for (const codec of outputCodecs.values()) checkSchemaType(codec, transport);
  for (const { name, pulsar } of reading) {
    if (pulsar?.needsWriterSchema === true && source.schemaOf === undefined) {
      throw unsupportedError(source, `cannot fetch the writer's schema, which the ${name} codec needs`);
    }
  }
}

function checkSchemaType({ pulsar }: Codec, transport: Transport): void {
  if (pulsar?.schema !== undefined && transport.supportsSchema?.(pulsar.schema) !== true) {
    throw unsupportedError(transport, `does not support ${pulsar.schema.type} schemas`);
  }
}

function unsupportedError({ name }: Transport, problem: string): TransportError {
  const message = `the ${name} transport ${problem}; use wire() from pulsework/wire`;
  return new TransportError('NOT_SUPPORTED', message, { retriable: false });
}

async function checkTopicSchemas(
  plan: Pick<HandlerPlan, 'readers' | 'outputCodecs' | 'isBroadcast'>,
  services: SchemaCheckDependencies,
): Promise<void> {
  const { readers, outputCodecs } = plan;
  const source = { ...services, transport: sourceTransportOf(plan, services.transport) };
  const problems: string[] = [];
  const checks = [
    ...[...readers].map(([topic, { codec }]) => findSourceSchemaProblem(topic, codec, source)),
    ...[...outputCodecs].map(([topic, codec]) => findOutputSchemaProblem(topic, codec, services.transport)),
  ].map(async (check) => {
    const problem = await check;
    if (problem !== undefined) problems.push(problem);
  });
  await endsWithin(services.clock, Promise.allSettled(checks), Math.min(CHECK_TIMEOUT_MS, services.callTimeoutMs / 4));
  if (problems.length > 0) throw incompatibleSchemaError(problems.join('; '));
}

async function findSourceSchemaProblem(
  topic: string,
  codec: Codec,
  { transport, logger }: SchemaCheckDependencies,
): Promise<string | undefined> {
  if (isCustomCodec(codec)) return undefined;
  const schema = await transport.schemaOf?.(topic);
  if (schema === undefined) return undefined;
  if (codec === jsonCodec && schema.type === 'string') {
    logger.warn('topic has a string schema; unless its strings are JSON, use stringCodec from pulsework/schemas', {
      topic,
    });
  }
  const problem = findCodecReadProblem(topic, codec, schema);
  return problem && `${problem}; ${schemaMismatchHint(codec, schema)}`;
}

/** A custom codec may understand any format. */
function isCustomCodec(codec: Codec): boolean {
  return codec.pulsar === undefined && codec !== jsonCodec && codec !== textCodec;
}

/** Why the codec cannot read payloads of this schema, or undefined if it can. */
export function findCodecReadProblem(topic: string, codec: Codec, schema: SchemaInfo): string | undefined {
  const problem = `the ${codec.name} codec cannot read the ${schema.type} schema of ${topic}`;
  if (codec.pulsar === undefined) return isCustomCodec(codec) || isReadableAsText(schema) ? undefined : problem;
  try {
    codec.pulsar.decoderFor(schema);
    return undefined;
  } catch (error) {
    return `${problem}: ${toError(error).message}`;
  }
}

/** Only the broker knows the topic's compatibility strategy and whether it enforces schemas, so a producer is opened. */
async function findOutputSchemaProblem(topic: string, codec: Codec, transport: Transport): Promise<string | undefined> {
  const schema = codec.pulsar?.schema;
  const registered = await transport.schemaOf?.(topic);
  if (schema === undefined && registered === undefined) return undefined;
  try {
    await (await transport.publisher(topic, { schema })).close();
    return undefined;
  } catch (error) {
    if (!isSchemaIncompatibleError(error)) return undefined;
    return `cannot publish to ${topic} with the ${codec.name} codec: ${error.message}; ${schemaMismatchHint(codec, registered)}`;
  }
}

function isReadableAsText(schema: SchemaInfo): boolean {
  if (schema.type !== 'key-value') return ['json', 'string', 'bytes', 'external'].includes(schema.type);
  const { value, isSeparated } = splitKeyValueSchema(schema);
  return isSeparated && isReadableAsText(value);
}

export function schemaMismatchHint(codec: Codec, registered: SchemaInfo | undefined): string {
  if (registered === undefined) return SCHEMA_EVOLUTION_HINT;
  const own = codec.pulsar?.schema;
  if (registered.type === own?.type) {
    const path = findEnumChangedToString(registered, own);
    return path === undefined ? SCHEMA_EVOLUTION_HINT : `${path} ${ENUM_CHANGED_TO_STRING_HINT}`;
  }
  const { type } = registered;
  const other = /^(string|boolean|int\d+|float|double)$/.test(type) ? `${type}Codec` : 'autoCodec()';
  return `set the topic's "codec" to ${CODEC_HINTS_BY_TYPE[type] ?? `${other} from pulsework/schemas`}`;
}

function isSchemaIncompatibleError(error: unknown): error is PulseworkError {
  return error instanceof PulseworkError && error.code === 'SCHEMA_INCOMPATIBLE';
}

function incompatibleSchemaError(message: string, cause?: unknown): TransportError {
  return new TransportError('SCHEMA_INCOMPATIBLE', message, { retriable: false, cause });
}
