// The standalone consumer: a subscription plus negative acknowledgement backoff (PIP-106) and an ack timeout. The
// runtime manages its own delays and uses `WireSubscription` directly.
import { toDate, type PointInTime } from '../../../core/base/temporal.js';
import { invalidAbortSignalError } from '../../../core/client/receive-queue.js';
import type { DelayedDeliveryBuffer } from './delayed-delivery-buffer.js';
import { PulseworkError, TransportError } from '../../../core/base/errors.js';
import type { ReceivedMessage } from '../../../core/message/message.js';
import { checkMessageId, type MessageId } from '../../../core/message/message-id.js';
import { StateListener } from '../../../core/client/state-listener.js';
import type { Subscription, SubscriptionState } from '../../../ports/transport.js';
import type { Admission } from '../../shared/redelivery/ordered-admission.js';
import { checkBeforeSending, transactionFromOptions } from '../../shared/transactions/open-transaction.js';
import type { ConsumerKeyOrdering } from './wire-consumer-order.js';
import type { ConsumerRedelivery, NackedDelivery } from './wire-consumer-redelivery.js';
import type { SeekTarget } from '../../../core/client/topic-parts.js';
import type { InTransaction } from '../../../ports/transaction.js';
import type { WireSubscription } from '../consumer/wire-subscription.js';

export type { Admission, ReturnReason } from '../../shared/redelivery/ordered-admission.js';

export interface WireConsumerDependencies {
  readonly redelivery: ConsumerRedelivery;
  /** Undefined if ordered negative acknowledgements are disabled. */
  readonly order: ConsumerKeyOrdering | undefined;
  /** Undefined unless the client delays messages. */
  readonly early: DelayedDeliveryBuffer | undefined;
  /** Called once at close. */
  readonly forget: (closed: WireConsumer) => void;
}

export class WireConsumer implements Subscription {
  readonly #subscription: WireSubscription;
  readonly #redelivery: ConsumerRedelivery;
  readonly #keyOrdering: ConsumerKeyOrdering | undefined;
  readonly #delayedMessages: DelayedDeliveryBuffer | undefined;
  readonly #onClosed: (closed: WireConsumer) => void;
  readonly #stateListener = new StateListener<SubscriptionState>();
  #closed = false;

