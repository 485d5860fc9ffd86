// Compares the handlers of the new release with the subscriptions and the running workers.
import { pluralizeCount } from '../../../../core/base/pluralize.js';
import { isPerTypeScopeText, withoutPerTypeSuffix } from '../../../../core/base/released-texts.js';
import { deadLetterTopics } from '../../../../handlers/plan/dead-letter-topics.js';
import { isRetryIndexTopic } from '../../../../handlers/plan/former-retry-topics.js';
import { formerDefaultScope, scopeAsCode } from '../../../../handlers/plan/former-scope.js';
import type { HandlerPlan } from '../../../../handlers/plan/handler-plan.js';
import { classicName, idempotencyScopeOf } from '../../../../handlers/status/handler-identity.js';
import { CONTROL_SUBSCRIPTION } from '../../../../handlers/status/status-messages.js';
import { EVENT_SUBSCRIPTION, eventTopicName } from '../../../../workflow/events/event-message.js';
import type { Inspection } from '../../messages/inspection.js';
import { acceptNameOf } from '../base/acceptance.js';
import { BROADCASTS, readsSource, type LiveSubscription, type LiveSubscriptions } from '../base/live-subscriptions.js';
import { lostBroadcastFindings, lostConsumerFinding, type TrafficContext } from './lost-consumers.js';
import { mayHavePublished } from './lost-producers.js';
import { routeFindings } from './route-findings.js';
import type { RehearsalFinding } from '../base/types.js';
import type { TypeOwner } from '../workflows/workflow-findings.js';

const check = 'handlers';
const ADMIN_URL_FIX = "set PULSAR_ADMIN_URL to the cluster's HTTP address";

/** How many messages a topic retains. */
export type CountRetained = (topic: string) => Promise<{ readonly count: number; readonly isLowerBound: boolean }>;

export async function handlerFindings(
  context: TrafficContext,
  countRetained: CountRetained,
): Promise<RehearsalFinding[]> {
  const { live, inspection } = context;
  const findings = coverageFindings(live);
  if (!live.hasStatistics && live.ownWorkers.size === 0) return findings;
  const abandoned = live.all.filter((each) => isAbandoned(each, live, inspection));
  for (const [plan, topics] of live.sourcesByPlan) {
    for (const topic of plan.isBroadcast ? [] : topics) {
      const own = findSubscription(live, plan, topic);
      const ofTopic =
        own === undefined
          ? [await newSubscriptionFinding(plan, topic, live, countRetained)]
          : [typeFinding(plan, own), ...(await scopeFindings(plan, own, context)), ...routeFindings(plan, own)];
      for (const found of ofTopic) {
        if (found !== undefined && !findings.some(({ message }) => message === found.message)) findings.push(found);
      }
    }
  }
  for (const each of abandoned) {
    const ofBacklog = abandonedFinding(each, live, inspection);
    findings.push((ofBacklog.status === 'error' ? undefined : await lostConsumerFinding(each, context)) ?? ofBacklog);
  }
  return [
    ...findings,
    ...(await lostBroadcastFindings(context)),
    ...(await idleMoveFindings(context)),
    ...idleBacklogFindings(live, inspection),
  ];
}

/** While the workers are stopped, only the name of a subscription shows that its handler moves to another topic. */
async function idleMoveFindings(context: TrafficContext): Promise<RehearsalFinding[]> {
  const { live, inspection } = context;
  const names = new Set(inspection.start.plans.map(({ spec }) => spec.subscription));
  const findings: RehearsalFinding[] = [];
  for (const each of live.ownWorkers.size > 0 ? [] : live.all) {
    const { subscription, consumers, topic } = each;
    if (consumers.length > 0 || !names.has(subscription) || subscription === EVENT_SUBSCRIPTION) continue;
    if (topic.endsWith('-DLQ') || isRetryIndexTopic(topic) || isConsumedByRelease(each, live, inspection)) continue;
    const found = await lostConsumerFinding(each, context);
    if (found !== undefined) findings.push(found);
  }
  return findings;
}

