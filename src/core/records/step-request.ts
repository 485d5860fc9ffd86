// The receiving side of the remote step protocol, for services that may run no workflows themselves.
import { minutes } from '../base/options.js';
import type { EncodedMessage } from '../message/message.js';
import type { MessageProperties } from '../message/properties.js';
import { fullTopicName } from '../message/topic-name.js';
import { STEP_PROPERTY, stepAddress, type StepAddress, type StepDone } from './step-address.js';
import { eventPayload, type WorkflowCodec } from './workflow-codec.js';

/** How long another subscription has to reply. It ends before the workflow repeats an unanswered request. */
const REPLY_GRACE_MS = minutes(30);

interface FailureReplyOptions {
  /** Whether another subscription may be the one that executes the step. */
  readonly mayBeObserver: boolean;
  /** Whether to leave that subscription time to reply first. */
  readonly isDelayed: boolean;
  readonly nowMs: number;
  readonly codec?: WorkflowCodec | undefined;
}

export interface StepRequest {
  /** The full name. */
  readonly replyTopic: string;
  /** Whether a topic receives the replies for this workflow type, in any namespace. */
  readonly isReplyTopic: (topic: string) => boolean;
  /** Creates the reply that fails the step without a retry. */
  readonly failureReply: (reason: string, options: FailureReplyOptions) => EncodedMessage;
}

/** Returns undefined unless the properties hold a valid step address. */
export function readStepRequest(properties: MessageProperties): StepRequest | undefined {
  const address = validAddress(properties[STEP_PROPERTY]);
  if (address === undefined) return undefined;
  const replyTopic = fullTopicName(address.replyTo);
  const isReplyTopic = (topic: string): boolean => topic.endsWith(`/pulsework-workflow-${address.name}`);
  if (!isReplyTopic(replyTopic)) return undefined;
  return { replyTopic, isReplyTopic, failureReply: (reason, options) => failureReply(address, reason, options) };
}

function failureReply(
  { id, run, at, attempt, idempotencyKey }: StepAddress,
  message: string,
  { mayBeObserver, isDelayed, nowMs, codec }: FailureReplyOptions,
): EncodedMessage {
  const done: StepDone = { run, at, attempt, error: { name: 'Error', message }, retry: false };
  const event = mayBeObserver
    ? { eventId: `abandoned/${idempotencyKey}/${attempt}`, payload: { ...done, onlyFor: idempotencyKey } }
    : { eventId: `abandoned/${run}/${at}/${attempt}`, payload: done };
  // With the workflow's key, a delay in the worker would hold up the real reply.
  const delivery = isDelayed ? { key: event.eventId, deliverAtMs: nowMs + REPLY_GRACE_MS } : { key: id };
  return { payload: eventPayload({ v: 1, id, kind: 'step-done', ...event }, codec), properties: {}, ...delivery };
}

function validAddress(text: string | undefined): StepAddress | undefined {
  try {
    return text === undefined ? undefined : stepAddress(text);
  } catch {
    // The invalid address may be the reason for the dead letter.
    return undefined;
  }
}
