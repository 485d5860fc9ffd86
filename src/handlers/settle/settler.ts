// The last stage of the pipeline. The order is always: publish, await every receipt, acknowledge. After a failure the
// message stays unacknowledged, and the settlement resumes at the failed step.
import { isPromise } from '../../core/base/async/is-promise.js';
import { isClosedError, toError } from '../../core/base/errors.js';
import type { MessageId } from '../../core/message/message-id.js';
import type { ReceivedMessage } from '../../core/message/message.js';
import type { OutgoingMessage } from '../../core/message/topic.js';
import { exponentialBackoff } from '../../core/outcome/backoff.js';
import { defer, publishRejectedOutcome, retry, type Outcome } from '../../core/outcome/outcome.js';
import { DEFAULT_REDELIVERY_POLICY } from '../../core/outcome/redelivery-policy.js';
import {
  hasSteadyProbes,
  outageProbeDelayMs,
  settlementFor,
  settlementOfPermanentFailure,
  settlementOfSuccess,
  type DeadLetterSettlement,
  type PermanentFailure,
  type RedeliverSettlement,
  type Settlement,
  type SettlementContext,
} from '../../core/outcome/settlement.js';
import type { Clock } from '../../ports/clock.js';
import type { Subscription } from '../../ports/transport.js';
import type { TimedCalls } from '../base/timed-calls.js';
import { isOutage, isPermanent, findOutageCause, type PublishFailure } from '../base/publish-failure.js';
import type { TelemetryHost } from '../hooks/telemetry-host.js';
import { groupsTransactions, isInOrderedQueue, type HandlerPlan } from '../plan/handler-plan.js';
import type { DeliveryRecord, FinalFailure } from '../state/delivery-record.js';
import type { DeliveryRegistry } from '../state/delivery-registry.js';
import { POSTPONED_DISPOSITION, type Disposition, type RunResult } from '../state/disposition.js';
import { canBeNackedIndividually } from '../state/individual-nack.js';
import type { OrderedNegativeAcks } from '../state/ordered-negative-acks.js';
import { PendingSettlement } from '../state/pending-settlement.js';
import type { ConcurrencySlots } from '../state/concurrency-slots.js';
import { AckGroups, type AckReceipt } from './ack-groups.js';
import { DuplicateAcknowledger } from './duplicate-acknowledger.js';
import type { DeadLetterPublisher } from './dead-letter-publisher.js';
import type { OutgoingMessagePublisher } from './outgoing-message-publisher.js';
import type { RetryLetterPublisher } from './retry-letter-publisher.js';
import { SentAcknowledgement } from './sent-acknowledgement.js';
import type { SettlementCall } from './settlement-call.js';
import type { SettlementReporter } from './settlement-reporter.js';
import type { TransactionResult, TransactionalSettlement } from './transactional-settlement.js';
import type { TransactionGroupMember } from './transaction-batcher.js';
import { andThen } from '../base/payload.js';

const SETTLED: Disposition = { kind: 'settled' };
const DELAYED_NACK: Disposition = { kind: 'nacked' };
const BLOCKED: Disposition = { kind: 'blocked' };
const LEFT_UNACKED: Disposition = { kind: 'left-unacked', fatal: undefined };

/** Retry delay after an internal error. Long enough to avoid flooding the log. */
const INTERNAL_ERROR_RETRY_DELAY_MS = 60_000;
/** Settlement retries start quickly, because most failures are reconnects. */
const RETRY_BACKOFF = exponentialBackoff({ minMs: 1_000, maxMs: 60_000 });
/** A rejected dead letter needs manual intervention, so frequent retries would only fill the log. */
const REJECTED_DEAD_LETTER_BACKOFF = exponentialBackoff({ minMs: 10_000, maxMs: 600_000 });
/** A grouped transaction that takes longer than this part of its timeout shrinks the settlement window. */
const SLOW_COMMIT_TIMEOUT_RATIO = 0.1;

export type SettleResult = Disposition | SentAcknowledgement;

