// Asks the broker whether an input is committed, after a conflict or a commit with an unknown result. A missing redelivery
// does not show that, because it can wait behind a backlog or an outage. A trial acknowledgement conflicts if it is (T-10).
import { isError, toError } from '../../core/base/errors.js';
import type { MessageId } from '../../core/message/message-id.js';
import { isScalableTopic } from '../../core/message/topic-name.js';
import type { Subscription } from '../../ports/transport.js';
import type { TimedCalls } from '../base/timed-calls.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import { isNonRetriable, type TransactionRunner } from '../publish/transaction-runner.js';

export interface CommitProbeOptions {
  readonly plan: HandlerPlan;
  readonly runner: TransactionRunner;
  readonly subscription: Pick<Subscription, 'acknowledge'>;
  readonly calls: TimedCalls;
}

/** The codes of an acknowledgement that failed because of the trial transaction, and says nothing about the message. */
const TRIAL_ENDED_CODES: readonly string[] = ['TRANSACTION_ENDED', 'TRANSACTION_ABORTED'];

/**
 * Call once the earlier transaction has timed out. Never rejects.
 * @returns true if the message cannot be committed again, false if it can, and undefined if the broker did not say.
 */
export async function probeCommit(
  { plan, runner, subscription, calls }: CommitProbeOptions,
  id: MessageId,
): Promise<boolean | undefined> {
  if (plan.transactional === undefined) return undefined;
  const isScalable = plan.spec.topics.some(isScalableTopic);
  const transaction = await runner.begin(plan.transactional.timeoutMs, isScalable).catch(toError);
  if (isError(transaction)) return undefined;
  const failure = await calls
    .run('acknowledging', () => subscription.acknowledge([id], { transaction }))
    .then(() => undefined, toError);
  await runner.end('abort', transaction);
  if (failure === undefined) return false;
  // Besides a conflict, a permanent error can mean that the topic has left the subscription.
  return isNonRetriable(failure) && !TRIAL_ENDED_CODES.includes(failure.code) ? true : undefined;
}
