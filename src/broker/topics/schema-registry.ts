// Keeps the schema versions of each topic and checks new ones with Pulsar's default strategy, FULL.
import { TransportError } from '../../core/base/errors.js';
import { parseAvro, schemaResolutionProblems } from '../../core/message/avro-schema.js';
import { splitKeyValueSchema } from '../../core/message/key-value-schema.js';
import { schemaIdentity, type SchemaInfo } from '../../core/message/schema-info.js';
import { withoutPartition } from '../../core/message/topic-name.js';
import type { StoredBroker } from '../../ports/broker-store.js';

/** Topics are given by full name. Partitions share the schemas of their topic. */
export class SchemaRegistry {
  readonly #schemaVersionsByTopic: Map<string, SchemaInfo[]> = new Map();

  /** The versions of the topic's schema, oldest first. */
  versions(topic: string): readonly SchemaInfo[] {
    return this.#schemaVersionsByTopic.get(withoutPartition(topic)) ?? [];
  }

  /** Adds a producer's schema, unless it is known. @throws TransportError SCHEMA_INCOMPATIBLE */
  register(topic: string, schema: SchemaInfo): void {
    if (this.#has(topic, schema)) return;
    this.#checkCompatible(topic, schema);
    this.#add(topic, schema);
  }

  /** Checks a consumer's schema, which is added only if the topic has none. @throws TransportError SCHEMA_INCOMPATIBLE */
  admit(topic: string, schema: SchemaInfo): void {
    if (this.versions(topic).length === 0) this.#add(topic, schema);
    else this.#checkCompatible(topic, schema);
  }

  delete(topic: string): void {
    this.#schemaVersionsByTopic.delete(topic);
  }

  /** Schemas are stored with their messages, so a version lasts as long as a message uses it. */
  restore({ topics }: StoredBroker): void {
    for (const { name, ledgers } of topics) {
      for (const entry of ledgers.flatMap(({ entries }) => entries)) {
        const schema = entry?.messages[0]?.schema;
        if (schema !== undefined && !this.#has(name, schema)) this.#add(name, schema);
      }
    }
  }

  #has(topic: string, schema: SchemaInfo): boolean {
    return this.versions(topic).some((known) => schemaIdentity(known) === schemaIdentity(schema));
  }

  #add(topic: string, schema: SchemaInfo): void {
    this.#schemaVersionsByTopic.set(withoutPartition(topic), [...this.versions(topic), schema]);
  }

  #checkCompatible(topic: string, schema: SchemaInfo): void {
    const latest = this.versions(topic).at(-1);
    const problems = latest === undefined ? [] : listIncompatibilities(latest, schema);
    if (problems.length === 0) return;
    const message = `the schema is incompatible with the latest schema of ${topic}: ${problems.join('; ')}`;
    throw new TransportError('SCHEMA_INCOMPATIBLE', message, { retriable: false });
  }
}

function listIncompatibilities(latest: SchemaInfo, next: SchemaInfo): string[] {
  if (latest.type !== next.type) return [`the type is ${latest.type}, not ${next.type}`];
  if (next.type === 'key-value') {
    const [before, after] = [splitKeyValueSchema(latest), splitKeyValueSchema(next)];
    return [...listIncompatibilities(before.key, after.key), ...listIncompatibilities(before.value, after.value)];
  }
  if (next.type === 'protobuf-native')
    return protobufRootMessageName(latest) === protobufRootMessageName(next)
      ? []
      : [`the message type is ${protobufRootMessageName(latest)}`];
  if (!['avro', 'json', 'protobuf'].includes(next.type)) return [];
  const [before, after] = [parseAvro(JSON.parse(latest.definition)), parseAvro(JSON.parse(next.definition))];
  return [...schemaResolutionProblems(before, after), ...schemaResolutionProblems(after, before)];
}

function protobufRootMessageName({ definition }: SchemaInfo): string {
  return (JSON.parse(definition) as { rootMessageTypeName: string }).rootMessageTypeName;
}
