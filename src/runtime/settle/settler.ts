// Acknowledges, nacks and dead-letters messages. The order is always: publish, await every receipt, acknowledge. After
// a failure the message stays unacknowledged, and the settlement resumes at the failed step.
import { exponentialBackoff } from '../../core/outcome/backoff.js';
import { isClosed, toError } from '../../core/base/errors.js';
import type { ReceivedMessage } from '../../core/message/message.js';
import type { MessageId } from '../../core/message/message-id.js';
import { orderKeyOf } from '../../core/message/message-key.js';
import type { Outcome } from '../../core/outcome/outcome.js';
import { defer, publishRefused, retry } from '../../core/outcome/outcome.js';
import { DEFAULT_REDELIVERY_POLICY } from '../../core/outcome/redelivery-policy.js';
import type {
  DeadLetterSettlement,
  GiveUp,
  Redeliver,
  Settlement,
  SettlementFacts,
} from '../../core/outcome/settlement.js';
import { probeDelayMs, settlementFor, settlementOfGivenUp } from '../../core/outcome/settlement.js';
import type { Clock } from '../../ports/clock.js';
import type { Subscription } from '../../ports/transport.js';
import { CopyAcknowledgements } from './copy-acknowledgements.js';
import type { DeadLetterPublisher } from './dead-letter-publisher.js';
import type { DeliveryRecord, GivenUp } from '../state/delivery-record.js';
import type { DeliveryRegistry } from '../state/delivery-registry.js';
import { afterFailure } from '../state/failure-histories.js';
import type { FollowUps } from './follow-ups.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import type { OrderedNegativeAcks } from '../state/ordered-negative-acks.js';
import type { PendingSettlement } from '../state/pending-settlement.js';
import { newSettlement } from '../state/pending-settlement.js';
import { isPlaceless } from '../state/non-persistent-messages.js';
import type { PortCalls } from '../base/port-calls.js';
import { isOutage, isPermanent, outageBehind } from '../base/publish-failure.js';
import type { PublishFailure } from '../base/publish-failure.js';
import type { RetryLetterPublisher } from './retry-letter-publisher.js';
import type { SettlementReporter } from './settlement-reporter.js';
import { StalledDeliveries } from './stalled-deliveries.js';
import type { TelemetryHost } from '../hooks/telemetry-host.js';
import type { StallCause } from '../base/topic-stalls.js';
import type { TransactionEnd, TransactionalSettlement } from './transactional-settlement.js';

/**
 * The next step for a record:
 * - `settled`, `held`, `republished`, `left`: none.
 * - `keep`: retry the handler in memory.
 * - `again`: `resume` the failed settlement.
 * - `returns`: block the key and wait for redelivery, because the transaction may not have committed.
 */
export type Disposition =
  | { readonly kind: 'settled' | 'held' | 'returns' }
  /** The message is acknowledged, and its retry letter carries `attempts`. */
  | { readonly kind: 'republished'; readonly attempts: number }
  | { readonly kind: 'left'; readonly fatal: Error | undefined }
  | {
      readonly kind: 'keep';
      readonly delayMs: number;
      readonly outage: string | undefined;
      readonly stalledBy?: StallCause | undefined;
    }
  | { readonly kind: 'again'; readonly delayMs: number };

/** The run could not start because of shutdown, a disconnect or a pause. */
export const NOT_NOW: Disposition = { kind: 'keep', delayMs: 0, outage: undefined };

const SETTLED: Disposition = { kind: 'settled' };
const HELD: Disposition = { kind: 'held' };
const RETURNS: Disposition = { kind: 'returns' };
const GIVEN_BACK: Disposition = { kind: 'left', fatal: undefined };

/** Settlement retries start quickly, because most failures are reconnects. */
const REPEAT_BACKOFF = exponentialBackoff({ minMs: 1_000, maxMs: 60_000 });
/** A rejected dead letter needs manual intervention, so frequent retries would only fill the log. */
const REFUSED_BACKOFF = exponentialBackoff({ minMs: 10_000, maxMs: 600_000 });

