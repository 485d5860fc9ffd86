// Tells a workflow that the request of its remote step was dead-lettered or skipped, so that the step fails.
import { findRefusedValue } from '../../core/base/refused-value.js';
import { withoutPartition } from '../../core/message/topic-name.js';
import { subscribesTo } from '../../core/message/topic-pattern.js';
import { truncateErrorText } from '../../core/outcome/failure-report.js';
import { redactedReason } from '../../core/outcome/redacted-error.js';
import type { PermanentFailure } from '../../core/outcome/settlement.js';
import { readStepRequest } from '../../core/formats/step-request.js';
import type { EncodingContext } from '../base/payload-encoder.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import type { PendingPublish } from '../state/pending-settlement.js';

const handlersThatRepliedToSteps: WeakSet<HandlerPlan> = new WeakSet();

/** Whether the handler has replied to a remote step since it started. */
export function hasRepliedToStep(plan: HandlerPlan): boolean {
  return handlersThatRepliedToSteps.has(plan);
}

export function rememberStepReply(plan: HandlerPlan): void {
  handlersThatRepliedToSteps.add(plan);
}

/** Per handler, because reply topics come from messages. */
const MAX_REJECTED_REPLY_TOPICS = 100;
const rejectedReplyTopics = new WeakMap<HandlerPlan, ReadonlySet<string>>();

/** The topics to which a handler has tried to reply, although its `publishes` does not list them. */
export function rejectedReplyTopicsOf(plan: HandlerPlan): ReadonlySet<string> {
  return rejectedReplyTopics.get(plan) ?? new Set();
}

export function rememberRejectedReply(plan: HandlerPlan, topic: string): void {
  rejectedReplyTopics.set(plan, new Set([...rejectedReplyTopicsOf(plan), topic].slice(-MAX_REJECTED_REPLY_TOPICS)));
}

/** Returns undefined if no workflow sent the message, or if the handler's `publishes` shows that it never replies. */
export function buildStepFailureReply(
  { message: { properties }, originTopic }: DeliveryRecord,
  { cause, failure }: Pick<PermanentFailure, 'cause' | 'failure'>,
  plan: HandlerPlan,
  {
    publishers,
    nowMs,
  }: { readonly publishers: { readonly audience: EncodingContext | undefined }; readonly nowMs: number },
): PendingPublish | undefined {
  const request = readStepRequest(properties);
  if (request === undefined) return undefined;
  const mayReply = ({ publishes }: Pick<HandlerPlan, 'publishes'>): boolean =>
    publishes === undefined || [...publishes].some(request.isReplyTopic);
  if (!mayReply(plan)) return undefined;
  const source = withoutPartition(originTopic);
  // Another subscription, possibly in another process, may be the one that replies.
  const mayBeObserver = plan.publishes === undefined && !hasRepliedToStep(plan);
  const isOnlyLocalHandler =
    publishers.audience?.extensionConsumes?.(request.replyTopic) === true &&
    !(plan.peers ?? []).some((peer) => peer.name !== plan.name && subscribesTo(peer.spec, source) && mayReply(peer));
  const text = `handler "${plan.name}" abandoned the request: ${truncateErrorText(redactedReason(failure, plan.redact))}`;
  const isDelayed = mayBeObserver && !isOnlyLocalHandler;
  const codec = publishers.audience?.workflowCodec;
  const message = request.createFailureReply(text, {
    mayHaveOtherExecutor: mayBeObserver,
    shouldDelayReply: isDelayed,
    hasRefusedValue: findRefusedValue(failure.error) !== undefined,
    isRefusal: cause === 'poison' || cause === 'undecodable',
    nowMs,
    codec,
  });
  return { kind: 'message', topic: request.replyTopic, message, receipt: undefined };
}
