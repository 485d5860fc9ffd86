// Finds the schema that a received message was written with. Each version is fetched once.
import type { ReceivedMessage } from '../message/message.js';
import { SCHEMA_PROPERTY, isSchemaInfo, type SchemaInfo } from '../message/schemas/schema-info.js';
import { withoutPartition } from '../message/topic-name.js';

/** Undefined if the message has no schema, and `deleted` if the registry no longer has its version. */
export type WriterSchema = SchemaInfo | undefined | 'deleted';

interface TopicSchemaCache {
  readonly connectionGeneration: number;
  readonly schemaByVersion: Map<string, WriterSchema | Promise<WriterSchema>>;
}

/** Bounds the cache of a pattern subscription whose topics come and go. */
const MAX_CACHED_TOPICS = 10_000;

/** The part of a transport that fetches schemas. */
export interface SchemaRegistry {
  schemaOf?(topic: string, version?: string): Promise<SchemaInfo | undefined>;
}

/** Serves one subscription. */
export class WriterSchemas {
  readonly #registry: SchemaRegistry;
  readonly #cacheByTopic: Map<string, TopicSchemaCache> = new Map();

  constructor(registry: SchemaRegistry) {
    this.#registry = registry;
  }

  /** Returns a promise only if the schema is not cached. A failed lookup rejects and is not cached. */
  schemaOfMessage(message: ReceivedMessage): WriterSchema | Promise<WriterSchema> {
    const { id, schema, schemaVersion: version, properties } = message;
    if (message.unreadable !== undefined) return undefined;
    const original = properties[SCHEMA_PROPERTY];
    if (original !== undefined) return parseSchema(original);
    if (schema !== undefined || version === undefined) return schema;
    const versions = this.#schemaCacheFor(message);
    const known = versions.get(version);
    if (known !== undefined) return known;
    const lookup = this.#registry.schemaOf?.(withoutPartition(id.topic), version).then((found) => found ?? 'deleted');
    versions.set(version, lookup);
    lookup?.then(
      (found) => versions.set(version, found),
      () => versions.delete(version),
    );
    return lookup;
  }

  /** A reconnect empties the cache, because a topic that is deleted and created again reuses version numbers. */
  #schemaCacheFor({ id: { topic }, connection }: ReceivedMessage): TopicSchemaCache['schemaByVersion'] {
    let known = this.#cacheByTopic.get(topic);
    if (known?.connectionGeneration !== connection) {
      if (this.#cacheByTopic.size >= MAX_CACHED_TOPICS) this.#cacheByTopic.clear();
      this.#cacheByTopic.set(topic, (known = { connectionGeneration: connection, schemaByVersion: new Map() }));
    }
    return known.schemaByVersion;
  }
}

/** The protocol carries only text. Discarding the schema instead would let the reader's own decode wrong values. */
function toTextProperties(properties: Readonly<Record<string, unknown>>): Record<string, string> {
  const entries = typeof properties === 'object' ? Object.entries(properties) : [];
  return Object.fromEntries(
    entries
      .filter(([, value]) => value !== null)
      .map(([name, value]) => [name, typeof value === 'string' ? value : JSON.stringify(value)]),
  );
}

function parseSchema(text: string): SchemaInfo | undefined {
  try {
    const schema: unknown = JSON.parse(text);
    if (!isSchemaInfo(schema)) return undefined;
    const { type, definition, properties } = schema;
    return { type, definition, ...(properties && { properties: toTextProperties(properties) }) };
  } catch {
    return undefined;
  }
}
