// Asks whether the broker would accept the schemas of the new release. Connecting a producer would register them.
import type { Codec } from '../../../../core/message/codec.js';
import { schemaIdentity, type SchemaInfo } from '../../../../core/message/schemas/schema-info.js';
import type { WireTransport } from '../../../../pulsar/client/wire-transport.js';
import type { PulseworkConfig } from '../../config.js';
import { schemaFinding } from '../../doctor/schema-findings.js';
import { PolicyReader, type TopicPolicies } from '../../doctor/topic-policies.js';
import { listTableUses, listTopicUses, listWorkflowOutputUses, type TopicUse } from '../../doctor/topic-uses.js';
import type { Inspection } from '../../messages/inspection.js';
import { existingTopics, type LiveSubscriptions } from '../base/live-subscriptions.js';
import { failedCheck } from '../base/tally.js';
import type { RehearsalFinding } from '../base/types.js';

const DEFAULT_STRATEGY = 'FULL';
const MAX_VERSIONS_READ = 200;

export async function checkSchemas(
  config: PulseworkConfig,
  { sourcesByPlan }: LiveSubscriptions,
  inspection: Inspection,
): Promise<{ readonly findings: RehearsalFinding[]; readonly count: number }> {
  const inspector = (inspection.transport as Partial<Pick<WireTransport, 'client'>>).client?.inspector;
  const policies = inspector?.adminUrl === undefined ? undefined : new PolicyReader(inspector);
  const uses = [
    ...[...sourcesByPlan].flatMap(([plan, sources]) => listTopicUses(plan, sources)),
    ...listTableUses(inspection.start.tables),
    ...listWorkflowOutputUses(config),
  ];
  const findings = new Map<string, RehearsalFinding>();
  let count = 0;
  for (const use of uses) {
    const found = await checkUse(use, policies, inspection, () => count++).catch((error: unknown) =>
      failedCheck('schemas', `the schema of ${use.topic}`, error),
    );
    if (found !== undefined) findings.set(found.message, found);
  }
  return { findings: [...findings.values()], count };
}

async function checkUse(
  use: TopicUse,
  reader: PolicyReader | undefined,
  inspection: Inspection,
  onCompared: () => void,
): Promise<RehearsalFinding | undefined> {
  const { topic, codec } = use;
  if (codec === undefined) return undefined;
  const own = codec.pulsar?.schema;
  const exists = (await existingTopics([topic], inspection)).length > 0;
  const latest = exists ? await inspection.transport.schemaOf?.(topic) : undefined;
  if (own === undefined && latest === undefined) return undefined;
  onCompared();
  if (own && latest && schemaIdentity(own) === schemaIdentity(latest)) return undefined;
  const stated: TopicPolicies = (await reader?.policiesOf(topic, exists)) ?? {};
  const versions = own && latest ? await readVersions(topic, inspection) : [];
  return compareWithRegistry(use, codec, { latest, versions }, stated);
}

function compareWithRegistry(
  use: TopicUse,
  codec: Codec,
  { latest, versions }: { readonly latest: SchemaInfo | undefined; readonly versions: readonly SchemaInfo[] },
  stated: TopicPolicies,
): RehearsalFinding | undefined {
  const own = codec.pulsar?.schema;
  const policies = { ...stated, compatibility: stated.compatibility ?? DEFAULT_STRATEGY };
  // After a rollback, a producer finds its schema among the earlier versions.
  if (own && use.role === 'output' && versions.some((each) => schemaIdentity(each) === schemaIdentity(own))) {
    return undefined;
  }
  for (const registered of [latest, ...(policies.compatibility.endsWith('_TRANSITIVE') ? versions : [])]) {
    const found = schemaFinding(use, codec, registered, policies);
    if (found === undefined) continue;
    const isRejected = found.status === 'error' || own !== undefined;
    const message = isRejected ? `the worker would not start or could not publish: ${found.message}` : found.message;
    return { check: 'schemas', status: isRejected ? 'error' : 'warning', message, fix: found.fix };
  }
  return undefined;
}

/** A broker numbers the versions of a schema from 0. */
async function readVersions(topic: string, { transport }: Inspection): Promise<readonly SchemaInfo[]> {
  const versions: SchemaInfo[] = [];
  while (versions.length < MAX_VERSIONS_READ) {
    const next = await transport.schemaOf?.(topic, versions.length.toString(16).padStart(16, '0'));
    if (next === undefined) break;
    versions.push(next);
  }
  return versions;
}
