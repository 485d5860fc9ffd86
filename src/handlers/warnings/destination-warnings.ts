// Warns at start about missing topics for a handler's outgoing messages or dead letters, and
// keeps the broker from deleting dead letter topics.
import { isNonPersistentTopic } from '../../core/message/topic-name.js';
import { catchIfPromise } from '../../core/base/errors.js';
import { deadLetterTopics } from '../plan/dead-letter-topics.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import type { ResolvedRuntimeOptions } from '../plan/runtime-options.js';

/** Returns at once. The broker is asked in the background, so a slow answer does not delay the start. */
export function warnAboutDestinations(
  plan: HandlerPlan,
  { transport, logger }: Pick<ResolvedRuntimeOptions, 'transport' | 'logger'>,
): void {
  const handler = plan.name;
  const letterTopics = deadLetterTopics(plan, plan.spec.topics);
  const check = async (topic: string, role: string): Promise<void> => {
    if (isNonPersistentTopic(topic) || (await transport.isTopicMissing?.(topic)) !== true) return;
    logger.warn(`${role} topic does not exist and automatic topic creation is off; create the topic`, {
      handler,
      topic,
    });
  };
  for (const topic of plan.publishes ?? []) catchIfPromise(check(topic, 'output'));
  for (const topic of letterTopics) catchIfPromise(check(topic, 'dead letter'));

  // The broker deletes an idle topic that has no subscription, and without automatic creation it stays deleted.
  const retain = async (topic: string, initialSubscription: string): Promise<void> => {
    if (isNonPersistentTopic(topic) || (await transport.isAutoCreationOff?.(topic)) !== true) return;
    await (await transport.publisher(topic, { initialSubscription })).close();
  };
  const { deadLetterSubscription } = plan;
  if (deadLetterSubscription === undefined) return;
  for (const topic of letterTopics) catchIfPromise(retain(topic, deadLetterSubscription));
}
