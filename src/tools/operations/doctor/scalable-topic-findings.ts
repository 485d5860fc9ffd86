// Checks scalable topics: the name that the application uses, and the registration of its subscription.
import { isScalableTopic, withDomain } from '../../../core/message/topic-name.js';
import type { ClusterInspector } from '../../../pulsar/client/cluster/cluster-inspector.js';
import type { ExplainedProblem } from '../../../pulsar/client/cluster/explained-problem.js';
import { classicTopicProblem, separateTopicsProblem } from '../../../pulsar/client/cluster/namesake-topics.js';
import {
  guardNameOf,
  guardProblem,
  type RegistrationTarget,
} from '../../../pulsar/client/cluster/permanent-registration.js';
import {
  fetchScalableStats,
  lacksRegistration,
  type ScalableStats,
} from '../../../pulsar/client/cluster/scalable-stats.js';
import { adminFailureFinding, createFinding, optionalIfSkipped, type Finding } from './finding.js';
import type { TopicUse } from './topic-uses.js';

export async function scalableTopicFindings(
  { topic, subscription }: TopicUse,
  exists: boolean,
  inspector: ClusterInspector,
): Promise<Finding[]> {
  const findings: Finding[] = [];
  if (!isScalableTopic(topic)) {
    const message = `${topic} is a scalable topic; patterns and transactions do not work with its classic name`;
    findings.push(createFinding('topics', 'warning', message, `rename it to ${withDomain('topic', topic)}`));
  }
  if (subscription === undefined) return findings;
  if (inspector.adminUrl === undefined) {
    const message = `a split or merge of ${topic} can delete the backlog of "${subscription}" unless it is permanently registered, which needs the admin API`;
    return [
      ...findings,
      createFinding('retention', 'skipped', message, 'set PULSAR_ADMIN_URL here and on every worker'),
    ];
  }
  if (!exists) return findings;
  const finding = await fetchScalableStats(inspector, topic).then(
    (stats) => registrationFinding({ topic, subscription }, stats),
    (error: unknown) => optionalIfSkipped(adminFailureFinding('retention', `the subscriptions of ${topic}`, error)),
  );
  return finding === undefined ? findings : [...findings, finding];
}

function registrationFinding(target: RegistrationTarget, { subscriptions }: ScalableStats): Finding | undefined {
  const { topic, subscription } = target;
  const stats = subscriptions[subscription];
  if (guardNameOf(subscription) in subscriptions) return problemFinding('retention', 'warning', guardProblem(target));
  if (stats === undefined || lacksRegistration(stats)) {
    const message = `"${subscription}" is not permanently registered on ${topic}, so a split or merge can delete its backlog`;
    return createFinding(
      'retention',
      'warning',
      message,
      'set PULSAR_ADMIN_URL on every worker, or run "pulsework provision"',
    );
  }
  // A connected worker has either stored the record or joined the consumer group, which the statistics would show.
  if (stats.consumers.length > 0) return undefined;
  const message = `"${subscription}" may lack a permanent registration on ${topic}, so a split or merge could delete its backlog; the broker shows the registration only while a worker runs`;
  return createFinding(
    'retention',
    'warning',
    message,
    'start a worker with PULSAR_ADMIN_URL, or run "pulsework provision", which is safe to repeat',
  );
}

/** Finds a classic and a scalable topic with the same name, and a `topic://` name that would cause that. */
export async function namesakeFinding(topic: string, inspector: ClusterInspector): Promise<Finding | undefined> {
  if (!inspector.mayHaveSegments(topic)) return undefined;
  // The role may have no rights on the other name.
  const [hasClassic, segments] = await Promise.all([
    inspector.hasClassicTopic(topic),
    inspector.segmentsOf(withDomain('topic', topic)),
  ]).catch(() => []);
  if (!hasClassic || segments?.some(({ isLegacy }) => isLegacy) === true) return undefined;
  if (segments !== undefined) return problemFinding('topics', 'warning', separateTopicsProblem(topic));
  return isScalableTopic(topic) ? problemFinding('topics', 'error', classicTopicProblem(topic)) : undefined;
}

function problemFinding(
  check: Finding['check'],
  status: 'warning' | 'error',
  { problem, remedy }: ExplainedProblem,
): Finding {
  return createFinding(check, status, problem, remedy);
}
