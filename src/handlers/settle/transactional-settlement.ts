// Publishes outgoing messages and acknowledges their inputs in one transaction. A failure before the acknowledgement is
// sent (`TransportError.sent`) retries the same outcome in a new transaction. After that, an abort causes redelivery.
import { TransportError, toError, isError } from '../../core/base/errors.js';
import { groupBy } from '../../core/base/group-by.js';
import { endsWithin } from '../../core/base/async/waits.js';
import { PartialConflictError, entryKey } from '../../core/client/partial-conflict.js';
import type { ResolvedTransactionalOptions } from '../../core/handler/transactional-options.js';
import { supportsIndividualRedelivery } from '../../core/message/subscription-spec.js';
import { isScalableTopic } from '../../core/message/topic-name.js';
import type { Clock } from '../../ports/clock.js';
import type { Transaction } from '../../ports/transaction.js';
import type { Subscription } from '../../ports/transport.js';
import type { ArrivedMessage } from '../state/arrived-message.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import type { DeliveryRegistry } from '../state/delivery-registry.js';
import type { OutgoingMessagePublisher } from './outgoing-message-publisher.js';
import { groupsTransactions, type HandlerPlan } from '../plan/handler-plan.js';
import type { OrderedNegativeAcks } from '../state/ordered-negative-acks.js';
import type { TransactionalAck, PendingSettlement } from '../state/pending-settlement.js';
import type { TimedCalls } from '../base/timed-calls.js';
import type { PublishFailure } from '../base/publish-failure.js';
import type { TelemetryHost } from '../hooks/telemetry-host.js';
import {
  classifyCommitFailure,
  isNonRetriable,
  type ObserveTransactionCall,
  type TransactionRunner,
} from '../publish/transaction-runner.js';
import { SETTLEMENT_CALL_DESCRIPTIONS, type SettlementCall } from './settlement-call.js';
import { TransactionBatcher, type TransactionGroupMember } from './transaction-batcher.js';
import type { Logger } from '../../ports/logger.js';
import type { TopicConnections } from '../state/topic-connections.js';

/** The result of one try. `call` names the call that failed. */
export type TransactionResult =
  | { readonly kind: 'committed' }
  /** Nothing was committed and the message is still owned, so the outcome can be retried in a new transaction. */
  | { readonly kind: 'not-published'; readonly failure: PublishFailure }
  /** Call `settleInTransaction` later to finish this transaction or begin another, depending on `pending`. */
  | { readonly kind: 'retrying-settlement'; readonly call: SettlementCall; readonly error: Error }
  /** The message will be redelivered, unless the transaction did commit. */
  | {
      readonly kind: 'awaiting-redelivery';
      readonly isAborted: boolean;
      /** Whether the redelivered message settles with this outcome, because only another input was at fault. */
      readonly keepsOutcome: boolean;
      readonly call: SettlementCall;
      readonly error: Error;
    };

const COMMITTED: TransactionResult = { kind: 'committed' };

/** A failed publish names its message, so a group is only halved. Other failures need a search for the culprit. */
const SUBGROUPS_AFTER_PUBLISH_FAILURE = 2;
const SUBGROUPS_AFTER_ACK_FAILURE = 8;
/** A handler has a backlog if this many inputs in a row are older than `BACKLOG_AGE_MS`. */
const BACKLOG_INPUT_COUNT = 200;
const BACKLOG_AGE_MS = 5_000;

export interface TransactionalSettlementOptions {
  readonly plan: HandlerPlan;
  readonly transactional: ResolvedTransactionalOptions;
  readonly runner: TransactionRunner;
  readonly subscription: Subscription;
  readonly registry: Pick<DeliveryRegistry, 'requestRedelivery'>;
  readonly logger: Logger;
  readonly connections: TopicConnections;
  readonly orderedNegativeAcks: Pick<OrderedNegativeAcks, 'acknowledging'> | undefined;
  readonly outgoingPublisher: Pick<OutgoingMessagePublisher, 'publishIn'>;
  readonly calls: TimedCalls;
  readonly telemetry: TelemetryHost;
  readonly clock: Clock;
}

