// Finds the topics that would lose a handler, a trigger or a broadcast although their messages keep coming.
import type { TriggerSignal } from '../../../../core/handler/trigger-traits.js';
import { withoutPartition } from '../../../../core/message/topic-name.js';
import type { HandlerPlan } from '../../../../handlers/plan/handler-plan.js';
import { classicName } from '../../../../handlers/status/handler-identity.js';
import type { Inspection } from '../../messages/inspection.js';
import { acceptNameOf } from '../base/acceptance.js';
import { BROADCASTS, readsSource, type LiveSubscription, type LiveSubscriptions } from '../base/live-subscriptions.js';
import type { TopicTraffic } from '../base/topic-traffic.js';
import type { RehearsalFinding } from '../base/types.js';

const check = 'handlers';

export interface TrafficContext {
  readonly live: LiveSubscriptions;
  readonly inspection: Inspection;
  readonly traffic: TopicTraffic;
}

/** Returns undefined if the topic has no recent messages. @param lost no handler of the release would consume it */
export async function lostConsumerFinding(
  lost: LiveSubscription,
  context: TrafficContext,
): Promise<RehearsalFinding | undefined> {
  const { topic, subscription, consumers } = lost;
  if (topic.endsWith('-RETRY') || (await context.traffic.has(topic)) !== true) return undefined;
  const isBroadcast = subscription === BROADCASTS;
  const move = await findMove(lost, context);
  if (move !== undefined) {
    return {
      check,
      // Without a consumer, the subscription may belong to another application.
      status: consumers.length > 0 ? 'error' : 'warning',
      message: `"${consumers[0]?.handler ?? subscription}" would move from ${topic}, which has recent messages, to ${move.topic}, which has none, so nothing would handle the messages that still arrive on the old topic`,
      fix: 'consume both topics until the producers have moved, and the old backlog and its retry topic are empty',
      ...(consumers.length > 0 && { acceptName: acceptNameOf(move.plan.spec.subscription, topic) }),
    };
  }
  if (consumers.length === 0) return undefined;
  const subject = isBroadcast ? `broadcast "${consumers[0]?.handler}"` : `subscription "${subscription}"`;
  const cleanup = `; unsubscribe only once its backlog is not needed, with: pulsar-admin topics unsubscribe -s ${subscription} ${topic}`;
  return {
    check,
    status: 'warning',
    message: `no handler would consume ${subject} on ${topic}, although the topic has recent messages`,
    fix: `if the new messages still need handling, keep the handler${isBroadcast ? '' : cleanup}`,
  };
}

/** A broadcast leaves no subscription behind, so only its traffic matters. */
export async function lostBroadcastFindings(context: TrafficContext): Promise<RehearsalFinding[]> {
  const { live, inspection } = context;
  const findings: RehearsalFinding[] = [];
  for (const each of live.all.filter(({ subscription }) => subscription === BROADCASTS)) {
    const consumers = each.consumers.filter(({ worker }) => live.ownWorkers.has(worker));
    if (consumers.length === 0 || inspection.start.plans.some((plan) => readsSource(plan, each.topic))) continue;
    const found = await lostConsumerFinding({ ...each, consumers }, context);
    if (found !== undefined) findings.push(found);
  }
  return findings;
}

/** Finds the same handler in the release, with a source that it does not consume yet and that has no traffic. */
async function findMove(
  lost: LiveSubscription,
  { live, inspection, traffic }: TrafficContext,
): Promise<{ readonly plan: HandlerPlan; readonly topic: string } | undefined> {
  for (const plan of inspection.start.plans.filter((each) => isSuccessor(each, lost))) {
    const subscription = plan.isBroadcast ? BROADCASTS : plan.spec.subscription;
    const isConsumed = (topic: string): boolean =>
      live.all.some(
        (each) =>
          classicName(each.topic) === classicName(topic) &&
          each.subscription === subscription &&
          (each.consumers.length > 0 || lost.consumers.length === 0),
      );
    for (const topic of plan.spec.topics.map(withoutPartition)) {
      if (topic.startsWith('non-persistent:') || isConsumed(topic)) continue;
      else if ((await traffic.has(topic)) === false) return { plan, topic };
    }
  }
  return undefined;
}

function isSuccessor(plan: HandlerPlan, { topic, subscription, consumers }: LiveSubscription): boolean {
  const handler = consumers[0]?.handler;
  const signals = consumers[0]?.signals;
  if (handler === undefined) return plan.spec.subscription === subscription;
  // The triggers of a workflow share a subscription, but the one that is added may do something else.
  const own = plan.definition.triggerTraits?.signals;
  const isOtherTrigger = signals !== undefined && own !== undefined && signalNamesOf(signals) !== signalNamesOf(own);
  const isSameName =
    handler === plan.name || withoutTopic(handler, [topic]) === withoutTopic(plan.name, plan.spec.topics);
  return isSameName && !isOtherTrigger;
}

/** The name of a trigger's handler, or of a class with routes, ends with its topic. */
function withoutTopic(handler: string, topics: readonly string[]): string {
  const ending = handler.split(/[:/]/).at(-1);
  return handler.replace(topics.some((topic) => topic.endsWith(`/${ending}`)) ? /[@:].*/ : /@.*/, '');
}

function signalNamesOf(signals: readonly TriggerSignal[]): string {
  return [...new Set(signals.map(({ signal }) => signal))].sort().join();
}
