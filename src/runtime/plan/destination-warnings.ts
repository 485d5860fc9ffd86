// Warns at start about topics that will not store a handler's outgoing messages, dead letters or retry letters.
import { containRejection } from '../../core/base/errors.js';
import type { HandlerPlan } from './handler-plan.js';
import type { ResolvedRuntimeOptions } from './runtime-options.js';

/** Returns at once. The broker is asked in the background, so a slow answer does not delay the start. */
export function warnAboutDestinations(
  plan: HandlerPlan,
  { transport, logger }: Pick<ResolvedRuntimeOptions, 'transport' | 'logger'>,
): void {
  const handler = plan.name;
  const deadLetterTopics = deadLetterTopicsOf(plan);
  for (const topic of [...deadLetterTopics, ...(plan.retry?.spec.topics ?? [])].filter(isNonPersistent))
    logger.warn('dead letter or retry topic is non-persistent and loses messages; use a persistent topic', {
      handler,
      topic,
    });

  const check = async (topic: string, role: string): Promise<void> => {
    if (isNonPersistent(topic) || (await transport.isTopicMissing?.(topic)) !== true) return;
    logger.warn(`${role} topic does not exist and automatic topic creation is off; create the topic`, {
      handler,
      topic,
    });
  };
  for (const topic of plan.publishes ?? []) containRejection(check(topic, 'output'));
  for (const topic of deadLetterTopics) containRejection(check(topic, 'dead letter'));
}

function deadLetterTopicsOf({ deadLetter, deadLetterTopic, spec }: HandlerPlan): ReadonlySet<string> {
  if (deadLetter !== 'publish') return new Set();
  if (spec.pattern === undefined) return new Set(spec.topics.map(deadLetterTopic));
  // With a pattern, only an explicit `deadLetterTopic` yields a full name in advance.
  return new Set([deadLetterTopic('')].filter((topic) => topic.includes('://')));
}

function isNonPersistent(topic: string): boolean {
  return topic.startsWith('non-persistent:');
}
