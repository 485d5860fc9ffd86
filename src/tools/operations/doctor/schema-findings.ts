// Compares the application's codecs with the latest registered schemas. Asking the broker would register them.
import type { Codec } from '../../../core/message/codec.js';
import { schemaIncompatibilities } from '../../../core/message/schemas/schema-compatibility.js';
import { schemaIdentity, type SchemaInfo } from '../../../core/message/schemas/schema-info.js';
import { findCodecReadProblem, schemaMismatchHint } from '../../../handlers/plan/schema-checks.js';
import { createFinding, type Finding } from './finding.js';
import type { TopicPolicies } from './topic-policies.js';
import { isBroadcastSource, isInput, type TopicUse } from './topic-uses.js';

export function schemaFinding(
  use: TopicUse,
  codec: Codec,
  registered: SchemaInfo | undefined,
  policies: TopicPolicies,
): Finding | undefined {
  const { topic, role } = use;
  const own = codec.pulsar?.schema;
  if (own && registered && schemaIdentity(own) === schemaIdentity(registered)) return undefined;
  const mismatch = registered && findSchemaMismatch(use, codec, registered, policies);
  if (mismatch !== undefined) {
    return createFinding('schemas', mismatch.status, mismatch.message, schemaMismatchHint(codec, registered));
  }
  if (own === undefined || role !== 'output' || policies.updatesSchemas !== false) return undefined;
  const message = `the schema for ${topic} is not its latest version, and producers may not register schemas`;
  return createFinding(
    'schemas',
    registered ? 'warning' : 'error',
    message,
    `pulsar-admin schemas upload --filename <file> ${topic}`,
  );
}

function findSchemaMismatch(
  use: TopicUse,
  codec: Codec,
  registered: SchemaInfo,
  { compatibility, requiresSchema }: TopicPolicies,
): { readonly status: 'warning' | 'error'; readonly message: string } | undefined {
  const { topic, role, handler } = use;
  const own = codec.pulsar?.schema;
  const unreadable = findCodecReadProblem(topic, codec, registered);
  if (isInput(use) && unreadable !== undefined) return { status: 'error', message: unreadable };
  // A reader declares no schema to the broker.
  if (role === 'table' || isBroadcastSource(use)) return undefined;
  if (own === undefined) {
    const message = `"${handler}" publishes without a schema to ${topic}, whose schema is ${registered.type}`;
    return role === 'source'
      ? undefined
      : { status: requiresSchema === true || unreadable ? 'error' : 'warning', message };
  }
  const strategy = compatibility ?? 'FULL';
  const problems = schemaIncompatibilities(registered, own, { strategy, isConsumer: role === 'source' });
  if (problems.length === 0) return undefined;
  const message = `the schema of "${handler}" breaks ${strategy} compatibility on ${topic}: ${problems.join('; ')}`;
  return { status: compatibility === undefined ? 'warning' : 'error', message };
}
