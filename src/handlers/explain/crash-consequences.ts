// Describes the effect of a crash at each stage of the Settler's work. Persistent messages are never lost. The stages
// differ in which work is repeated, how soon, and with which attempt number.
import { formatDuration } from '../../core/base/format-duration.js';
import { supportsIndividualRedelivery } from '../../core/message/subscription-spec.js';
import type { CrashConsequence, ExplanationSettings, WaitExplanation } from './explanation-types.js';
import { rerunsInBatches } from '../invoke/crash-reruns.js';
import { groupsTransactions, type HandlerPlan } from '../plan/handler-plan.js';
import { classifyNonPersistentTopics } from '../state/non-persistent-messages.js';

export function crashConsequences(
  plan: HandlerPlan,
  waits: readonly WaitExplanation[],
  { recordsAttempts }: ExplanationSettings,
): readonly CrashConsequence[] {
  const nonPersistent = classifyNonPersistentTopics(plan.spec);
  if (nonPersistent === 'all') return [MESSAGE_LOST_CONSEQUENCE];
  if (plan.isBroadcast) return [broadcastConsequence(plan)];
  const waiting = recordsAttempts
    ? 'the message is redelivered at once and waits until the retry time in the attempt store'
    : 'the message is redelivered at once, skipping the remaining delay';
  const uncounted = recordsAttempts ? '' : ', and the broker has not counted the last failure';
  const holds = waits.some(({ strategies }) => strategies.includes('hold'));
  return [
    { stage: 'before the handler runs', consequence: 'the message is redelivered without using an attempt' },
    { stage: 'while the handler runs', consequence: describeCrashDuringHandler(plan, recordsAttempts) },
    outgoingMessagesConsequence(plan),
    ...(holds ? [{ stage: 'during a delayed nack', consequence: waiting + uncounted }] : []),
    { stage: 'while waiting in memory', consequence: waiting },
    ...(plan.retry === undefined ? [] : retryTopicConsequences()),
    finalFailureConsequence(plan),
    { stage: 'attempt number after the crash', consequence: attemptCountConsequence(plan, recordsAttempts) },
    ...(nonPersistent === 'some' ? [MESSAGE_LOST_CONSEQUENCE] : []),
  ];
}

/** Applies even with an attempt store. */
const MESSAGE_LOST_CONSEQUENCE: CrashConsequence = {
  stage: 'at any time, on a non-persistent topic',
  consequence: 'the message is lost because the broker does not store it',
};

function broadcastConsequence({ spec }: HandlerPlan): CrashConsequence {
  const next =
    spec.initialPosition === 'latest'
      ? 'misses the unfinished messages and those published while it was down'
      : 'receives all retained messages again';
  return { stage: 'at any time', consequence: `no subscription remains; the restarted worker ${next}` };
}

/** Describes the source of the attempt count after a crash. */
function attemptCountConsequence(
  { spec, ordering, retry, brokerMayKeepOrder, transactional }: HandlerPlan,
  recordsAttempts: boolean,
): string {
  if (recordsAttempts) return 'continues from the attempt store';
  const letters = retry === undefined ? '' : 'read from the message if it came from the retry topic; otherwise ';
  if (transactional !== undefined) {
    return `${letters}reset to 1, because a transactional handler ignores the redelivery count`;
  }
  if (brokerMayKeepOrder) {
    return 'taken from the redelivery count if the broker supports ordered nacks and another consumer is connected, or else reset to 1';
  }
  if (!supportsIndividualRedelivery(spec.type) || ordering !== 'none') {
    return 'reset to 1, because failures were only counted in memory';
  }
  return `${letters}taken from the redelivery count if another consumer is connected and the message is not batched, or else reset to 1`;
}

function describeCrashDuringHandler(plan: HandlerPlan, recordsAttempts: boolean): string {
  if (recordsAttempts && rerunsInBatches(plan)) {
    return 'messages in their first attempt rerun together once, which uses that attempt; later attempts are retried one at a time, so only the message that causes the crash fails permanently with cause process-died';
  }
  return recordsAttempts
    ? 'interrupted messages are retried one at a time, so only the message that causes the crash uses up attempts; after its last attempt, that message fails permanently with cause process-died'
    : 'the message is retried without counting the crash, so a message that crashes the worker causes a crash loop';
}

function outgoingMessagesConsequence(plan: HandlerPlan): CrashConsequence {
  const { publishes, transactional, idempotent, effects } = plan;
  if (transactional !== undefined) {
    const stage = 'during the transaction';
    const limit = formatDuration(transactional.timeoutMs);
    const retried = describeTransactionInputs(plan);
    return {
      stage,
      consequence: `the transaction is atomic; if it did not commit, ${retried} is retried when the transaction times out, after ${limit}`,
    };
  }
  const stage = 'after an outgoing message was published, before the acknowledgement';
  if (publishes?.size === 0) return { stage, consequence: 'not applicable: the handler publishes nothing' };
  if (effects !== undefined) {
    return { stage, consequence: 'the handler does not run again, because its database transaction has committed' };
  }
  const repeat =
    idempotent === undefined
      ? 'the handler runs again and republishes its outgoing messages'
      : 'if the idempotency store still has the outcome, the handler does not run again; its outgoing messages are republished';
  return { stage, consequence: `${repeat}, each with the same pulsework-message-id` };
}

function retryTopicConsequences(): readonly CrashConsequence[] {
  return [
    {
      stage: 'after the message was copied to the retry topic, before the acknowledgement',
      consequence: 'the message is duplicated: the original is redelivered at once, and the copy runs when it is due',
    },
    {
      stage: 'while it waits in the retry letter topic',
      consequence: 'no effect: the broker stores the delay and the attempt count',
    },
  ];
}

function finalFailureConsequence({ deadLetter, keyBlocks }: HandlerPlan): CrashConsequence {
  if (keyBlocks) {
    return {
      stage: 'while its key is blocked',
      consequence: 'the message is redelivered, followed by later messages with its key',
    };
  }
  switch (deadLetter) {
    case 'publish':
      return {
        stage: 'after its dead letter was published, before the acknowledgement',
        consequence: 'the message is redelivered; a second dead letter would have the same ORIGIN_MESSAGE_ID',
      };
    case 'skip':
      return {
        stage: 'after the final failure, before the acknowledgement',
        consequence: 'the message is redelivered',
      };
    case 'block':
      return { stage: 'while it is blocked', consequence: 'the message is redelivered' };
  }
}

function describeTransactionInputs(plan: HandlerPlan): string {
  if (plan.batch !== undefined) return 'every message of its batch';
  return groupsTransactions(plan) ? 'every message of its group' : 'the message';
}
