// Keeps a handler that executes remote workflow steps from doing work whose result no workflow will receive.
import { PulseworkError } from '../../core/base/errors.js';
import type { Delivery } from '../../core/handler/delivery.js';
import { retry, success } from '../../core/outcome/outcome.js';
import { readStepRequest } from '../../core/records/step-request.js';
import type { Clock } from '../../ports/clock.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import { handlersThatRepliedToSteps, rejectedReplyTopicsOf } from '../settle/step-failure-reply.js';
import type { Logger } from '../../ports/logger.js';

type HandleDelivery = (delivery: Delivery) => unknown;

/** A handler that neither lists the reply topic nor has tried to reply may only observe requests, so it always runs. */
export function withStepRequestChecks(
  handle: HandleDelivery,
  plan: HandlerPlan,
  clock: Clock,
  logger: Logger,
): HandleDelivery {
  const listedTopics = plan.publishes && [...plan.publishes];
  return (delivery) => {
    if (listedTopics === undefined && !handlersThatRepliedToSteps.has(plan)) return handle(delivery);
    const request = readStepRequest(delivery.properties);
    if (request === undefined) return handle(delivery);
    if (rejectedReplyTopicsOf(plan).has(request.replyTopic)) {
      const rule = `handler ${JSON.stringify(plan.name)} did not run, because it sends to topic ${JSON.stringify(request.replyTopic)}, which its "publishes" does not list; add it there`;
      return retry(new PulseworkError('PUBLISH_REFUSED', rule));
    }
    const isExpired = clock.now() > delivery.publishTimeMs + request.expiresAfterMs;
    if (!isExpired || listedTopics?.some(request.isReplyTopic) === false) return handle(delivery);
    const { handler, topic, originId } = delivery;
    logger.warn('remote step request skipped: its step has timed out', { handler, topic, messageId: originId });
    return success(request.createExpiryReply());
  };
}
