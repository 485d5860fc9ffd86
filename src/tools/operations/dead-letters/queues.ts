// Finds the dead letter queues of an application, without creating topics.
import { ConfigurationError, PulseworkError } from '../../../core/base/errors.js';
import { deadLetterTopicName, fullTopicName, withoutPartition } from '../../../core/message/topic-name.js';
import { subscribesTo, topicPattern } from '../../../core/message/topic-pattern.js';
import type { Redact } from '../../../core/outcome/redaction.js';
import { combineRedactRules } from '../../../reporting/redact-rules.js';
import type { HandlerPlan } from '../../../handlers/plan/handler-plan.js';
import type { StartPlan } from '../../../handlers/plan/start-checks.js';
import type { TopicDirectory } from './topic-directory.js';
import type { DeadLetterQuery } from './types.js';

/** A dead letter topic with the subscription that retains its letters. */
export interface DeadLetterQueue {
  readonly topic: string;
  readonly subscription: string;
  /** Whether the config or the topic's name shows that this is a dead letter topic. */
  readonly isKnownDeadLetterTopic: boolean;
  /** The handlers that publish dead letters to the topic. */
  readonly plans: readonly HandlerPlan[];
  /** The `redact` of every handler of the application, because they may all have read the same payload. */
  readonly redactRule: Redact | undefined;
  /** Whether this queue accounts for a handler's letters. Each subscription of a shared topic receives them all. */
  readonly ownsLettersOf: (plan: HandlerPlan | undefined) => boolean;
}

/** Sorted by topic, so that concurrent operations lock their queues in the same order. */
export async function findQueues(
  start: StartPlan,
  query: DeadLetterQuery,
  directory: TopicDirectory,
): Promise<DeadLetterQueue[]> {
  const writers = await plansByDeadLetterTopic(start, directory);
  if (query.topic !== undefined) {
    const topic = withoutPartition(fullTopicName(query.topic, start.options.namespace));
    if (await directory.has(topic)) return queuesOfTopic(topic, writers.get(topic), start.plans, query.subscription);
    if (writers.has(topic)) return [];
    throw new PulseworkError('TOPIC_NOT_FOUND', `topic ${topic} does not exist; check its name and namespace`);
  }
  const wanted = plansForHandler(start.plans, query.handler ?? undefined);
  const queues: DeadLetterQueue[] = [];
  for (const [topic, plans] of [...writers].sort(([a], [b]) => (a < b ? -1 : 1))) {
    if (plans.some((plan) => wanted.includes(plan)) && (await hasDeadLetterTopic(topic, plans, directory))) {
      queues.push(...queuesOfTopic(topic, plans, start.plans, undefined));
    }
  }
  return queues;
}

/** `provision` grants nothing on the topic of handlers that publish no dead letters. An earlier grant stays valid. */
async function hasDeadLetterTopic(
  topic: string,
  plans: readonly HandlerPlan[],
  directory: TopicDirectory,
): Promise<boolean> {
  if (plans.some(({ deadLetter }) => deadLetter === 'publish')) return directory.has(topic);
  return (await directory.hasIfAllowed(topic)) === true;
}

/** The queues that could retain an imported letter. The topic need not exist. @throws ConfigurationError */
export async function findQueuesForImport(
  start: StartPlan,
  directory: TopicDirectory,
  topic: string,
  { named, exported, fallback }: Readonly<Record<'named' | 'exported' | 'fallback', string | undefined>>,
): Promise<DeadLetterQueue[]> {
  const writers = (await plansByDeadLetterTopic(start, directory)).get(topic);
  const isConfigured = writers?.some((plan) => deadLetterSubscriptionOf(plan) === exported) === true;
  const subscription = named ?? (isConfigured ? undefined : exported) ?? (writers === undefined ? fallback : undefined);
  // Every subscription of a source topic would take the letter for a new message.
  if (writers === undefined && !topic.endsWith('-DLQ')) assertTopicNotConsumed(topic, start.plans, undefined);
  return queuesOfTopic(topic, writers, start.plans, subscription);
}

