// Finds the unfinished runs that belong to another namespace than the release uses.
//
// For example, production runs in `shop/prod`, and a release loses its `namespace` option but keeps the database. Its
// workers then read `public/default`, while the signals and answers for the stored runs keep arriving in `shop/prod`.
//
// A run does not record its namespace, so `findOtherNamespace` guesses it from trigger topics and live consumers.
// Without such evidence, there is no finding.
import { groupBy } from '../../../../core/base/group-by.js';
import { pluralizeCount } from '../../../../core/base/pluralize.js';
import type { WireTransport } from '../../../../pulsar/client/wire-transport.js';
import { EVENT_SUBSCRIPTION, eventTopicName } from '../../../../workflow/events/event-message.js';
import { namespaceOf } from '../../doctor/topic-uses.js';
import type { Inspection } from '../../messages/inspection.js';
import { createStatsReader } from '../../monitor/topic-stats.js';
import { existingTopics, readsSource } from '../base/live-subscriptions.js';
import type { TrafficContext } from './lost-consumers.js';
import type { RehearsalFinding } from '../base/types.js';
import type { VersionUsage } from '../workflows/workflow-scan.js';

const DEFAULT_NAMESPACE = 'public/default';
const MAX_NAMESPACES = 50;

export async function namespaceFindings(
  usages: readonly VersionUsage[],
  { inspection }: TrafficContext,
): Promise<RehearsalFinding[]> {
  const own = inspection.start.options.namespace;
  const findings: RehearsalFinding[] = [];
  for (const [name, versions] of groupBy(
    usages.filter(({ runs }) => runs > 0),
    (usage) => usage.name,
  )) {
    const other = await findOtherNamespace(
      name,
      versions.flatMap(({ triggerTopics }) => triggerTopics),
      inspection,
    );
    if (other === undefined) continue;
    const count = versions.reduce((sum, { runs }) => sum + runs, 0);
    findings.push({
      check: 'workflows',
      status: 'error',
      message: `the store has ${pluralizeCount(count, 'unfinished run')} of workflow "${name}" from namespace ${other}, but the release uses namespace ${own}, so they would miss their signals and answers`,
      count,
      fix: `set "namespace" to ${other}, or give the release the store that belongs to ${own}`,
      acceptName: `namespace:${other}`,
    });
  }
  return findings;
}

/**
 * A trigger has moved if runs were started from `shop/prod/orders`, but the release reads `orders` only in its own
 * namespace. The workflow's event topic shows whether it has ever run in that own namespace.
 * - If it has not, the answer is the namespace of a moved trigger, or else the first of `listNamespaces` in which the
 *   workflow has workers.
 * - If it has, the answer is the namespace of a moved trigger only while the workflow has workers there.
 * @param triggerTopics the topics whose messages started the runs
 */
async function findOtherNamespace(
  workflow: string,
  triggerTopics: readonly string[],
  inspection: Inspection,
): Promise<string | undefined> {
  const { plans, options } = inspection.start;
  const eventTopicIn = (namespace: string): string => `persistent://${namespace}/${eventTopicName(workflow)}`;
  const hasRunHere = (await existingTopics([eventTopicIn(options.namespace)], inspection)).length > 0;
  // A trigger that the release still reads has not moved, even if it names a topic of another namespace.
  const moved = triggerTopics.filter((topic) => {
    const here = topic.replace(namespaceOf(topic), options.namespace);
    return !plans.some((plan) => readsSource(plan, topic)) && plans.some((plan) => readsSource(plan, here));
  });
  const started = moved.map(namespaceOf);
  if (!hasRunHere && started.length > 0) return started[0];
  for (const namespace of new Set(hasRunHere ? started : await listNamespaces(inspection))) {
    if (namespace !== options.namespace && (await hasWorkers(eventTopicIn(namespace), inspection))) return namespace;
  }
  return undefined;
}

/**
 * Whether the event topic has consumers. False if its statistics cannot be read, as when the role has no rights there.
 */
async function hasWorkers(eventTopic: string, { transport, signal }: Inspection): Promise<boolean> {
  const readStats = createStatsReader(transport, signal);
  const partitions = typeof readStats === 'function' ? await readStats(eventTopic).catch(() => []) : [];
  return partitions.some(({ subscriptions }) => (subscriptions[EVENT_SUBSCRIPTION]?.consumers.length ?? 0) > 0);
}

/** The namespaces of an embedded broker. With an admin URL, the default namespace and the first ones of the tenant. */
async function listNamespaces({ transport, start, signal }: Inspection): Promise<readonly string[]> {
  const { broker, client } = transport as Partial<
    Pick<WireTransport, 'client'> & { broker: { topics(): readonly string[] } }
  >;
  if (broker !== undefined) return broker.topics().map(namespaceOf);
  if (client?.inspector.adminUrl === undefined) return [];
  const [tenant = ''] = start.options.namespace.split('/');
  const listed = await client.inspector
    .adminRequest(`namespaces/${encodeURIComponent(tenant)}`, signal)
    .catch(() => []);
  return [DEFAULT_NAMESPACE, ...(Array.isArray(listed) ? (listed as string[]).slice(0, MAX_NAMESPACES) : [])];
}
