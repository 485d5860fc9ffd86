// Tells a workflow that the request of its remote step was dead-lettered or skipped, so that the step fails.
import { jsonCodec } from '../../core/message/codec.js';
import type { MessageProperties } from '../../core/message/properties.js';
import { fullTopicName } from '../../core/message/topic-name.js';
import type { Failure } from '../../core/outcome/failure-report.js';
import { cutText } from '../../core/outcome/failure-report.js';
import { redactText } from '../../core/outcome/redaction.js';
import type { StepAddress, StepDone } from '../../core/records/step-address.js';
import { STEP_PROPERTY, stepAddress } from '../../core/records/step-address.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import type { PendingPublish } from '../state/pending-settlement.js';

/** Returns undefined if no workflow sent the message, or if the handler's `publishes` shows that it never replies. */
export function abandonedStepReply(
  properties: MessageProperties,
  { reason }: Failure,
  plan: HandlerPlan,
): PendingPublish | undefined {
  const address = validAddress(properties[STEP_PROPERTY]);
  if (address === undefined) return undefined;
  const { name, id, run, at, attempt } = address;
  const topic = fullTopicName(address.replyTo);
  const isEventTopic = (candidate: string): boolean => candidate.endsWith(`/pulsework-workflow-${name}`);
  if (!isEventTopic(topic) || (plan.publishes !== undefined && ![...plan.publishes].some(isEventTopic)))
    return undefined;
  const message = `handler "${plan.name}" abandoned the request: ${cutText(redactText(reason, plan.redact))}`;
  const done: StepDone = { run, at, attempt, error: { name: 'Error', message }, retry: false };
  const eventId = `abandoned/${run}/${at}/${attempt}`;
  const payload = jsonCodec.encode({ v: 1, id, kind: 'step-done', eventId, payload: done });
  return { kind: 'message', topic, message: { payload, key: id, properties: {} }, receipt: undefined };
}

function validAddress(text: string | undefined): StepAddress | undefined {
  try {
    return text === undefined ? undefined : stepAddress(text);
  } catch {
    // The invalid address may be the reason for the dead letter.
    return undefined;
  }
}
