// Warns at start about retries that another release left in a retry topic with a custom name. Nothing records that name,
// so the worker looks at the first message of each likely topic. It does not run the retries, which could be copies.
import type { ReceivedMessage } from '../../core/message/message.js';
import { localName, withoutPartition } from '../../core/message/topic-name.js';
import { subscribesTo } from '../../core/message/topic-pattern.js';
import { readRetryLetter } from '../../core/outcome/retry-letter.js';
import type { BrowsingTransport } from '../../ports/backlog-browsing.js';
import type { Transport } from '../../ports/transport.js';
import { isReadBy } from '../plan/former-retry-topics.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import type { OpenSubscriptionOptions } from './joined-subscription.js';
import { UNREAD_RETRIES_WARNING } from './leftover-retries.js';

const LIKELY_NAME = /retry|retries/i;
const DEFAULT_NAME = /-.+-(?:RETRY|DLQ)$/;
const MAX_TOPICS = 20;
const READ_TIMEOUT_MS = 3_000;

/** Never rejects, because a worker needs no permission to list or read other topics. */
export async function warnAboutNamedRetryTopics(
  plans: readonly HandlerPlan[],
  options: OpenSubscriptionOptions,
  isRunning: () => boolean,
): Promise<void> {
  for (const topic of await listLikelyTopics(plans, options.transport))
    if (isRunning()) await checkTopic(topic, plans, options).catch(() => undefined);
}

async function listLikelyTopics(
  plans: readonly HandlerPlan[],
  transport: Transport & Partial<Pick<BrowsingTransport, 'listTopics'>>,
): Promise<readonly string[]> {
  const sources = plans.flatMap(({ spec }) => spec.topics);
  const namespaces = new Set(sources.map((topic) => topic.split('/').slice(2, 4).join('/')));
  const lists = await Promise.allSettled([...namespaces].map(async (namespace) => transport.listTopics?.(namespace)));
  const topics = lists.flatMap((list) => (list.status === 'fulfilled' ? (list.value ?? []) : []));
  return [...new Set(topics.map(withoutPartition))]
    .filter((topic) => LIKELY_NAME.test(localName(topic)) && !DEFAULT_NAME.test(localName(topic)))
    .filter((topic) => !isReadBy(plans, topic))
    .slice(0, MAX_TOPICS);
}

async function checkTopic(
  topic: string,
  plans: readonly HandlerPlan[],
  options: OpenSubscriptionOptions,
): Promise<void> {
  const message = await readFirstMessage(topic, options);
  if (message === undefined) return;
  const { subscription, originTopic, dueMs } = readRetryLetter(message).letter;
  // A dead letter also has an origin, but no due time.
  if (originTopic === undefined || dueMs === 0) return;
  const plan = plans.find(({ spec }) => spec.subscription === subscription && subscribesTo(spec, originTopic));
  // Asking for a backlog creates the subscription, so the topic must be this handler's.
  if (plan === undefined) return;
  const backlog = (await options.transport.backlogOf?.(topic, plan.spec.subscription)) ?? 0;
  if (backlog > 0) options.logger.warn(UNREAD_RETRIES_WARNING, { handler: plan.name, topic, backlog });
}

async function readFirstMessage(
  topic: string,
  { transport, clock }: OpenSubscriptionOptions,
): Promise<ReceivedMessage | undefined> {
  const reader = await transport.reader?.(topic, 'earliest', 1);
  if (reader === undefined) return undefined;
  const timeout = new AbortController();
  const timer = clock.setTimer(READ_TIMEOUT_MS, () => timeout.abort());
  try {
    return (await reader.hasMessageAvailable()) ? await reader.read(timeout.signal) : undefined;
  } finally {
    timer.cancel();
    await reader.close();
  }
}
