// Registers schemas, assigns their versions and answers schema requests.
import { hash } from 'node:crypto';
import type { EmbeddedBroker } from '../broker/embedded-broker.js';
import { TransportError } from '../../core/base/errors.js';
import { schemaIdentity, type SchemaInfo } from '../../core/message/schemas/schema-info.js';
import { toSchemaData, fromSchemaData } from '../client/cluster/topic-schema.js';
import type { SchemaData } from '../client/protocol/schema-commands.js';
import type { CommandHandlers, Session } from './session.js';

const versionCacheBySchema: WeakMap<SchemaInfo, Buffer> = new WeakMap();

export function schemaCommands(session: Session): CommandHandlers {
  const { broker } = session;
  return {
    GET_SCHEMA: ({ requestId, topic, schemaVersion = new Uint8Array() }) => {
      const known = broker.schemas.versions(broker.fullName(topic));
      const schema = schemaVersion.length === 0 ? known.at(-1) : schemaWithVersion(known, schemaVersion);
      if (schema === undefined) {
        throw new TransportError('TOPIC_NOT_FOUND', `schema not found for topic "${topic}"`, { retriable: false });
      }
      session.send('GET_SCHEMA_RESPONSE', {
        requestId,
        schema: toSchemaData(schema),
        schemaVersion: schemaVersionOf(schema),
      });
    },
    GET_OR_CREATE_SCHEMA: async ({ requestId, topic, schema }) => {
      const schemaVersion = registerSchema(broker, topic, schema);
      await broker.written();
      session.send('GET_OR_CREATE_SCHEMA_RESPONSE', { requestId, schemaVersion });
    },
  };
}

/** Returns undefined for the types that Pulsar does not register. */
export function toRegistrableSchema(data: SchemaData | undefined): SchemaInfo | undefined {
  const schema = data && fromSchemaData(data);
  return schema?.type === 'bytes' || schema?.type === 'auto-consume' ? undefined : schema;
}

/** Returns the schema's version, which is empty without a schema. @throws TransportError SCHEMA_INCOMPATIBLE */
export function registerSchema(broker: EmbeddedBroker, topic: string, data: SchemaData | undefined): Uint8Array {
  const schema = toRegistrableSchema(data);
  if (schema === undefined) return new Uint8Array();
  broker.schemas.register(broker.fullName(topic), schema);
  return schemaVersionOf(schema);
}

/**
 * A version is a 48-bit hash of the schema. Clients cache schemas by version, and a counter would change meaning when
 * a broker without a store restarts.
 */
export function schemaVersionOf(schema: SchemaInfo): Buffer {
  return versionCacheBySchema.getOrInsertComputed(schema, () =>
    hash('sha256', schemaIdentity(schema), 'buffer').subarray(0, 8).fill(0, 0, 2),
  );
}

export function schemaWithVersion(known: readonly SchemaInfo[], version: Uint8Array): SchemaInfo | undefined {
  return known.find((schema) => schemaVersionOf(schema).equals(version));
}
