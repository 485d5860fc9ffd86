// Reports the broker's limit on producers per topic, if it slows the outbox relay down.
import { EXTRA_BACKLOG_PRODUCERS, OUTBOX_BASE_PRODUCERS_PER_TOPIC } from '../../../core/formats/outbox-record.js';
import type { ClusterInspector } from '../../../pulsar/client/cluster/cluster-inspector.js';
import { isAdminAccessDenied, undefinedIfAbsent } from '../admin-answers.js';
import { resolveFullTopicName, type PulseworkConfig } from '../config.js';
import { adminFailureFinding, createFinding, optionalIfSkipped, type Finding } from './finding.js';
import { namespaceOf } from './topic-uses.js';

const MAX_RELAY_PRODUCERS = OUTBOX_BASE_PRODUCERS_PER_TOPIC * (1 + EXTRA_BACKLOG_PRODUCERS);

/** The config does not name the outbox's topics, so this checks the namespaces of the application and of `topics`. */
export async function producerLimitFindings(
  config: PulseworkConfig,
  topics: readonly string[],
  inspector: ClusterInspector,
): Promise<Finding[]> {
  if (config.outbox === undefined) return [];
  if (inspector.adminUrl === undefined) {
    const fix = "set PULSAR_ADMIN_URL to the cluster's HTTP address";
    return [
      optionalIfSkipped(
        createFinding('topics', 'skipped', "the limit on the outbox's producers needs the admin API", fix),
      ),
    ];
  }
  // An application with full topic names may have no access to the default namespace.
  const usesOwn = config.namespace !== undefined || topics.length === 0;
  const own = usesOwn ? [resolveFullTopicName({ namespace: config.namespace }, 'outbox')] : [];
  const findings = [...new Set([...own, ...topics].map(namespaceOf))].map((namespace) =>
    readLimit(namespace, inspector).then(
      (limit) => (limit > 0 && limit <= MAX_RELAY_PRODUCERS ? [limitFinding(namespace, limit)] : []),
      (error: unknown) => [adminFailureFinding('topics', `the producer limit of ${namespace}`, error)],
    ),
  );
  return (await Promise.all(findings)).flat().map(optionalIfSkipped);
}

/** 0 is no limit, as for a missing namespace. */
async function readLimit(namespace: string, inspector: ClusterInspector): Promise<number> {
  const policies = (await inspector.adminRequest(`namespaces/${namespace}`).catch(undefinedIfAbsent)) as
    | { max_producers_per_topic?: number | null }
    | undefined;
  if (policies === undefined) return 0;
  if (typeof policies.max_producers_per_topic === 'number') return policies.max_producers_per_topic;
  const defaults = (await inspector.adminRequest('brokers/configuration/runtime').catch((error: unknown) => {
    // Only a superuser can read the broker's defaults.
    if (isAdminAccessDenied(error)) return {};
    throw error;
  })) as { maxProducersPerTopic?: string };
  return Number(defaults.maxProducersPerTopic ?? 0);
}

function limitFinding(namespace: string, limit: number): Finding {
  const effect =
    limit === 1 ? 'the outbox relay locks other services out' : 'the outbox relay publishes a backlog more slowly';
  const fix = `for full speed, raise maxProducersPerTopic to ${MAX_RELAY_PRODUCERS} plus the topic's other producers`;
  return createFinding(
    'topics',
    'warning',
    `${namespace} has a limit of ${limit} producers per topic, so ${effect}`,
    fix,
  );
}
