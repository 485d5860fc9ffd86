// Keeps the schema versions of each topic and checks new ones with Pulsar's default strategy, FULL. Some schemas that
// Pulsar rejects only cause a warning, because programs that use them have always worked on this broker.
import { TransportError } from '../../../core/base/errors.js';
import { schemaResolutionProblems } from '../../../core/message/schemas/avro-schema.js';
import { schemaIncompatibilities, type CompatibilityRule } from '../../../core/message/schemas/schema-compatibility.js';
import { schemaIdentity, type SchemaInfo } from '../../../core/message/schemas/schema-info.js';
import { withoutPartition } from '../../../core/message/topic-name.js';
import type { StoredBroker } from '../../../ports/broker-store.js';
import type { BrokerWarnings } from '../base/broker-warnings.js';
import { isNonPersistentName } from './non-persistent-topic.js';
import type { SchemaRecords } from './schema-records.js';

const PRODUCER_RULE: CompatibilityRule = { strategy: 'FULL', isConsumer: false };
const CONSUMER_RULE: CompatibilityRule = { strategy: 'FULL', isConsumer: true };
/** Holds if Pulsework's codecs can read the data in both directions. */
const READABLE_RULE: CompatibilityRule = { ...PRODUCER_RULE, resolutionProblems: schemaResolutionProblems };

export interface SchemaRegistryDependencies {
  /** Undefined unless the broker is durable. */
  readonly records: SchemaRecords | undefined;
  readonly warnings: BrokerWarnings;
  /** Whether the topic or any of its partitions has messages or connected clients, except those that accept any schema. */
  readonly isInUse: (topic: string) => boolean;
}

/** Topics are given by full name. Partitions share the schemas of their topic. */
export class SchemaRegistry {
  readonly #deps: SchemaRegistryDependencies;
  readonly #schemaVersionsByTopic: Map<string, readonly SchemaInfo[]> = new Map();

  constructor(deps: SchemaRegistryDependencies) {
    this.#deps = deps;
  }

  /** The versions of the topic's schema, oldest first. */
  versions(topic: string): readonly SchemaInfo[] {
    return this.#schemaVersionsByTopic.get(withoutPartition(topic)) ?? [];
  }

  /** Adds a producer's schema, unless it is known. @throws TransportError SCHEMA_INCOMPATIBLE */
  register(topic: string, schema: SchemaInfo): void {
    if (this.#has(topic, schema)) return;
    this.#checkCompatible(topic, schema, PRODUCER_RULE);
    this.#add(topic, schema);
  }

  /** Checks a consumer's schema, which is added only if the topic has none. @throws TransportError SCHEMA_INCOMPATIBLE */
  admit(topic: string, schema: SchemaInfo): void {
    if (this.versions(topic).length > 0) return this.#checkCompatible(topic, schema, CONSUMER_RULE);
    if (this.#deps.isInUse(topic)) {
      const reason = 'the topic has no schema, but has messages or connected clients';
      this.#warnOfRejection(topic, `${reason}; register the schema with a producer first`);
    }
    this.#add(topic, schema);
  }

  delete(topic: string): void {
    if (this.#schemaVersionsByTopic.delete(topic)) this.#deps.records?.save(topic, []);
  }

  /** Restores the loaded records, then the schemas that only messages hold, as in files of earlier releases. */
  restore({ topics }: StoredBroker): void {
    const existing = new Set(topics.map(({ name }) => withoutPartition(name)));
    for (const [topic, versions] of this.#deps.records?.loaded ?? []) {
      this.#schemaVersionsByTopic.set(topic, versions);
      // A crash can separate the deletion of a topic from the deletion of its record.
      if (!existing.has(topic)) this.delete(topic);
    }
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
    const base = withoutPartition(topic);
    const versions = [...this.versions(topic), schema];
    this.#schemaVersionsByTopic.set(base, versions);
    if (!isNonPersistentName(base)) this.#deps.records?.save(base, versions);
  }

  #checkCompatible(topic: string, schema: SchemaInfo, rule: CompatibilityRule): void {
    const latest = this.versions(topic).at(-1);
    if (latest === undefined || schemaIdentity(latest) === schemaIdentity(schema)) return;
    const problems = schemaIncompatibilities(latest, schema, rule).join('; ');
    if (problems === '') return;
    if (schemaIncompatibilities(latest, schema, READABLE_RULE).length === 0) {
      return this.#warnOfRejection(topic, problems);
    }
    const message = `the schema is incompatible with the latest schema of ${topic}: ${problems}`;
    throw new TransportError('SCHEMA_INCOMPATIBLE', message, { retriable: false });
  }

  #warnOfRejection(topic: string, reason: string): void {
    this.#deps.warnings.warn(`Pulsar would reject this schema on ${topic}: ${reason}`);
  }
}