export function findSubscription(
  { all }: LiveSubscriptions,
  { spec, isBroadcast }: HandlerPlan,
  topic: string,
): LiveSubscription | undefined {
  if (isBroadcast) return undefined;
  const named = all.filter(({ subscription }) => subscription === spec.subscription);
  return named.find((each) => each.topic === topic) ?? named.find((each) => each.topic === classicName(topic));
}

/** A worker consumes the event topic of each of its workflow types. */
export function ownerOfWorkflowType(
  name: string,
  live: LiveSubscriptions | undefined,
  { start }: Inspection,
): TypeOwner {
  if (live === undefined) return 'unknown';
  const topic = start.fullName(eventTopicName(name));
  const events = live.all.find((each) => each.topic === topic && each.subscription === EVENT_SUBSCRIPTION);
  const { consumers = [] } = events ?? {};
  if (live.ownWorkers.size > 0) {
    if (consumers.length === 0) return 'nobody';
    return consumers.every(({ worker }) => live.ownWorkers.has(worker)) ? 'this application' : 'another application';
  }
  if (!live.hasStatistics) return 'unknown';
  // No worker of this namespace has ever run the type.
  if (events === undefined) return 'nobody';
  // A first deploy looks like a release that renames everything.
  return consumers.length > 0 && wasDeployed(live) ? 'another application' : 'unknown';
}

function wasDeployed(live: LiveSubscriptions): boolean {
  return [...live.sourcesByPlan].some(([plan, topics]) => topics.some((topic) => findSubscription(live, plan, topic)));
}

function coverageFindings({
  hasStatistics,
  ownWorkers,
  unreadTopicCount,
  sourcesByPlan,
}: LiveSubscriptions): RehearsalFinding[] {
  const findings: RehearsalFinding[] = [];
  const hasTopics = [...sourcesByPlan.values()].some((topics) => topics.length > 0);
  if (!hasStatistics && ownWorkers.size > 0) {
    const message = "backlogs need the admin API, so only the workers' status and the recent messages were checked";
    findings.push({ check, status: 'warning', message, fix: ADMIN_URL_FIX });
  } else if (!hasStatistics && hasTopics) {
    const message = 'could not check the subscriptions: there is no admin API, and no worker reports its status';
    findings.push({ check, status: 'unchecked', message, fix: ADMIN_URL_FIX });
  } else if (ownWorkers.size === 0) {
    const message =
      'found no running worker of this application, so removed and renamed handlers, triggers and idempotency scopes are not known';
    findings.push({
      check,
      status: 'warning',
      message,
      fix: 'unless this is the first deploy, check the broker and the namespace',
    });
  }
  if (unreadTopicCount > 0) {
    const message = `did not look for removed handlers on ${pluralizeCount(unreadTopicCount, 'other topic')}`;
    const fix = 'set "status", so that the workers name their topics';
    findings.push({ check, status: 'warning', message, fix, identity: ['unread topics'] });
  }
  return findings;
}

export function isAbandoned(subscription: LiveSubscription, live: LiveSubscriptions, inspection: Inspection): boolean {
  const { consumers } = subscription;
  if (subscription.subscription === BROADCASTS) return false;
  if (consumers.length === 0 || !consumers.every(({ worker }) => live.ownWorkers.has(worker))) return false;
  return !isConsumedByRelease(subscription, live, inspection);
}

function isConsumedByRelease(
  { topic, subscription }: LiveSubscription,
  { retryTopicsByPlan }: LiveSubscriptions,
  inspection: Inspection,
): boolean {
  return inspection.start.plans.some(
    (plan) =>
      !plan.isBroadcast &&
      plan.spec.subscription === subscription &&
      (readsSource(plan, topic) || retryTopicsByPlan.get(plan)?.includes(topic) === true),
  );
}