interface TransactionMember extends TransactionGroupMember {
  readonly resolve: (end: TransactionResult) => void;
  readonly reject: (error: unknown) => void;
}

/** A member whose input is acknowledged in the transaction, or may be. */
interface AcknowledgedMember {
  readonly member: TransactionMember;
  readonly ack: TransactionalAck;
}

/** Inputs from one topic or partition whose acknowledgements have the same result. */
interface AckCall {
  readonly members: readonly TransactionMember[];
  /** The copy of each member's input that was acknowledged. */
  readonly ackedMessages: readonly ArrivedMessage[];
  readonly failure: Error | undefined;
}

export class TransactionalSettlement {
  readonly #options: TransactionalSettlementOptions;
  /** The input of a handler decides whether its transactions are scalable. */
  readonly #isScalable: boolean;
  /** Undefined if each input or batch has its own transaction. */
  readonly #groups: TransactionBatcher<TransactionMember> | undefined;
  #oldInputCount = 0;

  constructor(options: TransactionalSettlementOptions) {
    this.#options = options;
    this.#isScalable = options.plan.spec.topics.some(isScalableTopic);
    this.#groups = groupsTransactions(options.plan)
      ? new TransactionBatcher<TransactionMember>(options.plan.concurrency, (first, take) =>
          this.#runGroupTransaction(first, take),
        )
      : undefined;
  }

  /** The outgoing messages must be encoded. A retry resumes from the progress in `pending`. */
  settleInTransaction(record: DeliveryRecord, pending: PendingSettlement): Promise<TransactionResult> {
    if (this.#groups === undefined) this.#suggestGroupsOnBacklog(record);
    return new Promise((resolve, reject) => {
      const member: TransactionMember = { record, pendingSettlement: pending, resolve, reject };
      const ack = pending.transaction;
      if (ack !== undefined) this.#commitOrAbort(ack.transaction, ack.abortCause, [{ member, ack }]).catch(reject);
      else if (this.#groups === undefined) void this.#runGroupTransaction(member, () => [member]);
      else this.#groups.add(member);
    });
  }

  /** Like `settleInTransaction`, for members that commit together or not at all. @returns the result of each member. */
  settleTogether(
    batch: readonly TransactionGroupMember[],
    publish: (transaction: Transaction) => Promise<PublishFailure | undefined>,
  ): Promise<TransactionResult[]> {
    const members = batch.map((member) => ({ ...member, ...Promise.withResolvers<TransactionResult>() }));
    const results = Promise.all(members.map(({ promise }) => promise));
    return this.#runBatchTransaction(members, publish).then(() => results);
  }

  async #runBatchTransaction(
    members: readonly TransactionMember[],
    publish: (transaction: Transaction) => Promise<PublishFailure | undefined>,
  ): Promise<void> {
    const acknowledged = members.flatMap((member) => {
      const ack = member.pendingSettlement.transaction;
      return ack === undefined ? [] : { member, ack };
    });
    const open = acknowledged[0]?.ack;
    if (open !== undefined) return this.#commitOrAbort(open.transaction, open.abortCause, acknowledged);
    const transaction = await this.#begin(members);
    if (isError(transaction)) {
      resolveAllMembers(members, {
        kind: 'retrying-settlement',
        call: 'begin',
        error: transaction,
      });
      return;
    }
    const failure = await publish(transaction);
    if (failure === undefined) return this.#acknowledgeThenCommitOrAbort(transaction, members);
    await this.#abortBeforeAnyAck(transaction, members);
    resolveAllMembers(members, { kind: 'not-published', failure });
  }

  #suggestGroupsOnBacklog({ message }: DeliveryRecord): void {
    const { plan, logger, clock } = this.#options;
    if (this.#oldInputCount === BACKLOG_INPUT_COUNT) return;
    this.#oldInputCount = clock.now() - message.publishTimeMs < BACKLOG_AGE_MS ? 0 : this.#oldInputCount + 1;
    if (this.#oldInputCount === BACKLOG_INPUT_COUNT) {
      logger.info(
        'the handler has a backlog and commits one transaction per message; use "batch", or a "concurrency" above 1 without "group: false"',
        { handler: plan.name },
      );
    }
  }

  async #runGroupTransaction(first: TransactionMember, takeMembers: () => readonly TransactionMember[]): Promise<void> {
    const transaction = await this.#begin([first]);
    const members = takeMembers();
    try {
      if (isError(transaction)) {
        resolveAllMembers(members, {
          kind: 'retrying-settlement',
          call: 'begin',
          error: transaction,
        });
      } else if (members.length === 0) await this.#abortBeforeAnyAck(transaction, members);
      else if (await this.#publish(transaction, members)) {
        await this.#acknowledgeThenCommitOrAbort(transaction, members);
      }
    } catch (error) {
      for (const { reject } of members) reject(error);
    }
  }