export interface SettlerOptions {
  readonly plan: HandlerPlan;
  readonly subscription: Subscription;
  readonly registry: DeliveryRegistry;
  readonly orderedNegativeAcks: OrderedNegativeAcks;
  readonly followUps: FollowUps;
  /** Undefined for a handler without transactions. */
  readonly transactions: TransactionalSettlement | undefined;
  readonly deadLetters: DeadLetterPublisher;
  readonly retryLetters: RetryLetterPublisher;
  readonly calls: PortCalls;
  readonly reporter: SettlementReporter;
  readonly telemetry: TelemetryHost;
  readonly clock: Clock;
  readonly random: () => number;
  /** Whether `maxHeld` is reached. */
  readonly heldFull: () => boolean;
}

export class Settler {
  readonly stalled: StalledDeliveries;
  readonly #options: SettlerOptions;
  readonly #copies: CopyAcknowledgements;

  constructor(options: SettlerOptions) {
    this.#options = options;
    this.stalled = new StalledDeliveries(options.plan, options.calls.stalls);
    this.#copies = new CopyAcknowledgements(options);
  }

  /** Settles an outcome. Never rejects. @param run the latest run, or the run of the settlement being replaced. */
  settle(
    record: DeliveryRecord,
    outcome: Outcome,
    run: Pick<PendingSettlement, 'startedMs' | 'observer'> = record,
  ): Promise<Disposition> {
    const settlement = this.#decide(record, outcome);
    const pending = newSettlement(outcome, settlement, run);
    // Fast path for the common case.
    const plain = settlement.kind === 'acknowledge' && settlement.messages.length === 0;
    return plain ? this.#acknowledge(record, pending) : this.#perform(record, pending);
  }

  /** Resumes a failed settlement. Never rejects. */
  resume(record: DeliveryRecord): Promise<Disposition> {
    const { pending } = record;
    return pending === undefined ? Promise.resolve(GIVEN_BACK) : this.#perform(record, pending);
  }

  /** Applies `deadLetter` to a blocked message that an operator skipped. Never rejects. */
  giveUp(record: DeliveryRecord, { outcome, history, ...why }: GivenUp): Promise<Disposition> {
    const { plan, clock } = this.#options;
    record.givenUp = undefined;
    record.history = history;
    const settlement = settlementOfGivenUp(why, deadLetterChoice(plan, record.message));
    const decided = { startedMs: clock.now(), observer: undefined, byPerson: true } as const;
    return this.#perform(record, newSettlement(outcome, settlement, decided));
  }

  /** Moves a waiting message to the retry topic to preserve its delay. On failure it is left for redelivery. */
  async republish(record: DeliveryRecord): Promise<void> {
    const { clock, registry } = this.#options;
    const delayMs = record.dueMs - clock.now();
    const outcome = defer(delayMs, 'the runtime is shutting down');
    const facts = { strategy: 'republish', delayMs, spendsAttempt: false, outage: undefined } as const;
    const settlement = { kind: 'redeliver', ...facts, failure: outcome.failure } as const;
    const pending = newSettlement(outcome, settlement, { startedMs: clock.now(), observer: undefined });
    const disposition = await this.#republish(record, pending, settlement);
    if (disposition.kind !== 'republished') registry.giveBack(record);
  }

  /** Acknowledges a duplicate of a recently acknowledged message. */
  acknowledgeAgain(id: MessageId): void {
    this.#copies.add(id);
  }

  /** Stops retrying acknowledgements of duplicates. */
  close(): void {
    this.#copies.close();
  }