/** While the workers are stopped, any subscription without a consumer may belong to a handler that the release lacks. */
function idleBacklogFindings(live: LiveSubscriptions, inspection: Inspection): RehearsalFinding[] {
  if (live.ownWorkers.size > 0) return [];
  const { plans } = inspection.start;
  const deadLetters = new Set([...live.sourcesByPlan].flatMap(([plan, topics]) => [...deadLetterTopics(plan, topics)]));
  const isFirstDeploy = !wasDeployed(live);
  return live.all.flatMap((each): RehearsalFinding[] => {
    const { topic, subscription, backlog = 0, consumers } = each;
    if (backlog === 0 || consumers.length > 0 || isConsumedByRelease(each, live, inspection)) return [];
    if (subscription === CONTROL_SUBSCRIPTION || topic.endsWith('-DLQ') || deadLetters.has(topic)) return [];
    if (isRetryIndexTopic(topic)) return [];
    // The scan of the store shows whether a workflow is still needed.
    if (subscription === EVENT_SUBSCRIPTION) return [];
    if (isFirstDeploy && !plans.some((plan) => readsSource(plan, topic))) return [];
    return [
      {
        check,
        status: 'unchecked',
        message: `subscription "${subscription}" on ${topic} has a backlog of ${backlog.toLocaleString('en-US')} that this release would not consume, and no running worker shows whether it belongs to this application`,
        count: backlog,
        fix: 'keep its handler, or rehearse while the workers run',
        acceptName: acceptNameOf(subscription, topic),
      },
    ];
  });
}

function abandonedFinding(
  { topic, subscription, backlog, consumers }: LiveSubscription,
  live: LiveSubscriptions,
  { start }: Inspection,
): RehearsalFinding {
  const subject = `subscription "${subscription}" on ${topic}`;
  const handler = consumers[0]?.handler ?? consumers[0]?.worker;
  const acceptName = acceptNameOf(subscription, topic);
  const successor = start.plans.find(
    (plan) =>
      !plan.isBroadcast && readsSource(plan, topic) && findSubscription(live, plan, topic)?.consumers[0] === undefined,
  );
  if (successor !== undefined) {
    const message = `${subject} would keep a backlog with no consumer, and "${successor.spec.subscription}" would handle the same messages during the rollout`;
    return {
      check,
      status: 'error',
      message,
      count: backlog,
      fix: `keep the name "${subscription}", or remove "${handler}" in a release of its own`,
      acceptName,
    };
  }
  if (backlog === 0) {
    const message = `no handler would consume ${subject}, which is empty now but would retain every new message`;
    return {
      check,
      status: 'warning',
      message,
      fix: `once the rollout is over and its backlog is still empty, run: pulsar-admin topics unsubscribe -s ${subscription} ${topic}`,
    };
  }
  const size = backlog === undefined ? 'a backlog' : `a backlog of ${backlog.toLocaleString('en-US')}`;
  const message = `${subject} would keep ${size} with no consumer`;
  return {
    check,
    status: 'error',
    message,
    count: backlog,
    fix: `keep a handler on it until it is empty; "${handler}" consumes it now`,
    acceptName,
  };
}

async function newSubscriptionFinding(
  { spec: { subscription, initialPosition } }: HandlerPlan,
  topic: string,
  { all, hasStatistics }: LiveSubscriptions,
  countRetained: CountRetained,
): Promise<RehearsalFinding | undefined> {
  if (initialPosition === 'latest') return undefined;
  const { count, isLowerBound } = await countRetained(topic);
  if (count === 0) return undefined;
  const amount = `${isLowerBound ? 'at least ' : ''}${pluralizeCount(count, 'old message')}`;
  // Messages that no subscription has seen are waiting for their first consumer.
  const isFirst = hasStatistics && !all.some((each) => each.topic === topic);
  return {
    check,
    status: isFirst ? 'warning' : 'error',
    identity: ['new subscription', subscription, topic],
    message: `subscription "${subscription}" is new and would process ${amount} of ${topic}`,
    count,
    fix: `keep the old name, or set initialPosition: 'latest'; to process them, first create the subscription with "pulsework provision"`,
  };
}

