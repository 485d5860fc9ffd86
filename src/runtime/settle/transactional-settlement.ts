// Publishes outgoing messages and acknowledges their source in one transaction. A failure before the acknowledgement is
// sent (`TransportError.sent`) retries the same outcome in a new transaction. After that, an abort causes redelivery.
import { TransportError, containRejection, toError, isError, type ErrorCode } from '../../core/base/errors.js';
import type { OutgoingMessage } from '../../core/message/topic.js';
import { redeliversSingly } from '../../core/message/subscription-spec.js';
import type { TransactionCall } from '../../ports/telemetry.js';
import type { Transaction } from '../../ports/transaction.js';
import type { Subscription, Transport } from '../../ports/transport.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import type { DeliveryRegistry } from '../state/delivery-registry.js';
import type { FollowUps } from './follow-ups.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import type { OrderedNegativeAcks } from '../state/ordered-negative-acks.js';
import type { TransactionalAck, PendingSettlement } from '../state/pending-settlement.js';
import type { PortCalls } from '../base/port-calls.js';
import type { PublishFailure } from '../base/publish-failure.js';
import type { TelemetryHost } from '../hooks/telemetry-host.js';

/** The result of one try. `call` names the call that failed. */
export type TransactionEnd =
  | { readonly kind: 'committed' }
  /** Nothing was committed and the message is still owned, so the outcome can be retried in a new transaction. */
  | { readonly kind: 'not-published'; readonly failure: PublishFailure }
  /** Call `perform` later to finish this transaction or begin another, depending on `pending`. */
  | { readonly kind: 'retrying-settlement'; readonly call: string; readonly error: Error }
  /** The message will be redelivered, unless the transaction did commit. */
  | {
      readonly kind: 'awaiting-redelivery';
      readonly call: string;
      readonly error: Error;
      readonly isRedelivered: boolean;
    };

/** On the first commit these codes mean aborted. On a retry they only mean that the transaction has ended. */
const NOT_COMMITTED: readonly ErrorCode[] = ['TRANSACTION_ABORTED', 'TRANSACTION_ENDED'];

const ACKNOWLEDGING = 'acknowledging';
const CALL_DESCRIPTIONS: Readonly<Record<TransactionCall, string>> = {
  begin: 'beginning a transaction',
  commit: 'committing a transaction',
  abort: 'aborting a transaction',
};

export interface TransactionalSettlementOptions {
  readonly plan: HandlerPlan;
  readonly transport: Pick<Transport, 'newTransaction'>;
  readonly subscription: Subscription;
  readonly registry: Pick<DeliveryRegistry, 'requestRedelivery'>;
  readonly orderedNegativeAcks: Pick<OrderedNegativeAcks, 'acknowledging'> | undefined;
  readonly followUps: Pick<FollowUps, 'encode' | 'publishIn'>;
  readonly calls: PortCalls;
  readonly telemetry: TelemetryHost;
}

export class TransactionalSettlement {
  readonly #options: TransactionalSettlementOptions;

  constructor(options: TransactionalSettlementOptions) {
    this.#options = options;
  }

  /** Never rejects. A retry resumes from the progress in `pending`. */
  async perform(
    record: DeliveryRecord,
    messages: readonly OutgoingMessage[],
    pending: PendingSettlement,
  ): Promise<TransactionEnd> {
    if (pending.transaction !== undefined) return this.#end(record, pending, pending.transaction);

    const encodingFailure = await this.#options.followUps.encode(record, messages, pending);
    if (encodingFailure !== undefined) return { kind: 'not-published', failure: encodingFailure };

    const transaction = await this.#begin(pending);
    if (isError(transaction)) return { kind: 'retrying-settlement', call: CALL_DESCRIPTIONS.begin, error: transaction };

    const failure = await this.#options.followUps.publishIn(transaction, pending);
    if (failure !== undefined) {
      await this.#discard(transaction, pending);
      return { kind: 'not-published', failure };
    }

    const acknowledged = await this.#acknowledge(record, transaction, pending);
    if (isNotSent(acknowledged.failure)) {
      await this.#discard(transaction, pending);
      return { kind: 'retrying-settlement', call: ACKNOWLEDGING, error: acknowledged.failure };
    }
    return this.#end(record, pending, acknowledged);
  }

