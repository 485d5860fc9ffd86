// Tells a workflow that the request of its remote step was dead-lettered or skipped, so that the step fails.
import { minutes } from '../../core/base/options.js';
import { jsonCodec } from '../../core/message/codec.js';
import { fullTopicName, withoutPartition } from '../../core/message/topic-name.js';
import { subscribesTo } from '../../core/message/topic-pattern.js';
import { cutText, type Failure } from '../../core/outcome/failure-report.js';
import { redactText } from '../../core/outcome/redaction.js';
import { STEP_PROPERTY, stepAddress, type StepAddress, type StepDone } from '../../core/records/step-address.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import type { PendingPublish } from '../state/pending-settlement.js';

/** How long another subscription has to reply. It ends before the workflow repeats an unanswered request. */
const GRACE_MS = minutes(30);

/** The handlers that have replied to a remote step since they started. */
export const replyingHandlers: WeakSet<HandlerPlan> = new WeakSet();

/** The names of the workflows that each runtime runs, by the runtime's publishers. */
export const hostedWorkflows: WeakMap<object, readonly string[]> = new WeakMap();

/** Returns undefined if no workflow sent the message, or if the handler's `publishes` shows that it never replies. */
export function abandonedStepReply(
  { message: { properties }, originTopic }: DeliveryRecord,
  { reason }: Failure,
  plan: HandlerPlan,
  { publishers, nowMs }: { readonly publishers: object; readonly nowMs: number },
): PendingPublish | undefined {
  const address = validAddress(properties[STEP_PROPERTY]);
  if (address === undefined) return undefined;
  const { name, id, run, at, attempt, idempotencyKey } = address;
  const topic = fullTopicName(address.replyTo);
  const isEventTopic = (candidate: string): boolean => candidate.endsWith(`/pulsework-workflow-${name}`);
  const mayReply = ({ publishes }: Pick<HandlerPlan, 'publishes'>): boolean =>
    publishes === undefined || [...publishes].some(isEventTopic);
  if (!isEventTopic(topic) || !mayReply(plan)) return undefined;
  const source = withoutPartition(originTopic);
  // Another subscription, possibly in another process, may be the one that replies.
  const mayBeBystander = plan.publishes === undefined && !replyingHandlers.has(plan);
  const isOnlyLocalHandler =
    hostedWorkflows.get(publishers)?.includes(name) === true &&
    !(plan.peers ?? []).some((peer) => peer.name !== plan.name && subscribesTo(peer.spec, source) && mayReply(peer));
  const message = `handler "${plan.name}" abandoned the request: ${cutText(redactText(reason, plan.redact))}`;
  const done: StepDone = { run, at, attempt, error: { name: 'Error', message }, retry: false };
  const event = mayBeBystander
    ? { eventId: `abandoned/${idempotencyKey}/${attempt}`, payload: { ...done, onlyFor: idempotencyKey } }
    : { eventId: `abandoned/${run}/${at}/${attempt}`, payload: done };
  const payload = jsonCodec.encode({ v: 1, id, kind: 'step-done', ...event });
  // With the workflow's key, a delay in the worker would hold up the real reply.
  const delivery =
    mayBeBystander && !isOnlyLocalHandler ? { key: event.eventId, deliverAtMs: nowMs + GRACE_MS } : { key: id };
  return { kind: 'message', topic, message: { payload, properties: {}, ...delivery }, receipt: undefined };
}

function validAddress(text: string | undefined): StepAddress | undefined {
  try {
    return text === undefined ? undefined : stepAddress(text);
  } catch {
    // The invalid address may be the reason for the dead letter.
    return undefined;
  }
}