  #begin(members: readonly TransactionMember[]): Promise<Transaction | Error> {
    const { runner, transactional } = this.#options;
    return runner.begin(transactional.timeoutMs, this.#isScalable, this.#observeFor(members)).catch(toError);
  }

  /** @returns false if the transaction is aborted. The members that were not at fault then get a new one at once. */
  async #publish(transaction: Transaction, members: readonly TransactionMember[]): Promise<boolean> {
    const { outgoingPublisher, transactional, clock } = this.#options;
    const unconfirmed = new Map<TransactionMember, Promise<PublishFailure | undefined>>();
    for (const member of members) {
      unconfirmed.set(member, outgoingPublisher.publishIn(transaction, member.pendingSettlement));
    }
    const published = Promise.all(
      Array.from(unconfirmed, async ([member, publishing]) => {
        if ((await publishing) === undefined) unconfirmed.delete(member);
      }),
    );
    // A publish can hang for longer than the transaction lives. The other members must not wait for it.
    await (members.length === 1
      ? published
      : endsWithin(clock, Promise.allSettled([published]), transactional.timeoutMs));
    if (unconfirmed.size === 0) return true;

    const discarded = this.#abortBeforeAnyAck(transaction, members);
    this.#groups?.splitGroupForRetry([...unconfirmed.keys()], SUBGROUPS_AFTER_PUBLISH_FAILURE);
    for (const [member, publishing] of unconfirmed) {
      Promise.all([publishing, discarded]).then(([failure]) => {
        if (failure === undefined) this.#groups?.add(member);
        else member.resolve({ kind: 'not-published', failure });
      }, member.reject);
    }
    const confirmed = members.filter((member) => !unconfirmed.has(member));
    this.#groups?.splitGroupForRetry(confirmed, SUBGROUPS_AFTER_PUBLISH_FAILURE);
    for (const member of confirmed) this.#groups?.add(member);
    return false;
  }

  /** Aborts a transaction that holds no acknowledgement, so the inputs are unaffected. */
  async #abortBeforeAnyAck(transaction: Transaction, members: readonly TransactionMember[]): Promise<void> {
    await this.#options.runner.end('abort', transaction, this.#observeFor(members));
  }

  async #acknowledgeThenCommitOrAbort(transaction: Transaction, members: readonly TransactionMember[]): Promise<void> {
    const byTopic = groupBy(members, ({ record }) => record.message.id.topic);
    const callsByTopic = await Promise.all([...byTopic.values()].map((part) => this.#acknowledge(transaction, part)));
    const ackCalls = callsByTopic.flatMap(splitByResult);
    const abortCause = ackCalls.find(({ failure }) => failure !== undefined)?.failure;
    for (const call of ackCalls) {
      if (call.failure !== undefined) this.#groups?.splitGroupForRetry(call.members, SUBGROUPS_AFTER_ACK_FAILURE);
    }

    const acknowledged = ackCalls
      .filter((call) => !canRetryWithoutRedelivery(call))
      .flatMap((call) => toAcknowledgedMembers(call, transaction, abortCause));
    if (acknowledged.length === 0) await this.#abortBeforeAnyAck(transaction, members);
    else await this.#commitOrAbort(transaction, abortCause, acknowledged);

    for (const call of ackCalls) {
      if (!canRetryWithoutRedelivery(call)) continue;
      // Another member may have caused a rejection, and waiting would not help.
      if (this.#groups !== undefined && members.length > 1 && isNonRetriable(call.failure)) {
        for (const member of call.members) this.#groups.add(member);
      } else {
        resolveAllMembers(call.members, {
          kind: 'retrying-settlement',
          call: 'acknowledge',
          error: call.failure,
        });
      }
    }
  }

  /** The last operation before the commit. Each topic or partition gets its own call, because each can fail alone. */
  async #acknowledge(transaction: Transaction, members: readonly TransactionMember[]): Promise<AckCall> {
    const { subscription, orderedNegativeAcks, telemetry, calls } = this.#options;
    const copies = members.map(({ record }) => record.message);
    const ids = copies.map(({ id }) => id);
    const observers = members.map(({ pendingSettlement }) => telemetry.startAcknowledge(pendingSettlement.observer));
    for (const id of ids) orderedNegativeAcks?.acknowledging(id);
    try {
      this.#checkStillOwnsPartition(copies);
      await calls.run(SETTLEMENT_CALL_DESCRIPTIONS.acknowledge, () => subscription.acknowledge(ids, { transaction }));
      for (const observer of observers) telemetry.done(observer);
      return { members, ackedMessages: copies, failure: undefined };
    } catch (error) {
      const failure = toError(error);
      for (const observer of observers) telemetry.failed(observer, failure);
      return { members, ackedMessages: copies, failure };
    }
  }

  /** The next worker may be running these messages, and a conflict would hold its partition until a timeout. */
  #checkStillOwnsPartition(messages: readonly ArrivedMessage[]): void {
    const { plan, connections } = this.#options;
    if (plan.ordering !== 'partition' || this.#isScalable) return;
    if (!messages.every((message) => connections.isConnected(message))) {
      throw new TransportError('CONNECTION_LOST', 'the partition may have moved to another worker', {
        retriable: true,
      });
    }
  }

  /** Commits, or aborts if an acknowledgement failed. The transaction stays in `pending` until it has ended. */
  async #commitOrAbort(
    transaction: Transaction,
    abortCause: Error | undefined,
    acknowledged: readonly AcknowledgedMember[],
  ): Promise<void> {
    for (const { member, ack } of acknowledged) member.pendingSettlement.transaction = ack;
    const members = acknowledged.map(({ member }) => member);
    const call = abortCause === undefined ? 'commit' : 'abort';
    const error = await this.#options.runner.end(call, transaction, this.#observeFor(members));
    // A smaller group may commit before its timeout.
    if (abortCause === undefined && error !== undefined && members.length > 1) {
      this.#groups?.splitGroupForRetry(members, SUBGROUPS_AFTER_PUBLISH_FAILURE);
    }
    for (const { member, ack } of acknowledged) {
      const end =
        abortCause === undefined
          ? this.#resultOfCommit(member.record, ack, error)
          : this.#resultOfAbort(member.record, ack, abortCause, error);
      if (end.kind !== 'retrying-settlement') member.pendingSettlement.transaction = undefined;
      member.resolve(end);
    }
  }

  #resultOfCommit(record: DeliveryRecord, ack: TransactionalAck, error: Error | undefined): TransactionResult {
    if (error === undefined) return COMMITTED;
    const failure = classifyCommitFailure(error, ack.mayBeCommitted);
    if (failure === 'unconfirmed') {
      ack.mayBeCommitted = true;
      return { kind: 'retrying-settlement', call: 'commit', error };
    }
    const isAborted = failure === 'aborted';
    return this.#ensureRedelivery(record, ack, { isAborted, call: 'commit', error });
  }

  #resultOfAbort(
    record: DeliveryRecord,
    ack: TransactionalAck,
    cause: Error,
    error: Error | undefined,
  ): TransactionResult {
    // No commit was requested, so an ended transaction must have been aborted.
    if (error !== undefined && !isNonRetriable(error)) {
      return { kind: 'retrying-settlement', call: 'abort', error };
    }
    return this.#ensureRedelivery(record, ack, { isAborted: true, call: 'acknowledge', error: cause });
  }

  /**
   * On Shared and Key_Shared, an abort redelivers the messages that the transaction has acknowledged. Other types, unknown
   * results and failed acknowledgements need a request. That is safe because an acknowledged message is not resent (S-22).
   */
  #ensureRedelivery(
    record: DeliveryRecord,
    { message, isHeldByTransaction, isAccepted }: TransactionalAck,
    { isAborted, ...why }: { readonly isAborted: boolean; readonly call: SettlementCall; readonly error: Error },
  ): TransactionResult {
    const { plan, registry } = this.#options;
    // An unrequested copy may belong to an acknowledged message. Run it only after a known abort.
    const isRedelivered = isAborted && record.message !== message;
    const isRedeliveredByBroker = isAborted && isHeldByTransaction && supportsIndividualRedelivery(plan.spec.type);
    const isConflict = isTransactionConflict(why.error);
    record.expectRedelivery(isRedelivered);
    if (!isRedelivered && !isRedeliveredByBroker) registry.requestRedelivery(record);
    // After its own conflict, the message may be committed by another transaction.
    const mayBeCommitted = !isAborted || (isConflict && !isAccepted);
    // One output of a batch may stand for several inputs, so a batch runs again.
    const keepsOutcome = isConflict && isAccepted && plan.batch === undefined;
    return { kind: 'awaiting-redelivery', isAborted: !mayBeCommitted, keepsOutcome, ...why };
  }

  /** One request is observed once, by the run of the first member. */
  #observeFor(members: readonly TransactionMember[]): ObserveTransactionCall {
    const { telemetry } = this.#options;
    return async (call, send) => {
      const observers = members
        .map(({ pendingSettlement }) => pendingSettlement.observer)
        .filter((observer) => observer !== undefined);
      const observed = telemetry.startTransaction(observers, call);
      try {
        const result = await send();
        telemetry.done(observed);
        return result;
      } catch (error) {
        telemetry.failed(observed, toError(error));
        throw error;
      }
    };
  }
}