  async #begin(pending: PendingSettlement): Promise<Transaction | Error> {
    const { transport, plan } = this.#options;
    let beginning: Promise<Transaction> | undefined;
    const begin = (): Promise<Transaction> => {
      if (transport.newTransaction === undefined) throw new Error('the transport does not support transactions');
      return (beginning = transport.newTransaction({ timeoutMs: plan.transactional?.timeoutMs }));
    };
    try {
      return await this.#call('begin', pending, begin);
    } catch (error) {
      // Abort a transaction that begins after the timeout, so that consumers do not wait for it.
      containRejection(beginning?.then((late) => late.abort()));
      return toError(error);
    }
  }

  /** Aborts a transaction that holds no acknowledgement, so the source message is unaffected. */
  async #discard(transaction: Transaction, pending: PendingSettlement): Promise<void> {
    // If this fails, the broker aborts the transaction when it times out.
    await this.#call('abort', pending, () => transaction.abort()).catch(() => undefined);
  }

  /** The last operation before the commit. A cumulative acknowledgement would include unrelated messages. */
  async #acknowledge(
    record: DeliveryRecord,
    transaction: Transaction,
    pending: PendingSettlement,
  ): Promise<TransactionalAck> {
    const { subscription, orderedNegativeAcks, telemetry, calls } = this.#options;
    const { message: copy } = record;
    const observed = telemetry.startAcknowledge(pending.observer);
    orderedNegativeAcks?.acknowledging(copy.id);
    try {
      await calls.run(ACKNOWLEDGING, () => subscription.acknowledge([copy.id], { transaction }));
      telemetry.done(observed);
      return { transaction, message: copy, failure: undefined, mayBeCommitted: false };
    } catch (error) {
      const failure = toError(error);
      telemetry.failed(observed, failure);
      return { transaction, message: copy, failure, mayBeCommitted: false };
    }
  }

  /** Commits, or aborts if the acknowledgement failed. The transaction stays in `pending` until it has ended. */
  async #end(record: DeliveryRecord, pending: PendingSettlement, open: TransactionalAck): Promise<TransactionEnd> {
    pending.transaction = open;
    const end =
      open.failure === undefined
        ? await this.#commit(record, pending, open)
        : await this.#abort(record, pending, open, open.failure);
    if (end.kind !== 'retrying-settlement') pending.transaction = undefined;
    return end;
  }

  async #commit(record: DeliveryRecord, pending: PendingSettlement, open: TransactionalAck): Promise<TransactionEnd> {
    try {
      await this.#call('commit', pending, () => open.transaction.commit());
      return { kind: 'committed' };
    } catch (thrown) {
      const error = toError(thrown);
      // The commit succeeded and only the response was lost.
      if (open.transaction.state === 'committed') return { kind: 'committed' };
      if (!isNonRetriable(error)) {
        open.mayBeCommitted = true;
        return { kind: 'retrying-settlement', call: CALL_DESCRIPTIONS.commit, error };
      }
      const isAborted = !open.mayBeCommitted && NOT_COMMITTED.includes(error.code);
      return this.#expectRedelivery(record, open, { isAborted, call: CALL_DESCRIPTIONS.commit, error });
    }
  }

  async #abort(
    record: DeliveryRecord,
    pending: PendingSettlement,
    open: TransactionalAck,
    failure: Error,
  ): Promise<TransactionEnd> {
    try {
      await this.#call('abort', pending, () => open.transaction.abort());
    } catch (thrown) {
      const error = toError(thrown);
      // No commit was requested, so an ended transaction must have been aborted.
      if (!isNonRetriable(error)) return { kind: 'retrying-settlement', call: CALL_DESCRIPTIONS.abort, error };
    }
    return this.#expectRedelivery(record, open, { isAborted: true, call: ACKNOWLEDGING, error: failure });
  }

  /**
   * On Shared and Key_Shared, an abort redelivers the messages that the transaction has acknowledged. Other types, unknown
   * results and failed acknowledgements need a request. That is safe because an acknowledged message is not resent (S-22).
   */
  #expectRedelivery(
    record: DeliveryRecord,
    { message, failure }: TransactionalAck,
    { isAborted, ...why }: { readonly isAborted: boolean; readonly call: string; readonly error: Error },
  ): TransactionEnd {
    const { plan, registry } = this.#options;
    // An unrequested copy may belong to an acknowledged message. Run it only after a known abort.
    const isRedelivered = isAborted && record.message !== message;
    // This transaction holds the message, or another one does after a conflict.
    const isHeldByTransaction =
      failure === undefined || (isNonRetriable(failure) && failure.code === 'TRANSACTION_CONFLICT');
    const isRedeliveredByBroker = isAborted && isHeldByTransaction && redeliversSingly(plan.spec.type);
    if (!isRedelivered && !isRedeliveredByBroker) registry.requestRedelivery(record);
    return { kind: 'awaiting-redelivery', isRedelivered, ...why };
  }

  async #call<T>(call: TransactionCall, { observer }: PendingSettlement, run: () => Promise<T>): Promise<T> {
    const { calls, telemetry } = this.#options;
    const observed = telemetry.startTransaction(observer, call);
    try {
      const result = await calls.run(CALL_DESCRIPTIONS[call], run);
      telemetry.done(observed);
      return result;
    } catch (error) {
      telemetry.failed(observed, toError(error));
      throw error;
    }
  }
}

/** The acknowledgement never reached the broker, so ending the transaction will not redeliver the message. */
function isNotSent(failure: Error | undefined): failure is TransportError {
  return failure instanceof TransportError && !failure.sent;
}

/** Whether a retry cannot help. */
function isNonRetriable(error: Error): error is TransportError {
  return error instanceof TransportError && !error.retriable;
}
