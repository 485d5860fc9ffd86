// Checks whether an application in a geo-replicated namespace would survive a failover, to or from this cluster.
import { OptionChecker } from '../../../core/base/options.js';
import { DEFAULT_NAMESPACE, isNonPersistentTopic, isScalableTopic } from '../../../core/message/topic-name.js';
import type { HandlerPlan } from '../../../handlers/plan/handler-plan.js';
import { readDefinitions } from '../../../workflow/define/workflow-plans.js';
import { resolveFullTopicName, type PulseworkConfig } from '../config.js';
import { adminFailureFinding, createFinding, createNote, type Finding } from './finding.js';
import { replayRetentionCommand } from './missing-retention.js';
import type { PolicyReader } from './topic-policies.js';
import { namespaceOf, type TopicUse } from './topic-uses.js';

const PROVISION_FIX = 'run "pulsework provision" against this cluster';

/** Without the config's `replicateSubscriptionState`, every finding is a note, because the user may plan no failover. */
export async function replicationFindings(
  config: PulseworkConfig,
  plans: readonly HandlerPlan[],
  allUses: readonly TopicUse[],
  policies: PolicyReader,
): Promise<Finding[]> {
  const plansFailover = config.replicateSubscriptionState === true;
  const findings: Finding[] = [];
  const uses: TopicUse[] = [];
  const candidates = allUses.filter(({ topic }) => !isNonPersistentTopic(topic) && !isScalableTopic(topic));
  for (const namespace of new Set(candidates.map(({ topic }) => namespaceOf(topic)))) {
    // The retention check has already reported policies that cannot be read.
    const clusters = await policies.fetchClusters(namespace).catch(() => undefined);
    // The target of one-way replication, or of a move, lists only itself.
    if (clusters === undefined || (clusters.length <= 1 && !plansFailover)) continue;
    const inNamespace = candidates.filter(({ topic }) => namespaceOf(topic) === namespace);
    const holdsRetries =
      namespace === (config.namespace ?? DEFAULT_NAMESPACE) || inNamespace.some(({ role }) => role === 'retry');
    findings.push(namespaceNote(namespace, clusters, holdsRetries));
    uses.push(...inNamespace);
  }
  findings.push(...effectsFindings(plans, uses), ...signalTriggerFindings(config, uses));
  for (const use of uses) {
    try {
      findings.push(...(await subscriptionFindings(use, policies)), ...(await retentionFindings(use, policies)));
    } catch (error) {
      findings.push(adminFailureFinding('topics', `the replicated subscriptions of ${use.topic}`, error));
    }
  }
  return plansFailover ? findings : findings.map(toNote);
}

function toNote({ check, message, fix }: Finding): Finding {
  return createNote(check, fix === undefined ? message : `${message}; ${fix}`);
}

function namespaceNote(namespace: string, clusters: readonly string[], holdsRetries: boolean): Finding {
  if (clusters.length <= 1) {
    const text = `${namespace} is not replicated from this cluster, so a failover leaves its messages behind; doctor checks it as a standby`;
    return createNote('topics', text);
  }
  const needs = 'every cluster needs "pulsework provision" and a retention time, so run doctor against each';
  const retries = holdsRetries ? '; retries are replicated too, so run the workers in one region at a time' : '';
  return createNote('topics', `${namespace} is replicated between ${clusters.join(', ')}; ${needs}${retries}`);
}

function effectsFindings(plans: readonly HandlerPlan[], uses: readonly TopicUse[]): Finding[] {
  const isReplicated = (name: string): boolean =>
    uses.some(({ handler, role }) => handler === name && role === 'source');
  return plans
    .filter(({ name, effects }) => effects?.usesMessageIds === true && isReplicated(name))
    .map(({ name }) => messageIdFinding(`the "effects" option of "${name}"`, 'key'));
}

/** Includes older versions, because a run receives the signals that its own version describes. */
function signalTriggerFindings(config: PulseworkConfig, uses: readonly TopicUse[]): Finding[] {
  const declared = readDefinitions(config.workflows?.definitions ?? [], true, new OptionChecker());
  return declared.flatMap(({ name, options: { version, triggers = [] } }) =>
    triggers.flatMap((trigger) => {
      if (trigger.kind !== 'signal' || trigger.eventId !== undefined) return [];
      const topic = resolveFullTopicName(config, trigger.topic.name);
      const subject = `the trigger of signal "${trigger.signal}" on ${topic} in workflow "${name}" version ${version}`;
      return uses.some((use) => use.topic === topic) ? messageIdFinding(subject, 'eventId') : [];
    }),
  );
}

function messageIdFinding(subject: string, option: 'key' | 'eventId'): Finding {
  const message = `${subject} relies on message ids, so a failover repeats its work, because a replicated message has another id`;
  const fix = `return the producer's own id from "${option}"; for a live application, follow the guide "Regions and new clusters"`;
  return createFinding('topics', 'warning', message, fix);
}

async function subscriptionFindings(
  { topic, role, subscription, spec }: TopicUse,
  policies: PolicyReader,
): Promise<Finding[]> {
  // The table check reports a missing compaction subscription.
  if (subscription === undefined || role === 'table') return [];
  const stats = await policies.fetchSubscriptionStats(topic, subscription);
  const findings: Finding[] = [];
  if (stats === undefined) {
    const message = `${topic} has no subscription "${subscription}" in this cluster, which can therefore delete its replicated messages`;
    findings.push(createFinding('topics', 'warning', message, PROVISION_FIX));
  }
  // A subscription without a consumer only retains messages.
  if (spec === undefined || stats?.replicated === true) return findings;
  const message = `subscription "${subscription}" on ${topic} is not replicated, so a failover repeats its messages`;
  if (spec.replicateSubscriptionState !== true) {
    findings.push(createNote('topics', `${message}; "replicateSubscriptionState" is off for it`));
  } else if (stats !== undefined) findings.push(createFinding('topics', 'warning', message, PROVISION_FIX));
  return findings;
}

async function retentionFindings({ topic, role, subscription }: TopicUse, reader: PolicyReader): Promise<Finding[]> {
  if (role !== 'source' || subscription === undefined) return [];
  const policies = await reader.policiesOf(topic, true);
  if ((policies.retention?.retentionTimeInMinutes ?? 0) !== 0) return [];
  const message = `${topic} has no retention, so after a failover the promoted database cannot get back the messages that it lacks`;
  const command = replayRetentionCommand(topic, policies);
  const isKnown = policies.retention !== undefined && policies.isPartlyDenied !== true;
  const fix = isKnown ? command : `check the topic's retention as a superuser; if it has none, run: ${command}`;
  return [createFinding('retention', 'warning', message, fix)];
}
