// Publishes dead letters. The Settler acknowledges the original only after the receipt. A failure is logged and the
// original stays unacknowledged, unless `onDeadLetterRefused` decides otherwise.
import { originOf } from '../../core/message/origin.js';
import { buildDeadLetterMessage } from '../../core/outcome/dead-letter.js';
import { isClosedError, toError } from '../../core/base/errors.js';
import { copyMessage } from '../../core/message/copy-bytes.js';
import type { EncodedMessage } from '../../core/message/message.js';
import { poison } from '../../core/outcome/outcome.js';
import type { DeadLetterSettlement, PermanentFailure } from '../../core/outcome/settlement.js';
import type { Clock } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';
import type { Environment } from '../../system/environment.js';
import type { ArrivedMessage } from '../state/arrived-message.js';
import { DeliveryRecord } from '../state/delivery-record.js';
import { NO_FAILURES } from '../state/failure-histories.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import { PendingSettlement, type PendingPublish } from '../state/pending-settlement.js';
import type { TimedCalls } from '../base/timed-calls.js';
import { isPermanent, type PublishFailure } from '../base/publish-failure.js';
import type { Publishers } from '../publish/publishers.js';
import type { TelemetryHost } from '../hooks/telemetry-host.js';
import { buildStepFailureReply } from './step-failure-reply.js';
import { DeadOrRetryLetterSender } from './dead-or-retry-letter-sender.js';

export interface DeadLetterPublisherOptions {
  readonly plan: HandlerPlan;
  readonly publishers: Publishers;
  readonly calls: TimedCalls;
  readonly fullName: (name: string) => string;
  readonly telemetry: TelemetryHost;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly environment: Environment;
  readonly maxMessageBytes: number;
}

export class DeadLetterPublisher {
  readonly #options: DeadLetterPublisherOptions;
  readonly #sender: DeadOrRetryLetterSender;

  constructor(options: DeadLetterPublisherOptions) {
    this.#options = options;
    this.#sender = new DeadOrRetryLetterSender(options.publishers);
  }

  /** Fails the remote workflow step that sent an abandoned message, if any. Returns a failure that is worth a retry. */
  async publishWorkflowStepFailure(
    record: DeliveryRecord,
    settlement: DeadLetterSettlement | PermanentFailure,
    pending: PendingSettlement,
  ): Promise<PublishFailure | undefined> {
    const { plan, publishers, clock } = this.#options;
    const reply = buildStepFailureReply(record, settlement, plan, { publishers, nowMs: clock.now() });
    const failure = reply && (await publishers.publishAll([reply], pending.observer));
    if (failure === undefined || failure.kind === 'transient') return failure;
    // The reply address comes from the message, so it may never become valid.
    const logger = this.#loggerFor(record, pending);
    logger.error('the failure of a remote step could not be sent to its workflow', { error: failure.error });
    return undefined;
  }

