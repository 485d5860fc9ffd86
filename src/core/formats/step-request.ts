// The receiving side of the remote step protocol, for services that may run no workflows themselves.
import { minutes } from '../base/options.js';
import type { EncodedMessage } from '../message/message.js';
import type { MessageProperties } from '../message/properties.js';
import { fullTopicName, localName } from '../message/topic-name.js';
import { STEP_ADDRESS_PROPERTY, parseStepAddress, type StepAddress, type StepDonePayload } from './step-address.js';
import { EVENT_TOPIC_PREFIX, encodeEventPayload, type WorkflowCodec } from './workflow-codec.js';
import { topic, type OutgoingMessage } from '../message/topic.js';

/** How long another subscription has to reply. It ends before the workflow repeats an unanswered request. */
const FAILURE_REPLY_DELAY_MS = minutes(30);

interface FailureReplyOptions {
  /** Whether another subscription may be the one that executes the step. */
  readonly mayHaveOtherExecutor: boolean;
  /** Whether to leave that subscription time to reply first. */
  readonly shouldDelayReply: boolean;
  readonly hasRefusedValue: boolean;
  /** Whether the request is known to have had no effect. */
  readonly isRefusal: boolean;
  readonly nowMs: number;
  readonly codec?: WorkflowCodec | undefined;
}

export interface StepRequest {
  /** The full name. */
  readonly replyTopic: string;
  /** Whether a topic receives the replies for this workflow type, in any namespace. */
  readonly isReplyTopic: (topic: string) => boolean;
  /** Counts from the publish time. Infinity if the request never expires. */
  readonly expiresAfterMs: number;
  readonly createExpiryReply: () => OutgoingMessage;
  /** Returns undefined unless the workflow has asked for a receipt. */
  readonly createReceipt: (codec: WorkflowCodec | undefined) => EncodedMessage | undefined;
  /** Creates the reply that fails the step without a retry. */
  readonly createFailureReply: (reason: string, options: FailureReplyOptions) => EncodedMessage;
}

/** Returns undefined unless the properties hold a valid step address. */
export function readStepRequest(properties: MessageProperties): StepRequest | undefined {
  const address = parseStepAddressIfValid(properties[STEP_ADDRESS_PROPERTY]);
  if (address === undefined) return undefined;
  const replyTopic = fullTopicName(address.replyTo);
  const declaredName = EVENT_TOPIC_PREFIX + address.name;
  // The `topics` option of the workflow's runtime may have added a prefix or a suffix.
  if (!localName(replyTopic).includes(declaredName)) return undefined;
  return {
    replyTopic,
    expiresAfterMs: typeof address.expiresAfterMs === 'number' ? address.expiresAfterMs : Infinity,
    createExpiryReply: () => createExpiryReply(address),
    createReceipt: (codec) => (address.wantsReceipt === true ? createReceipt(address, codec) : undefined),
    isReplyTopic: (name) => [declaredName, localName(replyTopic)].includes(localName(name)),
    createFailureReply: (reason, options) => createFailureReply(address, reason, options),
  };
}

function createFailureReply(
  { id, run, at, attempt, idempotencyKey }: StepAddress,
  message: string,
  { mayHaveOtherExecutor, shouldDelayReply, hasRefusedValue, isRefusal, nowMs, codec }: FailureReplyOptions,
): EncodedMessage {
  const done: StepDonePayload = {
    run,
    at,
    attempt,
    error: { name: 'Error', message },
    retry: false,
    ...(hasRefusedValue && { hasRefusedValue }),
    ...(isRefusal && { isRefusal }),
  };
  const event = mayHaveOtherExecutor
    ? { eventId: `abandoned/${idempotencyKey}/${attempt}`, payload: { ...done, onlyFor: idempotencyKey } }
    : { eventId: `abandoned/${run}/${at}/${attempt}`, payload: done };
  // With the workflow's key, a delay in the worker would hold up the real reply.
  const delivery = shouldDelayReply ? { key: event.eventId, deliverAtMs: nowMs + FAILURE_REPLY_DELAY_MS } : { key: id };
  return { payload: encodeEventPayload({ v: 1, id, kind: 'step-done', ...event }, codec), properties: {}, ...delivery };
}

/** `onlyFor` makes workers of release 1.1 ignore this reply. */
function createExpiryReply({ replyTo, name, id, run, at, attempt, idempotencyKey }: StepAddress): OutgoingMessage {
  const error = { name: 'Error', message: 'the request has expired' };
  const payload: StepDonePayload = { run, at, attempt, error, onlyFor: idempotencyKey, isExpired: true };
  const event = { v: 1, id, kind: 'step-done', eventId: `expired/${idempotencyKey}/${attempt}`, payload } as const;
  return { ...topic(EVENT_TOPIC_PREFIX + name).message(event, { key: id }), replyTo };
}

/** Older workers ignore a failure whose `onlyFor` is not the step's idempotency key. */
function createReceipt({ id, run, at, attempt }: StepAddress, codec: WorkflowCodec | undefined): EncodedMessage {
  const error = { name: 'Receipt', message: 'the handler has begun' };
  const payload: StepDonePayload = { run, at, attempt, hasBegun: true, error, onlyFor: 'receipt' };
  const event = { v: 1, id, kind: 'step-done', eventId: `begun/${run}/${at}/${attempt}`, payload } as const;
  return { payload: encodeEventPayload(event, codec), properties: {}, key: id };
}

function parseStepAddressIfValid(text: string | undefined): StepAddress | undefined {
  try {
    return text === undefined ? undefined : parseStepAddress(text);
  } catch {
    // The invalid address may be the reason for the dead letter.
    return undefined;
  }
}
