// Acknowledges duplicates of acknowledged messages, retrying until it succeeds. The broker does not resend them on the
// same connection, and an unacknowledged message keeps its key from other consumers (K-10).
import { exponentialBackoff } from '../../core/outcome/backoff.js';
import { isClosedError, toError } from '../../core/base/errors.js';
import { formatMessageId, type MessageId } from '../../core/message/message-id.js';
import type { Clock, Timer } from '../../ports/clock.js';
import type { Subscription } from '../../ports/transport.js';
import type { DeliveryRegistry } from '../state/delivery-registry.js';
import type { TimedCalls } from '../base/timed-calls.js';
import type { SettlementReporter } from './settlement-reporter.js';

/** The same backoff as for other settlement retries. */
const RETRY_BACKOFF = exponentialBackoff({ minMs: 1_000, maxMs: 60_000 });

export interface DuplicateAcknowledgerOptions {
  readonly subscription: Pick<Subscription, 'acknowledge'>;
  readonly registry: Pick<DeliveryRegistry, 'isUnsettled'>;
  readonly calls: TimedCalls;
  readonly reporter: SettlementReporter;
  readonly clock: Clock;
  readonly random: () => number;
}

export class DuplicateAcknowledger {
  readonly #options: DuplicateAcknowledgerOptions;
  /** The retry timer of each message's latest duplicate. */
  readonly #retryTimerByMessageId = new Map<string, Timer>();
  #isClosed = false;

  constructor(options: DuplicateAcknowledgerOptions) {
    this.#options = options;
  }

  add(id: MessageId): void {
    this.#retryTimerByMessageId.get(messageIdKey(id))?.cancel();
    void this.#acknowledge(id, 0);
  }

  close(): void {
    this.#isClosed = true;
    for (const timer of this.#retryTimerByMessageId.values()) timer.cancel();
    this.#retryTimerByMessageId.clear();
  }

  async #acknowledge(id: MessageId, failures: number): Promise<void> {
    const { calls, subscription, reporter } = this.#options;
    try {
      await calls.run('acknowledging a duplicate', () => subscription.acknowledge([id]));
    } catch (error) {
      reporter.logBrokerCallFailure('acknowledging a duplicate', id, toError(error), undefined);
      if (!this.#isClosed && !isClosedError(error)) this.#scheduleRetry(id, failures);
    }
  }

  #scheduleRetry(id: MessageId, failures: number): void {
    const { clock, random, registry } = this.#options;
    const timer = clock.setTimer(RETRY_BACKOFF(failures, random), () => {
      this.#retryTimerByMessageId.delete(messageIdKey(id));
      // After a seek the message may be running again, and may fail.
      if (!registry.isUnsettled(id)) void this.#acknowledge(id, failures + 1);
    });
    this.#retryTimerByMessageId.set(messageIdKey(id), timer);
  }
}

function messageIdKey(id: MessageId): string {
  return `${id.topic} ${formatMessageId(id)}`;
}