export interface SettlerOptions {
  readonly plan: HandlerPlan;
  readonly subscription: Pick<Subscription, 'acknowledge'>;
  readonly compactedCursor: { awaitsReplayOf(id: MessageId): boolean; waitsFor(id: MessageId): boolean } | undefined;
  readonly registry: DeliveryRegistry;
  readonly orderedNegativeAcks: OrderedNegativeAcks | undefined;
  readonly slots: ConcurrencySlots;
  readonly outgoingPublisher: OutgoingMessagePublisher;
  /** Undefined for a handler without transactions. */
  readonly transactions: TransactionalSettlement | undefined;
  readonly deadLetters: DeadLetterPublisher;
  readonly retryLetters: RetryLetterPublisher | undefined;
  readonly calls: TimedCalls;
  readonly reporter: SettlementReporter;
  readonly telemetry: TelemetryHost;
  readonly clock: Clock;
  readonly random: () => number;
  readonly stalledOutput: {
    acknowledged(pending: PendingSettlement): void;
    knownFailureOf(pending: PendingSettlement): PublishFailure | undefined;
    mayWaitForOutage(record: DeliveryRecord, error: Error): boolean;
  };
  readonly outcomeRules: { findOutputOutageOption(error: Error): 'outage' | 'onError' | undefined };
  readonly stalls: { addDestination(topic: string): void };
  /** Whether `maxHeld` is reached. */
  readonly limits: { readonly isFull: boolean };
}

export class Settler {
  readonly #options: SettlerOptions;
  readonly #acks: AckGroups;
  readonly #duplicateAcks: DuplicateAcknowledger;
  /** The latest failed acknowledgement call. The members of its group finish one after the other. */
  #lastFailedAckReceipt: AckReceipt | undefined;

  constructor(options: SettlerOptions) {
    this.#options = options;
    this.#acks = new AckGroups(options.subscription, options.calls, options.clock);
    this.#duplicateAcks = new DuplicateAcknowledger(options);
  }

  /** Decides and performs the settlement of a run. Returns a disposition at once unless it calls the broker. */
  settle(record: DeliveryRecord, result: RunResult): SettleResult | Promise<SettleResult> {
    if (typeof result !== 'string') {
      const pending = this.prepare(record, result);
      if (result.kind !== 'success') return this.#performSettlement(record, pending);
      if (result.messages.length > 0) return this.#publishAndStartAck(record, pending, result.messages);
      return this.startAcknowledgement(record, pending);
    }
    const { telemetry, reporter } = this.#options;
    telemetry.dropped(record.observer);
    if (result === 'postponed') return POSTPONED_DISPOSITION;
    if (result === 'reassigned') return LEFT_UNACKED;
    reporter.logInterruptedRun(record);
    return this.leaveUnacked(record);
  }

  get transactions(): TransactionalSettlement | undefined {
    return this.#options.transactions;
  }