  /** Undefined when the original may be acknowledged: its dead letter has a receipt, or the handler dealt with it. */
  async publish(
    record: DeliveryRecord,
    settlement: DeadLetterSettlement,
    pending: PendingSettlement,
  ): Promise<PublishFailure | undefined> {
    const topic = this.#options.plan.deadLetterTopic(record.originTopic);
    pending.publishes ??= [this.#toPendingPublish(topic, this.#buildDeadLetter(record, settlement))];
    const [letter] = pending.publishes;
    if (letter === undefined || letter.receipt !== undefined) return undefined;
    const failure = await this.#sender.send(letter, record, pending.observer);
    if (failure === undefined) return undefined;
    if (!isClosedError(failure.error)) this.#logFailure(record, settlement, pending, topic, failure);
    if (failure.kind === 'transient') return failure;
    return this.#applyRejectionPolicy(record, settlement, pending, failure);
  }

  /** Dead-letters the stored copy of an acknowledged message. Undefined when the copy may be deleted. */
  publishCopy(message: ArrivedMessage, error: Error): Promise<PublishFailure | undefined> {
    const outcome = poison(error);
    const settlement = { kind: 'dead-letter', cause: outcome.cause, failure: outcome.failure } as const;
    const origin = { startedMs: this.#options.clock.now(), observer: undefined };
    const pending = new PendingSettlement(outcome, settlement, origin);
    return this.publish(new DeliveryRecord(message, NO_FAILURES), settlement, pending);
  }

  /** Applies `onDeadLetterRefused`. */
  async #applyRejectionPolicy(
    record: DeliveryRecord,
    { cause }: DeadLetterSettlement,
    pending: PendingSettlement,
    failure: PublishFailure,
  ): Promise<PublishFailure | undefined> {
    const [letter] = pending.publishes ?? [];
    if (letter === undefined) return failure;
    const { topic, message } = letter;
    const { plan, telemetry, calls, fullName } = this.#options;
    const { originId } = record;
    const logger = this.#loggerFor(record, pending);
    const fields = { deadLetterTopic: topic };
    const rule = plan.onDeadLetterRefused;
    const decide = typeof rule === 'function' ? rule : () => rule;
    try {
      const refusal = { topic, message: copyMessage(message), cause, error: failure.error, originId };
      const decision = await calls.run(
        'onDeadLetterRefused',
        async () => telemetry.inTrace(pending.observer, record.message.properties, () => decide(refusal)),
        "the application's callback",
      );
      if (decision === 'hold') return failure;
      if (decision === 'acknowledge') {
        // A stale token or a missing topic is no reason to drop a message.
        if (!isPermanent(failure)) return failure;
        logger.error('dead letter rejected; dropping the message as "onDeadLetterRefused" requested', fields);
        return undefined;
      }
      // The plan has resolved a fixed name already.
      const fallbackTopic = typeof rule === 'function' ? fullName(decision.fallbackTopic) : decision.fallbackTopic;
      const fallback = this.#toPendingPublish(fallbackTopic, message);
      const fallbackFailure = await this.#sender.send(fallback, record, pending.observer);
      if (fallbackFailure !== undefined) throw fallbackFailure.error;
      // Prevents a second publish if the acknowledgement has to be retried.
      pending.publishes = [fallback];
      logger.error('dead letter rejected; published to the fallback topic instead', {
        ...fields,
        fallbackTopic: fallback.topic,
      });
      return undefined;
    } catch (error) {
      logger.error('"onDeadLetterRefused" failed; the message stays unacknowledged', {
        ...fields,
        error: toError(error),
      });
      return failure;
    }
  }

  #toPendingPublish(topic: string, message: EncodedMessage): PendingPublish {
    const initialSubscription = this.#options.plan.deadLetterSubscription;
    return { kind: 'dead-letter', topic, message, initialSubscription, receipt: undefined };
  }

  #logFailure(
    record: DeliveryRecord,
    { cause }: DeadLetterSettlement,
    pending: PendingSettlement,
    topic: string,
    failure: PublishFailure,
  ): void {
    const tries = pending.failures + 1;
    const fields = { deadLetterTopic: topic, cause, tries, forGood: isPermanent(failure) };
    const level = failure.kind === 'transient' ? 'warn' : 'error';
    this.#loggerFor(record, pending)[level]('dead letter not published; keeping the message and retrying', {
      ...fields,
      error: failure.error,
    });
  }

  #loggerFor(record: DeliveryRecord, { observer }: PendingSettlement): Logger {
    const { logger, plan, telemetry } = this.#options;
    return telemetry.messageLogger(logger, plan.name, record, observer);
  }

  #buildDeadLetter(record: DeliveryRecord, { cause, failure }: DeadLetterSettlement): EncodedMessage {
    const { plan, clock, environment, maxMessageBytes } = this.#options;
    const now = clock.now();
    return buildDeadLetterMessage(record.message, {
      ...originOf(record.message),
      cause,
      failure,
      handler: plan.name,
      subscription: plan.spec.subscription,
      // The handler does not run for the final delivery of a message that crashed the worker.
      attempt: cause === 'process-died' ? record.attempt - 1 : record.attempt,
      firstFailureMs: record.history.firstFailureMs ?? now,
      lastFailureMs: now,
      host: environment.host,
      processId: environment.processId,
      redact: plan.redact,
      maxMessageBytes,
    });
  }
}