function resolveAllMembers(members: readonly TransactionMember[], end: TransactionResult): void {
  for (const { resolve } of members) resolve(end);
}

/**
 * Separates the accepted inputs of a call from each rejected entry. The abort redelivers the accepted ones, possibly to
 * another worker. A retry from memory would conflict with that worker, and abort a group of its inputs in turn.
 */
function splitByResult(call: AckCall): readonly AckCall[] {
  const { members, ackedMessages, failure } = call;
  if (!(failure instanceof PartialConflictError)) return [call];
  const inputs = members.map((member, index) => ({ member, message: ackedMessages[index] ?? member.record.message }));
  const parts = groupBy(inputs, ({ message: { id } }) => (failure.wasRejected(id) ? entryKey(id) : 'accepted'));
  return [...parts.values()].map((part) => ({
    members: part.map(({ member }) => member),
    ackedMessages: part.map(({ message }) => message),
    failure: part.some(({ message }) => failure.wasRejected(message.id)) ? failure : undefined,
  }));
}

function toAcknowledgedMembers(
  { members, ackedMessages, failure }: AckCall,
  transaction: Transaction,
  abortCause: Error | undefined,
): readonly AcknowledgedMember[] {
  const isAccepted = failure === undefined;
  const isHeldByTransaction = isAccepted || isTransactionConflict(failure);
  return members.map((member, index) => {
    const message = ackedMessages[index] ?? member.record.message;
    return {
      member,
      ack: { transaction, message, abortCause, isAccepted, isHeldByTransaction, mayBeCommitted: false },
    };
  });
}

/**
 * Whether the call left its inputs with this worker, so that their outcomes can be retried in a new transaction. A
 * conflict rejects several inputs for the sake of one: those of a producer batch, or all that a transport sends in one
 * request. Pulsar would not redeliver the others, even on request.
 */
function canRetryWithoutRedelivery(call: AckCall): call is AckCall & { readonly failure: Error } {
  return isUnsentAckError(call.failure) || (call.members.length > 1 && isTransactionConflict(call.failure));
}

function isTransactionConflict(failure: Error | undefined): boolean {
  return failure !== undefined && isNonRetriable(failure) && failure.code === 'TRANSACTION_CONFLICT';
}

/** The acknowledgement never reached the broker, so ending the transaction will not redeliver the message. */
function isUnsentAckError(failure: Error | undefined): failure is TransportError {
  return failure instanceof TransportError && !failure.sent;
}
