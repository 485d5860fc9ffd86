// Lists how an application uses each topic.
import { OptionChecker } from '../../../core/base/options.js';
import type { Codec } from '../../../core/message/codec.js';
import { COMPACTION_SUBSCRIPTION, type SubscriptionSpec } from '../../../core/message/subscription-spec.js';
import { retryTopicName, withoutPartition } from '../../../core/message/topic-name.js';
import { subscribesTo, topicPattern } from '../../../core/message/topic-pattern.js';
import { explainHandler } from '../../../handlers/explain/explanation.js';
import { retryIndexRecordOf, retryIndexTopic } from '../../../handlers/plan/former-retry-topics.js';
import type { HandlerPlan } from '../../../handlers/plan/handler-plan.js';
import type { TablePlan } from '../../../handlers/plan/table-plans.js';
import { deadLetterTopics } from '../../../handlers/plan/dead-letter-topics.js';
import { CONTROL_SUBSCRIPTION, CONTROL_TOPIC, STATUS_TOPIC } from '../../../handlers/status/status-messages.js';
import type { WireTransport } from '../../../pulsar/client/wire-transport.js';
import { readDefinitions } from '../../../workflow/define/workflow-plans.js';
import { eventTopicName } from '../../../workflow/events/event-message.js';
import { resolveFullTopicName, type PulseworkConfig } from '../config.js';

export type TopicAction = 'produce' | 'consume';

export interface TopicUse {
  readonly topic: string;
  readonly role: 'source' | 'table' | 'output' | 'retry' | 'dead letter' | 'status' | 'control';
  /** The name of the handler or the workflow. */
  readonly handler: string;
  /** The durable subscription that the topic needs. The source of a broadcast has none. */
  readonly subscription?: string | undefined;
  /** Set if the worker consumes from the topic. */
  readonly spec?: SubscriptionSpec | undefined;
  readonly codec?: Codec | undefined;
  /** How long retries can leave a message unacknowledged on this topic. */
  readonly maxUnacknowledgedMs?: number | undefined;
}

/** A broadcast has no subscription, so it depends on the topic's retention, and not on the policies for backlogs. */
export function isBroadcastSource({ role, subscription }: TopicUse): boolean {
  return role === 'source' && subscription === undefined;
}

/** The namespace that a handler's pattern searches. Undefined for a handler with named topics. */
export function patternNamespace({ spec }: HandlerPlan): string | undefined {
  const pattern = spec.pattern && topicPattern(spec.pattern, spec.subscription, undefined);
  return typeof pattern === 'object' ? pattern.namespace : undefined;
}

/** The handler's named topics, or the existing topics that match its pattern. @throws TransportError */
export async function sourceTopics(
  plan: HandlerPlan,
  transport: WireTransport | undefined,
): Promise<readonly string[]> {
  const namespace = patternNamespace(plan);
  if (namespace === undefined) return plan.spec.topics;
  const topics = (await transport?.listTopics(namespace)) ?? [];
  return [...new Set(topics.filter((topic) => subscribesTo(plan.spec, topic)).map(withoutPartition))];
}

/** @param sources the handler's source topics, with a pattern expanded. */
export function listTopicUses(plan: HandlerPlan, sources: readonly string[]): TopicUse[] {
  const {
    name: handler,
    spec: { subscription },
  } = plan;
  const { waits, longestHoldMs, worstCaseMs = Infinity } = explainHandler(plan, { recordsAttempts: false });
  // A retry letter is a new message, so its TTL starts again.
  const inMemoryMs = waits.reduce((sum, { maxMs }) => sum + (maxMs <= longestHoldMs ? maxMs : 0), 0);
  const longestMs = Math.max(0, ...waits.map(({ maxMs }) => maxMs));
  const uses: TopicUse[] = [];
  for (const topic of sources) {
    const codec = (plan.readers.get(topic) ?? plan.patternReader)?.codec;
    uses.push({
      topic,
      role: 'source',
      handler,
      subscription: plan.isBroadcast ? undefined : subscription,
      spec: plan.spec,
      codec,
      maxUnacknowledgedMs: plan.retry ? inMemoryMs : worstCaseMs,
    });
  }
  for (const topic of deadLetterTopics(plan, sources)) {
    uses.push({ topic, role: 'dead letter', handler, subscription: plan.deadLetterSubscription });
  }
  for (const topic of plan.retry?.spec.topics ?? []) {
    uses.push({ topic, role: 'retry', handler, subscription, spec: plan.retry?.spec, maxUnacknowledgedMs: longestMs });
  }
  for (const [topic, codec] of plan.outputCodecs) uses.push({ topic, role: 'output', handler, codec });
  return uses;
}

export function listTableUses(tables: readonly TablePlan[]): TopicUse[] {
  return tables.map(({ topic, table }) => ({
    topic,
    role: 'table',
    handler: `table ${table.topic.name}`,
    subscription: COMPACTION_SUBSCRIPTION,
    codec: table.topic.codec,
  }));
}

/** Whether the application only reads the topic in this use. */
export function isInput({ role }: TopicUse): boolean {
  return role === 'source' || role === 'table';
}

/** The topic on which a handler records the custom name of its retry topic. */
export function listRetryIndexUses(plan: HandlerPlan, namespace: string): TopicUse[] {
  if (retryIndexRecordOf(plan) === undefined) return [];
  const topic = retryIndexTopic(namespace, plan);
  return [{ topic, role: 'retry', handler: plan.name, subscription: plan.spec.subscription }];
}

/** The default retry topics that nothing consumes, where an earlier version of a handler may have left messages. */
export function unconsumedRetryTopics(uses: readonly TopicUse[]): TopicUse[] {
  return uses.flatMap(({ topic: source, role, handler, subscription }): TopicUse[] => {
    if (role !== 'source' || subscription === undefined) return [];
    const topic = retryTopicName(source, subscription);
    const isConsumed = uses.some((use) => use.topic === topic && use.subscription === subscription);
    return isConsumed ? [] : [{ topic, role: 'retry', handler, subscription }];
  });
}

/** The topics that workflows publish to: their own event topics, and the ones that they declare. */
export function listWorkflowOutputUses(config: PulseworkConfig): TopicUse[] {
  const { workflows } = config;
  const declared = workflows === undefined ? [] : readDefinitions(workflows.definitions, true, new OptionChecker());
  return declared.flatMap(({ name: handler, options: { publishes = [] } }): TopicUse[] => [
    { topic: resolveFullTopicName(config, eventTopicName(handler)), role: 'output', handler },
    ...publishes.map(({ name, codec }): TopicUse => ({
      topic: resolveFullTopicName(config, name),
      role: 'output',
      handler,
      codec,
    })),
  ]);
}

/** The topics of the `status` option. */
export function listStatusTopicUses(config: PulseworkConfig): TopicUse[] {
  if (!config.status) return [];
  const handler = 'status';
  return [
    { topic: resolveFullTopicName(config, STATUS_TOPIC), role: 'status', handler },
    {
      topic: resolveFullTopicName(config, CONTROL_TOPIC),
      role: 'control',
      handler,
      subscription: CONTROL_SUBSCRIPTION,
    },
  ];
}

export function requiredActionsOf(use: TopicUse): TopicAction[] {
  const { role, subscription } = use;
  if (isInput(use)) return ['consume'];
  return subscription === undefined && role !== 'status' ? ['produce'] : ['produce', 'consume'];
}

export function namespaceOf(topic: string): string {
  return topic.split('/').slice(2, 4).join('/');
}