  /** Decides the settlement of an outcome. A batch performs the steps for all its members together. */
  prepare(record: DeliveryRecord, outcome: Outcome): PendingSettlement {
    return new PendingSettlement(outcome, this.#decideSettlement(record, outcome), record);
  }

  /** Encodes the outgoing messages. @returns a failure that is known before they are sent. */
  encodeOutput(
    record: DeliveryRecord,
    pending: PendingSettlement,
  ): PublishFailure | undefined | Promise<PublishFailure | undefined> {
    const { outgoingPublisher, stalledOutput } = this.#options;
    const { settlement } = pending;
    if (settlement.kind !== 'acknowledge' || settlement.messages.length === 0) return undefined;
    return andThen(outgoingPublisher.encode(record, settlement.messages, pending), (failure) => {
      this.#recordDestinations(pending);
      return failure ?? stalledOutput.knownFailureOf(pending);
    });
  }

  /** Reports a failed call that the members of a batch retry together. @returns the delay. */
  recordSharedFailure(
    members: readonly TransactionGroupMember[],
    call: SettlementCall,
    failure: PublishFailure,
  ): number {
    const { reporter, random } = this.#options;
    const delayMs = RETRY_BACKOFF(members[0]?.pendingSettlement.failures ?? 0, random);
    for (const [i, { record, pendingSettlement: pending }] of members.entries()) {
      saveFailure(record, pending, failure);
      if (i === 0) reporter.reportSettlementFailure(record, pending, call, failure.error, delayMs);
      else reporter.reportFailureToTelemetry(record, pending, call, failure.error);
    }
    return delayMs;
  }

  /** Finishes a settlement when the receipt of its acknowledgement has arrived. */
  onAckReceipt(sent: SentAcknowledgement, receipt: AckReceipt): Disposition {
    const { error, atMs } = receipt;
    const { telemetry, slots } = this.#options;
    const { record, pendingSettlement, observer, retainedBytes } = sent;
    if (retainedBytes !== undefined) slots.onAckFinished(retainedBytes);
    if (error !== undefined) {
      telemetry.failed(observer, error);
      const isLogged = receipt === this.#lastFailedAckReceipt;
      this.#lastFailedAckReceipt = receipt;
      return this.#retrySettlement(record, pendingSettlement, 'acknowledge', { kind: 'transient', error, isLogged });
    }
    telemetry.done(observer);
    return this.#markSettled(record, pendingSettlement, atMs);
  }

  /** Leaves the message for redelivery after the subscription closes. */
  leaveUnacked(record: DeliveryRecord): Disposition {
    this.#options.registry.leaveUnacked(record);
    return LEFT_UNACKED;
  }

  /** An internal error must not lose the message, so it is retried. */
  retryAfterInternalError(record: DeliveryRecord, error: unknown): Disposition {
    this.#options.telemetry.dropped(record.pending?.observer ?? record.observer);
    this.#options.reporter.reportInternalError(record, toError(error));
    return { kind: 'delayed', delayMs: INTERNAL_ERROR_RETRY_DELAY_MS, outage: undefined };
  }

  /** Resumes a failed settlement. */
  async resumeFailedSettlement(record: DeliveryRecord): Promise<Disposition> {
    record.beginSettlement(this.#options.clock.now());
    return record.pending === undefined ? LEFT_UNACKED : this.#performSettlement(record, record.pending);
  }

  /** Applies `deadLetter` to a blocked message that an operator skipped. */
  async skipBlockedMessage(record: DeliveryRecord, { outcome, ...why }: FinalFailure): Promise<Disposition> {
    const { plan, clock } = this.#options;
    record.beginSettlement(clock.now());
    record.unblock();
    const settlement = settlementOfPermanentFailure(why, effectiveDeadLetterPolicy(plan, record.message));
    const decided = { startedMs: clock.now(), observer: undefined, byOperator: true } as const;
    return this.#performSettlement(record, new PendingSettlement(outcome, settlement, decided));
  }

  /** Moves a waiting message to the retry topic to preserve its delay. On failure it is left for redelivery. */
  async moveToRetryTopic(record: DeliveryRecord): Promise<void> {
    const { clock, registry } = this.#options;
    record.beginSettlement(clock.now());
    const delayMs = record.dueMs - clock.now();
    const outcome = defer(delayMs, 'the runtime is shutting down');
    const context = { strategy: 'republish', delayMs, spendsAttempt: false, outage: undefined } as const;
    const settlement = { kind: 'redeliver', ...context, failure: outcome.failure } as const;
    const pending = new PendingSettlement(outcome, settlement, { startedMs: clock.now(), observer: undefined });
    const disposition = await this.#publishRetryLetter(record, pending, settlement).catch(() => LEFT_UNACKED);
    if (disposition.kind !== 'republished') registry.leaveUnacked(record);
  }

  /** Acknowledges a duplicate of a recently acknowledged message. */
  acknowledgeDuplicate(id: MessageId): void {
    this.#duplicateAcks.add(id);
  }

  /** Sends acknowledgements at once from now on. */
  drain(): void {
    this.#acks.drain();
  }

  /** Stops retrying acknowledgements of duplicates. */
  close(): void {
    this.#duplicateAcks.close();
  }

  #decideSettlement(record: DeliveryRecord, outcome: Outcome): Settlement {
    if (outcome.kind === 'success') return settlementOfSuccess(outcome);
    const { plan, clock, random, reporter, orderedNegativeAcks } = this.#options;
    const { policy, ordering, spec } = plan;
    const context: SettlementContext = {
      attempt: record.attempt,
      policy,
      type: spec.type,
      ordering,
      canRedeliver: canBeNackedIndividually(record.message.id),
      brokerKeepsOrder: plan.brokerMayKeepOrder && orderedNegativeAcks?.canNack(record.message) === true,
      republishes: plan.retry !== undefined && record.mayRepublish,
      hasTooManyWaitingDeliveries: this.#options.limits.isFull,
      deadLetterChoice: effectiveDeadLetterPolicy(plan, record.message),
      blocksKeyOnFailure: blocksKeyOnPermanentFailure(plan, record.message),
      waitsOutOutages: plan.waitsOutOutages && isInOrderedQueue(plan, record.message),
      now: clock.now(),
      random,
    };
    try {
      return settlementFor(outcome, context);
    } catch (error) {
      reporter.logRedeliveryPolicyFailure(record, toError(error));
      const defaultPolicy = { ...policy, backoff: DEFAULT_REDELIVERY_POLICY.backoff };
      return settlementFor(withoutBackoff(outcome), { ...context, policy: defaultPolicy });
    }
  }

  #performSettlement(record: DeliveryRecord, pending: PendingSettlement): Disposition | Promise<Disposition> {
    const { settlement } = pending;
    switch (settlement.kind) {
      case 'acknowledge':
        if (settlement.messages.length === 0) return this.#acknowledge(record, pending);
        return this.#publishAndStartAck(record, pending, settlement.messages).then((sent) =>
          this.#awaitAckReceipt(sent),
        );
      case 'dead-letter':
        return this.#deadLetter(record, pending, settlement);
      case 'redeliver':
        if (settlement.strategy === 'republish') return this.#publishRetryLetter(record, pending, settlement);
        return this.#scheduleRedelivery(record, pending, settlement);
      case 'skip':
        return this.#acknowledgeFailedMessage(record, pending, settlement);
      case 'block':
        return this.#blockUntilOperatorActs(record, pending, settlement);
      case 'leave':
        this.#options.reporter.reportSettled(record, pending);
        this.#options.registry.leaveUnacked(record);
        return { kind: 'left-unacked', fatal: settlement.failure.error ?? new Error(settlement.failure.reason) };
    }
  }

  async #publishAndStartAck(
    record: DeliveryRecord,
    pending: PendingSettlement,
    messages: readonly OutgoingMessage[],
  ): Promise<SettleResult> {
    const { transactions, outgoingPublisher } = this.#options;
    const encoding = this.encodeOutput(record, pending);
    const earlyFailure = isPromise(encoding) ? await encoding : encoding;
    if (earlyFailure !== undefined) return this.onPublishFailed(record, pending, earlyFailure);
    if (transactions !== undefined) return this.#settleInTransaction(record, pending, transactions);

    // The delivery frees its slot while it waits for the receipts.
    const slots = record.hasSlot ? this.#options.slots : undefined;
    const bytes = inputAndOutputBytes(record, pending);
    const publishing = outgoingPublisher.publish(pending);
    let failure: PublishFailure | undefined;
    try {
      slots?.onPublishSent(messages.length, bytes);
      failure = await publishing;
    } finally {
      slots?.onPublishFinished(messages.length, bytes, failure === undefined);
    }
    if (failure !== undefined) return this.onPublishFailed(record, pending, failure);
    return this.startAcknowledgement(record, pending, bytes);
  }

  #recordDestinations({ publishes = [] }: PendingSettlement): void {
    for (const { topic } of publishes) this.#options.stalls.addDestination(topic);
  }

  /** Only a grouped transaction frees the delivery's slot. Otherwise `concurrency` limits the open transactions. */
  async #settleInTransaction(
    record: DeliveryRecord,
    pending: PendingSettlement,
    transactions: TransactionalSettlement,
  ): Promise<Disposition> {
    const { plan, slots, clock } = this.#options;
    const ending = transactions.settleInTransaction(record, pending);
    if (plan.transactional === undefined || !groupsTransactions(plan) || !record.hasSlot) {
      return this.handleTransactionResult(record, pending, await ending);
    }
    const bytes = inputAndOutputBytes(record, pending);
    const slowAtMs = clock.elapsedMs() + plan.transactional.timeoutMs * SLOW_COMMIT_TIMEOUT_RATIO;
    let end: TransactionResult | undefined;
    try {
      slots.onTransactionJoined(bytes);
      end = await ending;
    } finally {
      const pace = clock.elapsedMs() > slowAtMs ? 'slow' : 'fast';
      slots.onTransactionEnded(bytes, end === undefined || suggestsOutage(end) ? 'outage' : pace);
    }
    return this.handleTransactionResult(record, pending, end);
  }

  /** Frees the delivery's slot while it waits for the receipt of its retry letter or dead letter. */
  #freeSlotWhilePublishing<T>(
    { hasSlot, payloadBytes }: DeliveryRecord,
    pending: PendingSettlement,
    publishing: Promise<T>,
  ): Promise<T> {
    const { slots } = this.#options;
    this.#recordDestinations(pending);
    if (!hasSlot) return publishing;
    slots.onDeadOrRetryLetterSent(payloadBytes);
    return publishing.finally(() => slots.onDeadOrRetryLetterFinished(payloadBytes));
  }

  /** @param bytes pass it if it is known, because counting again reads messages that have left the processor's cache. */
  startAcknowledgement(
    record: DeliveryRecord,
    pending: PendingSettlement,
    bytes: number = inputAndOutputBytes(record, pending),
  ): SettleResult {
    return this.#leaveForReplay(record, pending) ?? this.#sendAcknowledgement(record, pending, bytes);
  }

  #acknowledge(record: DeliveryRecord, pending: PendingSettlement): Promise<Disposition> {
    return this.#awaitAckReceipt(this.startAcknowledgement(record, pending));
  }

  async #awaitAckReceipt(sent: SettleResult): Promise<Disposition> {
    return sent instanceof SentAcknowledgement ? this.onAckReceipt(sent, await sent.receipt) : sent;
  }

  /** With `readCompacted`, the replay after a disconnect must not skip the message, because it repeats older values. */
  #leaveForReplay(record: DeliveryRecord, pending: PendingSettlement): Disposition | undefined {
    const { compactedCursor, registry, reporter } = this.#options;
    if (compactedCursor?.awaitsReplayOf(record.message.id) !== true) return undefined;
    registry.leaveUnacked(record);
    reporter.reportSettled(record, pending);
    return SETTLED;
  }

  #sendAcknowledgement(record: DeliveryRecord, pending: PendingSettlement, bytes: number): SentAcknowledgement {
    const { reporter, telemetry, orderedNegativeAcks, slots } = this.#options;
    const windowBytes = record.hasSlot ? bytes : undefined;
    const { id } = record.message;
    reporter.recordInBreakerAndMeter(record, pending);
    orderedNegativeAcks?.acknowledging(id);
    const observer = telemetry.startAcknowledge(pending.observer);
    const receipt = this.#acks.add(id);
    if (windowBytes !== undefined) slots.onAckSent(windowBytes);
    return new SentAcknowledgement(record, pending, receipt, observer, windowBytes);
  }

  #markSettled(record: DeliveryRecord, pending: PendingSettlement, atMs?: number): Disposition {
    const { registry, stalledOutput, reporter, compactedCursor } = this.#options;
    // The cursor does not see a commit, or an acknowledgement that was sent before the latest copy arrived.
    if (compactedCursor?.waitsFor(record.message.id) === true) this.#duplicateAcks.add(record.message.id);
    registry.markAcknowledged(record, atMs);
    stalledOutput.acknowledged(pending);
    reporter.reportSettled(record, pending);
    return SETTLED;
  }

  /** Converts the result of a transactional settlement to a disposition. */
  handleTransactionResult(
    record: DeliveryRecord,
    pending: PendingSettlement,
    end: TransactionResult,
  ): Promise<Disposition> | Disposition {
    const { reporter, telemetry } = this.#options;
    switch (end.kind) {
      case 'committed':
        return this.#markSettled(record, pending);
      case 'not-published':
        return this.onPublishFailed(record, pending, end.failure);
      case 'retrying-settlement':
        return this.#retrySettlement(record, pending, end.call, { kind: 'transient', error: end.error });
      case 'awaiting-redelivery':
        reporter.reportSettlementFailure(record, pending, end.call, end.error, undefined);
        telemetry.dropped(pending.observer);
        pending.stalledBy = undefined;
        if (end.keepsOutcome) record.settlementFailed(pending.with({ observer: undefined }));
        else record.discardSettlement();
        return { kind: 'awaiting-redelivery', isAborted: end.isAborted };
    }
  }

  async #deadLetter(
    record: DeliveryRecord,
    pending: PendingSettlement,
    settlement: DeadLetterSettlement,
  ): Promise<Disposition> {
    const failure = await this.#freeSlotWhilePublishing(
      record,
      pending,
      this.#options.deadLetters.publish(record, settlement, pending),
    );
    if (failure === undefined) return this.#acknowledgeFailedMessage(record, pending, settlement);
    const backoff = isPermanent(failure) ? REJECTED_DEAD_LETTER_BACKOFF : RETRY_BACKOFF;
    return this.#retrySettlement(record, pending, 'publish-dead-letter', failure, backoff);
  }

  /** Acknowledges a message that failed permanently, after telling the workflow that waits for it, if any. */
  async #acknowledgeFailedMessage(
    record: DeliveryRecord,
    pending: PendingSettlement,
    settlement: DeadLetterSettlement | PermanentFailure,
  ): Promise<Disposition> {
    const failure = await this.#options.deadLetters.publishWorkflowStepFailure(record, settlement, pending);
    if (failure === undefined) return this.#acknowledge(record, pending);
    return this.#retrySettlement(record, pending, 'publish-step-failure', failure);
  }

  /** Keeps the message unacknowledged until an operator intervenes. With `ordering`, its key is blocked. */
  #blockUntilOperatorActs(
    record: DeliveryRecord,
    pending: PendingSettlement,
    { cause, failure }: PermanentFailure,
  ): Disposition {
    this.#options.reporter.reportSettled(record, pending);
    record.block({ cause, failure, outcome: pending.outcome }, this.#options.clock.now());
    return BLOCKED;
  }

  /** Publishes a retry letter, then acknowledges the message. */
  async #publishRetryLetter(
    record: DeliveryRecord,
    pending: PendingSettlement,
    settlement: RedeliverSettlement,
  ): Promise<Disposition> {
    const { retryLetters, reporter } = this.#options;
    if (retryLetters === undefined) throw new Error('the handler has no retry topic');
    const failure = await this.#freeSlotWhilePublishing(
      record,
      pending,
      retryLetters.publish(record, settlement, pending),
    );
    if (failure === undefined) {
      const attempts = settlement.spendsAttempt ? record.attempt : record.attempt - 1;
      const disposition = await this.#acknowledge(record, pending);
      return disposition.kind === 'settled' ? { kind: 'republished', attempts } : disposition;
    }
    if (failure.kind === 'transient') {
      return this.#retrySettlement(record, pending, 'publish-retry-letter', failure);
    }
    reporter.logSettlementFailure(record, pending, 'publish-retry-letter', failure.error, undefined);
    record.retryLetterRejected();
    const strategy = settlement.spendsAttempt && canBeNackedIndividually(record.message.id) ? 'hold' : 'local';
    return this.#scheduleRedelivery(record, pending, { ...settlement, strategy });
  }

  #scheduleRedelivery(
    record: DeliveryRecord,
    pending: PendingSettlement,
    settlement: RedeliverSettlement,
  ): Disposition {
    const { clock, reporter } = this.#options;
    // Retries that use no attempt are unlimited, so a zero delay would cause a busy loop.
    const minDelayMs = settlement.spendsAttempt ? settlement.delayMs : Math.max(settlement.delayMs, 1);
    const backsOff = settlement.outage !== undefined && !hasSteadyProbes(pending.outcome);
    const delayMs = backsOff ? outageProbeDelayMs(minDelayMs, record.failedOutageProbeCount) : minDelayMs;
    const delayed = { ...settlement, delayMs };
    reporter.reportSettled(record, pending.with({ settlement: delayed }));
    record.scheduleRetry(delayed, clock.now());
    if (settlement.strategy !== 'local') return DELAYED_NACK;
    const { outage } = settlement;
    const stalledBy = outage && findOutageCause(settlement.failure.error);
    // An outage scoped to a key needs no pause, because the key queue already waits for this delivery.
    return {
      kind: 'delayed',
      delayMs,
      outage: outage?.scope === 'subscription' ? outage.dependency : undefined,
      stalledBy,
    };
  }

  /** Whether the publish should be retried without using an attempt. */
  isPublishOutage(record: DeliveryRecord, pending: PendingSettlement, failure: PublishFailure): boolean {
    const { outgoingPublisher, outcomeRules, stalledOutput, telemetry } = this.#options;
    if (failure.kind !== 'user-code') return outgoingPublisher.isBrokerOutage(pending, failure);
    const { error } = failure;
    const option = telemetry.inTrace(pending.observer, undefined, () => outcomeRules.findOutputOutageOption(error));
    return option === 'outage' || (option === 'onError' && stalledOutput.mayWaitForOutage(record, error));
  }

  /** An invalid outgoing message or a plugin error fails the run. Other failures retry the publish. */
  onPublishFailed(
    record: DeliveryRecord,
    pending: PendingSettlement,
    failure: PublishFailure,
  ): Promise<Disposition> | Disposition {
    if (this.isPublishOutage(record, pending, failure)) {
      return this.#retrySettlement(record, pending, 'publish-output', failure);
    }
    const outcome = failure.kind === 'user-code' ? retry(failure.error) : publishRejectedOutcome(failure.error);
    return this.#performSettlement(
      record,
      new PendingSettlement(outcome, this.#decideSettlement(record, outcome), pending),
    );
  }

  /** Saves progress for a retry, unless the subscription has closed and released the message. */
  #retrySettlement(
    record: DeliveryRecord,
    pending: PendingSettlement,
    call: SettlementCall,
    { kind, error, topic, isLogged }: PublishFailure & { readonly isLogged?: boolean },
    backoff: typeof RETRY_BACKOFF = RETRY_BACKOFF,
  ): Disposition {
    const { registry, reporter, telemetry, random, calls } = this.#options;
    if (calls.closed || (call === 'acknowledge' && isClosedError(error))) {
      telemetry.dropped(pending.observer);
      registry.leaveUnacked(record);
      return LEFT_UNACKED;
    }
    const delayMs = backoff(pending.failures, random);
    saveFailure(record, pending, { kind, error, topic });
    if (isLogged === true) reporter.reportFailureToTelemetry(record, pending, call, error);
    else reporter.reportSettlementFailure(record, pending, call, error, delayMs);
    return { kind: 'retrying-settlement', delayMs };
  }
}