/** Only a warning, because `pulsework run` completes such a rollout. */
function typeFinding(
  { name, spec }: HandlerPlan,
  { subscription, type, consumers }: LiveSubscription,
): RehearsalFinding | undefined {
  const before = [type, ...consumers.map(({ subscriptionType }) => subscriptionType)].find(
    (each) => each !== undefined && each !== spec.type,
  );
  if (before === undefined) return undefined;
  return {
    check,
    status: 'warning',
    message: `subscription "${subscription}" changes its type from ${before} to ${spec.type}, so "${name}" cannot consume until the last old consumer has stopped`,
    fix: 'under "pulsework run" the handler stands by, so use /runningz as the readiness probe; other workers fail to start, so stop all old workers first',
  };
}

async function scopeFindings(
  plan: HandlerPlan,
  { subscription, consumers }: LiveSubscription,
  context: TrafficContext,
): Promise<RehearsalFinding[]> {
  const scope = idempotencyScopeOf(plan);
  const renamed = consumers.find(({ handler = plan.name }) => handler !== plan.name);
  const defaultScope = formerDefaultScope(subscription, plan.name);
  // Without a worker's status, only a new name shows that the default scope changes.
  const changed = consumers.find(({ handler = plan.name, idempotencyScope: reported }) =>
    reported === undefined
      ? scope !== undefined && withoutPerTypeSuffix(scope) === defaultScope && handler !== plan.name
      : reported !== '' && reported !== scope,
  );
  if (scope !== undefined && changed !== undefined) {
    const { handler = plan.name, idempotencyScope: before = formerDefaultScope(subscription, handler) } = changed;
    const change = handler === plan.name ? `"${plan.name}"` : `renaming "${handler}" to "${plan.name}"`;
    const message = `${change} changes its idempotency scope from "${before}" to "${scope}", so duplicates of finished messages would run again`;
    const kept = isPerTypeScopeText(before) ? { perEventType: withoutPerTypeSuffix(before) } : before;
    const routes = typeof kept === 'string' ? '' : 'keep the routes, and ';
    const fix = `${routes}set ${scopeAsCode(kept)} in "idempotent" or "effects"`;
    return [{ check, status: 'error', message, fix }];
  }
  const findings: RehearsalFinding[] = [];
  if (scope !== undefined && consumers.length > 0 && consumers.every((each) => each.idempotencyScope === undefined)) {
    const message = `could not compare the idempotency scope of "${plan.name}", which is "${scope}", because no worker reports its own`;
    findings.push({ check, status: 'warning', message, fix: 'check that "scope" is unchanged, and set "status"' });
  }
  if (scope === undefined && consumers.some(({ idempotencyScope = '' }) => idempotencyScope !== '')) {
    const message = `"${plan.name}" loses its "idempotent" or "effects" option, so duplicates would run again`;
    findings.push({ check, status: 'warning', message, fix: 'keep the option, unless the handler is safe to repeat' });
  }
  if (renamed?.handler !== undefined) findings.push(await renameFinding(renamed.handler, plan, context));
  return findings;
}

async function renameFinding(before: string, plan: HandlerPlan, context: TrafficContext): Promise<RehearsalFinding> {
  const message = `renaming "${before}" to "${plan.name}" changes the ids of its outgoing messages`;
  if ((plan.publishes?.size ?? 0) > 0 || (await mayHavePublished(before, context))) {
    return { check, status: 'warning', message, fix: 'keep the name if a consumer deduplicates by these ids' };
  }
  return { check, status: 'info', message: `${message}, but no recent one was found` };
}
