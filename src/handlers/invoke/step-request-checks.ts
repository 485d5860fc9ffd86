// Keeps a handler that executes remote workflow steps from doing work whose result no workflow will receive. It skips
// an expired request, and sends a receipt before it begins, so that a stopped run waits for its reply.
import { PulseworkError } from '../../core/base/errors.js';
import type { Delivery } from '../../core/handler/delivery.js';
import { restartTimeoutsAfter } from '../../core/handler/start-wait.js';
import { retry, success } from '../../core/outcome/outcome.js';
import { readStepRequest, type StepRequest } from '../../core/formats/step-request.js';
import type { Clock } from '../../ports/clock.js';
import { tagErrorAsOutage } from '../base/publish-failure.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import type { Publishers } from '../publish/publishers.js';
import { hasRepliedToStep, rejectedReplyTopicsOf } from '../settle/step-failure-reply.js';
import type { Logger } from '../../ports/logger.js';
import type { PendingPublish } from '../state/pending-settlement.js';
import { HandlerDelivery } from './handler-run.js';

type HandleDelivery = (delivery: Delivery) => unknown;

interface Dependencies {
  readonly plan: HandlerPlan;
  readonly publishers: Publishers;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** A handler that neither lists the reply topic nor has tried to reply may only observe requests, so it always runs. */
export function withStepRequestChecks(handle: HandleDelivery, deps: Dependencies): HandleDelivery {
  const { plan, publishers, clock, logger } = deps;
  const listedTopics = plan.publishes && [...plan.publishes];
  const handleRequest = (delivery: Delivery, request: StepRequest): unknown => {
    if (rejectedReplyTopicsOf(plan).has(request.replyTopic)) {
      const rule = `handler ${JSON.stringify(plan.name)} did not run, because it sends to topic ${JSON.stringify(request.replyTopic)}, which its "publishes" does not list; add it there`;
      return retry(new PulseworkError('PUBLISH_REFUSED', rule));
    }
    if (listedTopics?.some(request.isReplyTopic) === false) return handle(delivery);
    const isExpired = (): boolean => clock.now() > delivery.publishTimeMs + request.expiresAfterMs;
    const handleUnlessExpired = (): unknown => {
      if (!isExpired()) return handle(delivery);
      const { handler, topic, originId } = delivery;
      logger.warn('remote step request skipped: its step has timed out', { handler, topic, messageId: originId });
      HandlerDelivery.recordAndRunOf(delivery).record.reachedWithoutHandler = [];
      return success(request.createExpiryReply());
    };
    const message = isExpired() ? undefined : request.createReceipt(publishers.audience?.workflowCodec);
    if (message === undefined) return handleUnlessExpired();
    const sending = sendReceipt(
      { kind: 'message', topic: request.replyTopic, message, receipt: undefined },
      delivery,
      deps,
    );
    return restartTimeoutsAfter(delivery, sending).then(handleUnlessExpired);
  };
  // This function has no closures, because V8 would allocate their variables for every message.
  return (delivery) => {
    if (listedTopics === undefined && !hasRepliedToStep(plan)) return handle(delivery);
    const request = readStepRequest(delivery.properties);
    return request === undefined ? handle(delivery) : handleRequest(delivery, request);
  };
}

/** Publishes outside the handler's transaction, because the receipt must survive a crash. @throws if the handler must not start */
async function sendReceipt(publish: PendingPublish, delivery: Delivery, deps: Dependencies): Promise<void> {
  const { record, run } = HandlerDelivery.recordAndRunOf(delivery);
  const failure = await deps.publishers.publishAll([publish], record.observer);
  if (run.interruption !== undefined) throw run.interruption;
  if (failure === undefined) return;
  if (failure.kind === 'transient') {
    tagErrorAsOutage(failure);
    throw failure.error;
  }
  // The reply may take another route, such as an outbox.
  const fields = { ...record.lineFields(deps.plan.name), error: failure.error };
  deps.logger.warn('remote step runs without a receipt, so a cancelled workflow may not wait for its reply', fields);
}
