// The retry topics in which another release of a handler may have left retries.
import { supportsIndividualRedelivery } from '../../core/message/subscription-spec.js';
import { isNonPersistentTopic, retryTopicName } from '../../core/message/topic-name.js';
import { subscribesTo } from '../../core/message/topic-pattern.js';
import type { Transport } from '../../ports/transport.js';
import type { HandlerPlan } from './handler-plan.js';

/** The handler's default retry topics that no handler of this release reads. */
export function formerRetryTopics(plan: HandlerPlan): readonly string[] {
  const isRead = (topic: string): boolean =>
    (plan.peers ?? [plan]).some(
      ({ spec, retry }) => subscribesTo(spec, topic) || retry?.spec.topics.includes(topic) === true,
    );
  const topics = new Set(plan.spec.topics.map((source) => retryTopicName(source, plan.spec.subscription)));
  return [...topics].filter((topic) => !isNonPersistentTopic(topic) && !isRead(topic));
}

/** Exclusive and Failover promise a single active worker, but every worker would receive from a retry topic. */
export function canReadFormerRetryTopics(plan: HandlerPlan, transport: Transport): boolean {
  return transport.backlogOf !== undefined && supportsIndividualRedelivery(plan.spec.type);
}
