// Recognises the retries of another subscription that shares the retry topic. The derived names are ambiguous: "orders" read
// as "eu-billing" and "orders-eu" read as "billing" have the same one. The owner gets its own copy of each letter.
import { subscriptionOfRetryTopic, withoutPartition } from '../../core/message/topic-name.js';
import type { Logger } from '../../ports/logger.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import type { ArrivedMessage } from '../state/arrived-message.js';

export class ForeignLetterFilter {
  readonly #plan: HandlerPlan;
  readonly #logger: Logger;
  #hasWarned = false;

  constructor(plan: HandlerPlan, logger: Logger) {
    this.#plan = plan;
    this.#logger = logger;
  }

  /** Whether the message must be acknowledged without running the handler. Warns the first time. */
  rejects(message: ArrivedMessage): boolean {
    const { name: handler, spec } = this.#plan;
    const owner = this.#ownerOf(message);
    if (owner === undefined || owner === spec.subscription) return false;
    if (this.#hasWarned) return true;
    this.#hasWarned = true;
    this.#logger.warn(
      'skipping the retries of another subscription on the same retry topic; give each handler its own "retryTopic"',
      { handler, topic: withoutPartition(message.id.topic), subscription: owner },
    );
    return true;
  }

  /** Older letters do not name their subscription, but a derived topic name does. */
  #ownerOf({ id, letter }: ArrivedMessage): string | undefined {
    if (letter?.isFromOtherClient === true) return undefined;
    if (letter?.subscription !== undefined || letter?.originTopic === undefined) return letter?.subscription;
    const topic = withoutPartition(id.topic);
    if (this.#plan.retry?.topicFor(letter.originTopic) === topic) return undefined;
    return subscriptionOfRetryTopic(topic, letter.originTopic);
  }
}
