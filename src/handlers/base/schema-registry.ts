// The transport's schema lookup, with the call timeout.
import type { SchemaRegistry } from '../../core/client/writer-schemas.js';
import type { Transport } from '../../ports/transport.js';
import type { TimedCalls } from './timed-calls.js';

export function createSchemaRegistry(transport: Transport, calls: TimedCalls): SchemaRegistry {
  const lookUp = transport.schemaOf?.bind(transport);
  if (lookUp === undefined) return {};
  return { schemaOf: (topic, version) => calls.run(`fetching the schema of ${topic}`, () => lookUp(topic, version)) };
}
