// Publishes to the retry topic. The Settler acknowledges the original only after the receipt.
import { buildRetryLetterMessage } from '../../core/outcome/retry-letter.js';
import type { RedeliverSettlement } from '../../core/outcome/settlement.js';
import type { Clock } from '../../ports/clock.js';
import type { PublishFailure } from '../base/publish-failure.js';
import type { RetryPlan } from '../plan/handler-plan.js';
import type { Publishers } from '../publish/publishers.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import type { PendingSettlement } from '../state/pending-settlement.js';
import type { RetryTopicFailures } from '../state/retry-topic-failures.js';
import { DeadOrRetryLetterSender } from './dead-or-retry-letter-sender.js';

export class RetryLetterPublisher {
  readonly #retryPlan: RetryPlan;
  readonly #sender: DeadOrRetryLetterSender;
  readonly #clock: Clock;
  readonly #failures: RetryTopicFailures;

  constructor(retryPlan: RetryPlan, publishers: Publishers, clock: Clock, failures: RetryTopicFailures) {
    this.#failures = failures;
    this.#retryPlan = retryPlan;
    this.#sender = new DeadOrRetryLetterSender(publishers);
    this.#clock = clock;
  }

  /** A retry publishes the same message with the same due time. */
  async publish(
    record: DeliveryRecord,
    settlement: RedeliverSettlement,
    pending: PendingSettlement,
  ): Promise<PublishFailure | undefined> {
    pending.publishes ??= [
      {
        kind: 'retry-letter',
        topic: this.#retryPlan.topicFor(record.originTopic),
        message: this.#buildRetryLetter(record, settlement),
        receipt: undefined,
      },
    ];
    const [publish] = pending.publishes;
    if (publish === undefined || publish.receipt !== undefined) return undefined;
    return this.#sender.send(publish, record, pending.observer);
  }

  #buildRetryLetter(
    record: DeliveryRecord,
    { delayMs, spendsAttempt }: RedeliverSettlement,
  ): ReturnType<typeof buildRetryLetterMessage> {
    const now = this.#clock.now();
    const { message, attempt, history } = record;
    const firstFailureMs = history.firstFailureMs ?? (spendsAttempt ? now : undefined);
    if (firstFailureMs !== undefined) this.#failures.add(firstFailureMs, now + delayMs);
    return buildRetryLetterMessage(message, message.letter, {
      subscription: this.#retryPlan.spec.subscription,
      failedAttemptCount: spendsAttempt ? attempt : attempt - 1,
      delayMs,
      now,
      firstFailureMs,
    });
  }
}