function saveFailure(record: DeliveryRecord, pending: PendingSettlement, { kind, error, topic }: PublishFailure): void {
  pending.failures += 1;
  pending.isRejected = kind !== 'transient';
  pending.stalledBy = { error, topic };
  record.settlementFailed(pending);
}

function inputAndOutputBytes({ payloadBytes }: DeliveryRecord, { outputBytes }: PendingSettlement): number {
  return payloadBytes + outputBytes;
}

function suggestsOutage(end: TransactionResult): boolean {
  return end.kind === 'retrying-settlement' || (end.kind === 'not-published' && isOutage(end.failure));
}

/** An unreadable entry is never acknowledged without a dead letter. */
function effectiveDeadLetterPolicy(
  { deadLetter }: HandlerPlan,
  { unreadable }: ReceivedMessage,
): HandlerPlan['deadLetter'] {
  return deadLetter === 'skip' && unreadable !== undefined ? 'publish' : deadLetter;
}

/** A message without a key never blocks, because an operator could not release it. */
function blocksKeyOnPermanentFailure(plan: HandlerPlan, message: ReceivedMessage): boolean {
  return plan.keyBlocks && isInOrderedQueue(plan, message);
}

/** The outcome's own backoff may have caused the failure. */
function withoutBackoff(outcome: Outcome): Outcome {
  return outcome.kind === 'retry' ? { ...outcome, backoff: undefined } : outcome;
}