async function plansByDeadLetterTopic(
  start: StartPlan,
  directory: TopicDirectory,
): Promise<Map<string, HandlerPlan[]>> {
  const writers = new Map<string, HandlerPlan[]>();
  for (const plan of start.plans) {
    for (const topic of new Set(await deadLetterTopics(plan, directory))) {
      writers.set(topic, [...(writers.get(topic) ?? []), plan]);
    }
  }
  return writers;
}

function plansForHandler(plans: readonly HandlerPlan[], handler: string | undefined): readonly HandlerPlan[] {
  const wanted = plans.filter(({ name }) => handler === undefined || name === handler);
  if (wanted.length > 0) return wanted;
  throw new ConfigurationError([
    plans.length === 0
      ? 'no handlers are configured; pass the config of your application, or "topic" and "subscription"'
      : `there is no handler "${handler}"; the handlers are ${plans.map(({ name }) => name).join(', ')}`,
  ]);
}

function queuesOfTopic(
  topic: string,
  writers: readonly HandlerPlan[] | undefined,
  all: readonly HandlerPlan[],
  named: string | undefined,
): DeadLetterQueue[] {
  const isRecognized = writers !== undefined || topic.endsWith('-DLQ');
  if (!isRecognized) assertTopicNotConsumed(topic, all, named);
  const redactRule = combineRedactRules(all.map(({ redact }) => redact));
  if (named !== undefined) {
    return [
      {
        topic,
        subscription: named,
        isKnownDeadLetterTopic: isRecognized,
        plans: writers ?? all,
        redactRule,
        ownsLettersOf: () => true,
      },
    ];
  }
  if (writers === undefined) {
    throw new ConfigurationError([
      `no configured handler uses ${topic}; set "subscription" to the subscription that retains its letters`,
    ]);
  }
  return [...new Set(writers.map(deadLetterSubscriptionOf))].sort().map((subscription, index) => ({
    topic,
    subscription,
    isKnownDeadLetterTopic: isRecognized,
    plans: writers,
    redactRule,
    ownsLettersOf: (plan) => (plan === undefined ? index === 0 : deadLetterSubscriptionOf(plan) === subscription),
  }));
}

/** The backlog of a source or retry topic is unprocessed work, which a purge would delete. */
function assertTopicNotConsumed(topic: string, plans: readonly HandlerPlan[], named: string | undefined): void {
  for (const { name, spec, retry } of plans) {
    const consumes = subscribesTo(spec, topic) || (retry !== undefined && subscribesTo(retry.spec, topic));
    if (consumes && (named === undefined || named === spec.subscription)) {
      throw new ConfigurationError([
        `${topic} is not a dead letter topic: handler "${name}" consumes it; set "handler" instead of "topic" and "subscription"`,
      ]);
    }
  }
}

function deadLetterSubscriptionOf(plan: HandlerPlan): string {
  return plan.deadLetterSubscription ?? plan.spec.subscription;
}

async function deadLetterTopics(plan: HandlerPlan, directory: TopicDirectory): Promise<readonly string[]> {
  const { spec, onDeadLetterRefused: refused, deadLetterTopic } = plan;
  const fallback = typeof refused === 'object' ? [refused.fallbackTopic] : [];
  const pattern = spec.pattern && topicPattern(spec.pattern, spec.subscription, undefined);
  if (typeof pattern !== 'object') return [...spec.topics.map(deadLetterTopic), ...fallback];
  // A source may be non-persistent or deleted, so derive the sources from the dead letter topics.
  const suffix = deadLetterTopicName('', spec.subscription);
  const derived = [...(await directory.list(pattern.namespace))].filter((topic) => {
    const source = topic.slice(0, -suffix.length);
    return topic.endsWith(suffix) && (subscribesTo(spec, source) || subscribesTo(spec, `non-${source}`));
  });
  const isNamed = deadLetterTopic('a') === deadLetterTopic('b');
  return [...(isNamed ? [deadLetterTopic('a')] : derived), ...fallback];
}