  constructor(subscription: WireSubscription, { redelivery, order, early, forget }: WireConsumerDependencies) {
    this.#subscription = subscription;
    this.#redelivery = redelivery;
    this.#keyOrdering = order;
    this.#delayedMessages = early;
    this.#onClosed = forget;
    if (order !== undefined) subscription.watchMessages(order);
    subscription.onState((state) => this.#onStateChanged(state));
  }

  /**
   * Waits for the next message. Returns undefined after `close()` or when `signal` aborts. Do not call concurrently.
   */
  receive(signal: AbortSignal): Promise<ReceivedMessage | undefined> {
    const next = this.#receiveNext(signal);
    return this.#keyOrdering === undefined && !this.#redelivery.tracksDeliveries ? next : this.#deliver(next, signal);
  }

  /**
   * Schedules redelivery after `negativeAckBackoff`, or else `negativeAckRedeliveryDelayMs`, and returns immediately.
   * Acknowledging the message before then cancels the redelivery.
   *
   * All unacknowledged messages of the same producer batch are redelivered together. On Exclusive and Failover,
   * every unacknowledged message is. After a disconnect or `close()`, the broker redelivers without the delay.
   * The call does nothing if the topic was deleted.
   *
   * On Key_Shared with `orderedNegativeAck`, the broker is notified immediately, and later messages of the key wait
   * until this one is acknowledged. This excludes chunked messages and messages without a key.
   * @throws PulseworkError MESSAGE_ID_INVALID if the message is not from this subscription.
   */
  negativeAcknowledge(message: NackedDelivery): void {
    if (this.#closed) return;
    const { id } = (message as NackedDelivery | null | undefined) ?? {};
    if (!this.#subscription.readsTopicOf(id as MessageId)) return;
    const dueMs = this.#redelivery.negativeAcknowledge(message);
    if (dueMs !== undefined) this.#keyOrdering?.failed(message, dueMs);
  }

  /**
   * Like `negativeAcknowledge`, given only an id. The delay is always `negativeAckRedeliveryDelayMs`. Later
   * messages of the same key are not held back, regardless of `orderedNegativeAck`.
   * @throws PulseworkError MESSAGE_ID_INVALID if the id is not from this subscription.
   */
  negativeAcknowledgeId(id: MessageId): void {
    this.negativeAcknowledge({ id });
  }

  /**
   * Checks whether `message` can be processed now without breaking key order. Use it if you queue received messages
   * yourself. Call it once per message, in receive order, just before processing. Settle each message before you check
   * the next one of its key. A transactional acknowledgement settles a message on commit.
   *
   * Only the earliest unacknowledged message of a key is admitted. Discard a returned message: the broker redelivers it
   * without raising its count. Messages from an earlier connection are always returned. Order is not guaranteed
   * on a broker without support.
   * @throws PulseworkError ILLEGAL_STATE unless `orderedProcessingAdmission` is set; MESSAGE_ID_INVALID for a message
   * from another topic.
   */
  acquireForOrderedProcessing(message: ReceivedMessage): Admission {
    const { id } = (message as ReceivedMessage | null | undefined) ?? {};
    checkMessageId(id as MessageId);
    if (!this.#closed) this.#subscription.readsTopicOf(id as MessageId);
    const admission = this.#keyOrdering?.acquire(message);
    if (admission !== undefined) return admission;
    const text = 'acquireForOrderedProcessing() needs the consumer option "orderedProcessingAdmission"';
    throw new PulseworkError('ILLEGAL_STATE', text);
  }

  /**
   * Acknowledges messages and resolves when the broker confirms. Their pending redeliveries are cancelled immediately;
   * the rest of their batch is unaffected. If the call fails, acknowledge or negatively acknowledge them again.
   * @param options with `{ transaction }`, resolves once the acknowledgements are part of it. The messages are withheld
   * while it is open, acknowledged on commit and redelivered on abort. Using one message in two transactions is a
   * conflict. A plain acknowledgement made meanwhile holds regardless of the outcome.
   * @throws TransportError CONNECTION_LOST (retriable), ALREADY_CLOSED, TRANSACTION_CONFLICT, TRANSACTION_ENDED;
   * PulseworkError MESSAGE_ID_INVALID.
   */
  acknowledge(ids: readonly MessageId[], options?: InTransaction): Promise<void> {
    const isIdle = this.#redelivery.isIdle && (this.#keyOrdering?.isIdle ?? true);
    return isIdle ? this.#subscription.acknowledge(ids, options) : this.#acknowledge(ids, options);
  }

  /**
   * Acknowledges all messages up to and including `id`.
   * @param options with `{ transaction }`, takes effect on commit. Only one transaction at a time may hold a cumulative
   * acknowledgement. An abort redelivers nothing; call `redeliver` to receive the messages again.
   * @throws TransportError NOT_SUPPORTED on Shared and Key_Shared; NOT_ALLOWED if the client is delaying an earlier message.
   */
  async acknowledgeCumulative(id: MessageId, options?: InTransaction): Promise<void> {
    checkBeforeSending(options, () => this.#checkCumulativeAck(id));
    this.#redelivery.acknowledgedThrough(id);
    await this.#subscription.acknowledgeCumulative(id, options);
  }

  #checkCumulativeAck(id: MessageId): void {
    this.#subscription.checkCumulative(id);
    if (this.#delayedMessages?.hasBefore(id) === true) {
      const text =
        'a cumulative acknowledgement would include a delayed message that is not due yet; acknowledge individually';
      throw new TransportError('NOT_ALLOWED', text, { retriable: false });
    }
  }

  /** Requests redelivery now and cancels any pending delay for these entries. See `Subscription.redeliver`. */
  async redeliver(ids: readonly MessageId[]): Promise<void> {
    await this.#subscription.redeliver(ids);
    if (ids.length === 0) return;
    this.#redelivery.redeliveryRequested(ids);
    this.#keyOrdering?.redeliveryRequested(ids.map((id) => ({ ...id, batchIndex: -1 })));
  }

  pause(): void {
    this.#subscription.pause();
  }

  resume(): void {
    this.#subscription.resume();
  }

  seek(to: SeekTarget | PointInTime): Promise<void> {
    return this.#subscription.seek(toDate(to));
  }

  /**
   * Returns the last message id of each topic or partition, keyed by full name. An empty topic maps to undefined.
   * @throws TransportError CONNECTION_LOST (retriable), ALREADY_CLOSED.
   */
  lastMessageIds(): Promise<ReadonlyMap<string, MessageId | undefined>> {
    return this.#subscription.lastMessageIds();
  }

  /** The full names of the subscribed topics, with each partition listed separately. */
  topics(): readonly string[] {
    return this.#subscription.topics();
  }

  /** Whether all topics are terminated and fully acknowledged, so that no more messages will arrive. */
  hasReachedEnd(): boolean {
    return this.#subscription.hasReachedEnd();
  }

  onState(report: (state: SubscriptionState) => void): void {
    this.#stateListener.listen(report, this.#subscription.states());
  }

  /**
   * Closes the consumer. The broker redelivers unsettled messages immediately, skipping pending delays and without
   * raising their redelivery count.
   */
  async close(): Promise<void> {
    this.#closed = true;
    this.#keyOrdering?.close();
    this.#onClosed(this);
    await Promise.all([this.#redelivery.close(), this.#subscription.close()]);
  }

  #receiveNext(signal: AbortSignal): Promise<ReceivedMessage | undefined> {
    if (this.#delayedMessages === undefined || invalidAbortSignalError(signal) !== undefined) {
      return this.#subscription.receive(signal);
    }
    return this.#delayedMessages.next((interruption) => this.#subscription.receive(interruption), signal);
  }

  #tryRedeliverOrDeadLetter(message: ReceivedMessage): boolean {
    return this.#keyOrdering?.returnIfKeyBlocked(message) === true || this.#redelivery.deadLetterIfOverLimit(message);
  }

  async #deliver(
    first: Promise<ReceivedMessage | undefined>,
    signal: AbortSignal,
  ): Promise<ReceivedMessage | undefined> {
    let message = await first;
    while (message !== undefined && this.#tryRedeliverOrDeadLetter(message)) message = await this.#receiveNext(signal);
    if (message !== undefined) this.#redelivery.delivered(message);
    return message;
  }

  async #acknowledge(ids: readonly MessageId[], options?: InTransaction): Promise<void> {
    // Validate first, so that an invalid id fails the call before any timer is cancelled.
    checkBeforeSending(options, () => this.#subscription.checkIds(ids));
    this.#redelivery.acknowledged(ids);
    const receipt = this.#subscription.acknowledge(ids, options);
    this.#unblockKeys(ids, options);
    await receipt;
  }

  /** Unblocks keys synchronously. Waiting for the receipt would bounce the messages that the broker sends next. */
  #unblockKeys(ids: readonly MessageId[], options: InTransaction | undefined): void {
    if (this.#keyOrdering === undefined) return;
    const transaction = transactionFromOptions(options);
    if (transaction === undefined) return this.#keyOrdering.acknowledged(ids);
    // Keys stay blocked until the commit, because an abort redelivers these messages.
    transaction.addOutcomeListener({
      onCommitted: () => this.#keyOrdering?.acknowledged(ids),
      onAborted: () => undefined,
    });
  }

  #onStateChanged(state: SubscriptionState): void {
    this.#redelivery.stateChanged(state);
    this.#keyOrdering?.stateChanged(state);
    this.#stateListener.notify(state);
  }
}