  #decide(record: DeliveryRecord, outcome: Outcome): Settlement {
    const { plan, clock, random, reporter, orderedNegativeAcks } = this.#options;
    const { policy, ordering, spec } = plan;
    const facts: SettlementFacts = {
      attempt: record.attempt,
      policy,
      type: spec.type,
      ordering,
      comesAgain: !isPlaceless(record.message.id),
      // Lazy, because only failed deliveries need it.
      get brokerKeepsOrder() {
        return plan.brokerMayKeepOrder && orderedNegativeAcks.covers(record.message);
      },
      republishes: plan.retry !== undefined && !record.republishRefused,
      heldFull: this.#options.heldFull(),
      deadLetter: deadLetterChoice(plan, record.message),
      keyBlocks: blocksKey(plan, record.message),
      now: clock.now(),
      random,
    };
    try {
      return settlementFor(outcome, facts);
    } catch (error) {
      reporter.policyFailed(record, toError(error));
      const sound = { ...policy, backoff: DEFAULT_REDELIVERY_POLICY.backoff };
      return settlementFor(withoutBackoff(outcome), { ...facts, policy: sound });
    }
  }

  async #perform(record: DeliveryRecord, pending: PendingSettlement): Promise<Disposition> {
    const { settlement } = pending;
    switch (settlement.kind) {
      case 'acknowledge':
        if (settlement.messages.length > 0) {
          const { transactions } = this.#options;
          if (transactions !== undefined)
            return this.#transacted(record, pending, await transactions.perform(record, settlement.messages, pending));
          const failure = await this.#options.followUps.publish(record, settlement.messages, pending);
          if (failure !== undefined) return this.#followUpFailed(record, pending, failure);
        }
        return this.#acknowledge(record, pending);
      case 'dead-letter':
        return this.#deadLetter(record, pending, settlement);
      case 'redeliver':
        if (settlement.strategy === 'republish') return this.#republish(record, pending, settlement);
        return this.#redeliver(record, pending, settlement);
      case 'skip':
        return this.#acknowledge(record, pending);
      case 'block':
        return this.#block(record, pending, settlement);
      case 'leave':
        this.#options.reporter.settled(record, pending);
        this.#options.registry.giveBack(record);
        return { kind: 'left', fatal: settlement.failure.error ?? new Error(settlement.failure.reason) };
    }
  }

  async #acknowledge(record: DeliveryRecord, pending: PendingSettlement): Promise<Disposition> {
    const { calls, subscription, registry, reporter, telemetry, orderedNegativeAcks } = this.#options;
    const { id } = record.message;
    orderedNegativeAcks.acknowledging(id);
    const observed = telemetry.startAcknowledge(pending.observer);
    try {
      await calls.run('acknowledging', () => subscription.acknowledge([id]));
    } catch (error) {
      telemetry.failed(observed, toError(error));
      return this.#again(record, pending, 'acknowledging', { kind: 'passing', error: toError(error) });
    }
    telemetry.done(observed);
    registry.settled(record);
    reporter.settled(record, pending);
    return SETTLED;
  }

  /** Converts the result of a transactional settlement to a disposition. */
  #transacted(
    record: DeliveryRecord,
    pending: PendingSettlement,
    end: TransactionEnd,
  ): Promise<Disposition> | Disposition {
    const { registry, reporter, telemetry } = this.#options;
    switch (end.kind) {
      case 'committed':
        registry.settled(record);
        reporter.settled(record, pending);
        return SETTLED;
      case 'not-published':
        return this.#followUpFailed(record, pending, end.failure);
      case 'again':
        return this.#again(record, pending, end.call, { kind: 'passing', error: end.error });
      case 'comes-again':
        reporter.settlementFailed(record, pending, end.call, end.error, undefined);
        telemetry.dropped(pending.observer);
        record.pending = undefined;
        return end.isHere ? NOT_NOW : RETURNS;
    }
  }

  async #deadLetter(
    record: DeliveryRecord,
    pending: PendingSettlement,
    settlement: DeadLetterSettlement,
  ): Promise<Disposition> {
    const failure = await this.#options.deadLetters.publish(record, settlement, pending);
    if (failure === undefined) return this.#acknowledge(record, pending);
    const backoff = isPermanent(failure) ? REFUSED_BACKOFF : REPEAT_BACKOFF;
    return this.#again(record, pending, 'publishing the dead letter', failure, backoff);
  }

  /** Keeps the message unacknowledged until an operator intervenes. With `ordering`, its key is blocked. */
  #block(record: DeliveryRecord, pending: PendingSettlement, settlement: GiveUp): Disposition {
    const { plan, reporter, clock, orderedNegativeAcks } = this.#options;
    reporter.settled(record, pending);
    // Let the broker hold later messages, so that the lane does not fill up.
    if (plan.keyBlocks) orderedNegativeAcks.failed(record);
    const { cause, failure } = settlement;
    record.givenUp = { cause, failure, outcome: pending.outcome, history: record.history };
    record.history = afterFailure(record.history, record.attempt, clock.now());
    record.pending = undefined;
    return { kind: 'keep', delayMs: Infinity, outage: undefined };
  }

  /** Publishes a retry letter, then acknowledges the message. */
  async #republish(record: DeliveryRecord, pending: PendingSettlement, settlement: Redeliver): Promise<Disposition> {
    const { retryLetters, reporter } = this.#options;
    const failure = await retryLetters.publish(record, settlement, pending);
    if (failure === undefined) {
      const attempts = settlement.spendsAttempt ? record.attempt : record.attempt - 1;
      const disposition = await this.#acknowledge(record, pending);
      return disposition.kind === 'settled' ? { kind: 'republished', attempts } : disposition;
    }
    if (failure.kind === 'passing') return this.#again(record, pending, 'publishing the retry letter', failure);
    reporter.callFailed('publishing the retry letter', record.message.id, failure.error, undefined);
    record.republishRefused = true;
    const strategy = settlement.spendsAttempt && !isPlaceless(record.message.id) ? 'hold' : 'local';
    return this.#redeliver(record, pending, { ...settlement, strategy });
  }

  #redeliver(record: DeliveryRecord, pending: PendingSettlement, settlement: Redeliver): Disposition {
    const { registry, clock, reporter, orderedNegativeAcks } = this.#options;
    // Retries that use no attempt are unlimited, so a zero delay would cause a busy loop.
    const leastMs = settlement.spendsAttempt ? settlement.delayMs : Math.max(settlement.delayMs, 1);
    const delayMs = settlement.outage === undefined ? leastMs : probeDelayMs(leastMs, record.probes);
    reporter.settled(record, { ...pending, settlement: { ...settlement, delayMs } });
    if (settlement.spendsAttempt) record.history = afterFailure(record.history, record.attempt, clock.now());
    record.probes = settlement.outage === undefined ? 0 : record.probes + 1;
    record.pending = undefined;
    record.dueMs = clock.now() + delayMs;
    if (settlement.strategy === 'local') {
      const { outage } = settlement;
      const stalledBy = outage && outageBehind(settlement.failure.error);
      // An outage scoped to a key needs no pause, because the lane already waits for this delivery.
      return {
        kind: 'keep',
        delayMs,
        outage: outage?.scope === 'subscription' ? outage.dependency : undefined,
        stalledBy,
      };
    }
    orderedNegativeAcks.failed(record);
    registry.hold(record, record.dueMs);
    return HELD;
  }

  /** An invalid outgoing message or a plugin error fails the run. Other failures retry the publish. */
  #followUpFailed(
    record: DeliveryRecord,
    pending: PendingSettlement,
    failure: PublishFailure,
  ): Promise<Disposition> | Disposition {
    if (isOutage(failure) && !this.#options.followUps.hasUnknownReplyAddress(pending, failure))
      return this.#again(record, pending, 'publishing', failure);
    const outcome = failure.kind === 'own-code' ? retry(failure.error) : publishRefused(failure.error);
    return this.settle(record, outcome, pending);
  }

  /** Saves progress for a retry, unless the subscription has closed and released the message. */
  #again(
    record: DeliveryRecord,
    pending: PendingSettlement,
    call: string,
    { kind, error, topic }: PublishFailure,
    backoff: typeof REPEAT_BACKOFF = REPEAT_BACKOFF,
  ): Disposition {
    const { registry, reporter, telemetry, random, calls } = this.#options;
    if (calls.closed || (call === 'acknowledging' && isClosed(error))) {
      telemetry.dropped(pending.observer);
      registry.giveBack(record);
      return GIVEN_BACK;
    }
    const delayMs = backoff(pending.failures, random);
    pending.failures += 1;
    pending.refused = kind !== 'passing';
    pending.stalledBy = { error, topic };
    record.pending = pending;
    reporter.settlementFailed(record, pending, call, error, delayMs);
    return { kind: 'again', delayMs };
  }
}

/** An unreadable entry is never acknowledged without a dead letter. */
function deadLetterChoice({ deadLetter }: HandlerPlan, { unreadable }: ReceivedMessage): HandlerPlan['deadLetter'] {
  return deadLetter === 'skip' && unreadable !== undefined ? 'publish' : deadLetter;
}

/** A message without a key never blocks, because an operator could not release it. */
function blocksKey({ keyBlocks, ordering }: HandlerPlan, message: ReceivedMessage): boolean {
  return keyBlocks && (ordering === 'partition' || orderKeyOf(message) !== undefined);
}

/** The outcome's own backoff may have caused the failure. */
function withoutBackoff(outcome: Outcome): Outcome {
  return outcome.kind === 'retry' ? { ...outcome, backoff: undefined } : outcome;
}
