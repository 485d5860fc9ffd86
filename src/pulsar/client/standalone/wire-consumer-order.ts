// Keeps key order on a wire consumer (PIP-493). Reports failures to the broker immediately, returns later messages of a
// failed key, and provides admission checks for applications with their own queues.
import type { ReceivedMessage } from '../../../core/message/message.js';
import { sameEntry, type MessageId } from '../../../core/message/message-id.js';
import type { Clock } from '../../../ports/clock.js';
import type { SubscriptionState } from '../../../ports/transport.js';
import { KeyGuards, type KeyedMessage } from '../../shared/redelivery/key-guards.js';
import { OrderedAdmission, type Admission } from '../../shared/redelivery/ordered-admission.js';
import type { ConsumerRedelivery } from './wire-consumer-redelivery.js';
import type { ReceiveQueueObserver } from '../../shared/subscriptions/multi-topic-subscription.js';
import type { WireSubscription } from '../consumer/wire-subscription.js';

export interface ConsumerKeyOrderingDependencies {
  readonly subscription: Pick<WireSubscription, 'negativeAcknowledgeOrdered' | 'queued'>;
  /** Notified of messages that this consumer no longer holds. */
  readonly redelivery: Pick<ConsumerRedelivery, 'redeliveryRequested' | 'discarded'>;
  readonly clock: Clock;
  /** Whether all messages are tracked, which `acquire` requires (K-51). */
  readonly hasAdmission: boolean;
}

export class ConsumerKeyOrdering implements ReceiveQueueObserver {
  readonly #deps: ConsumerKeyOrderingDependencies;
  readonly #keyGuards: KeyGuards;
  readonly #orderedAdmission: OrderedAdmission | undefined;
  /** Topics whose broker keeps the order of a key that failed. */
  readonly #orderedNackTopics = new Set<string>();

  constructor(deps: ConsumerKeyOrderingDependencies) {
    this.#deps = deps;
    this.#keyGuards = new KeyGuards(deps.clock);
    if (deps.hasAdmission) {
      this.#orderedAdmission = new OrderedAdmission({ giveBack: ({ id }) => this.#requestRedelivery([id]) });
    }
  }

  /** Whether there is no state for an acknowledgement to update. */
  get isIdle(): boolean {
    return this.#keyGuards.size === 0 && (this.#orderedAdmission?.isEmpty ?? true);
  }

  /**
   * Reports a failed message to the broker and returns the queued messages behind it. Its redelivery is
   * requested at `dueMs`. A message without a key, or nacked by id, blocks nothing.
   */
  failed(message: KeyedMessage, dueMs: number): void {
    const { id } = message;
    const delayMs = Math.max(0, dueMs - this.#deps.clock.now());
    let isGuarded = false;
    if (this.#orderedNackTopics.has(id.topic)) isGuarded = this.#keyGuards.add(message, delayMs);
    this.#orderedAdmission?.failed(id, isGuarded);
    if (!isGuarded) return;
    // Exclude the failed entry itself. Returning it would skip its retry delay.
    const isBehind = (queued: ReceivedMessage): boolean =>
      !sameEntry(queued.id, id) && this.#keyGuards.mustReturn(queued);
    const behind = this.#deps.subscription.queued(isBehind).map((queued) => queued.id);
    this.#deps.subscription.negativeAcknowledgeOrdered([id], behind);
    this.#deps.redelivery.redeliveryRequested(behind);
  }

  /** Call just before delivery. @returns true if the message was returned to the broker instead. */
  returnIfKeyBlocked(message: ReceivedMessage): boolean {
    if (!this.#keyGuards.mustReturn(message)) return false;
    this.#orderedAdmission?.onReturned(message.id);
    this.#requestRedelivery([message.id]);
    return true;
  }

  /** Unblocks keys as the acknowledgement is sent, because the broker's deliveries are in order from then on. */
  acknowledged(ids: readonly MessageId[]): void {
    for (const id of ids) {
      this.#keyGuards.acknowledged(id);
      this.#orderedAdmission?.acknowledged(id);
    }
  }

  /** Records a redelivery request. An id without a batch index covers the whole entry. */
  redeliveryRequested(ids: readonly MessageId[]): void {
    for (const id of ids) this.#orderedAdmission?.onRedeliveryRequested(id);
  }

  /** Returns undefined unless `hasAdmission` is set. */
  acquire(message: ReceivedMessage): Admission | undefined {
    const admission = this.#orderedAdmission?.acquire(message);
    if (admission?.outcome === 'returned' && this.#orderedAdmission?.hasLocalCopy(message.id) === false) {
      this.#deps.redelivery.discarded(message.id);
    }
    return admission;
  }

  arrived(messages: readonly ReceivedMessage[]): void {
    this.#orderedAdmission?.arrived(messages);
    const id = messages[0]?.id;
    if (id === undefined || id.batchIndex < 0 || this.#keyGuards.size === 0) return;
    const unacknowledged = messages.map((queued) => queued.id.batchIndex);
    this.#keyGuards.onRedelivered(id, unacknowledged);
  }

  dropped(messages: readonly ReceivedMessage[]): void {
    if (this.#orderedAdmission === undefined) return;
    for (const [at, { id }] of messages.entries()) {
      const before = messages[at - 1]?.id;
      if (before === undefined || !sameEntry(before, id)) this.#orderedAdmission.onReturned(id);
    }
  }

  stateChanged({ topic, connection, state, orderedNegativeAck = false }: SubscriptionState): void {
    if (state === 'lost') {
      this.#orderedNackTopics.delete(topic);
      this.#keyGuards.connectionLost(topic);
      this.#orderedAdmission?.connectionLost(topic);
      return;
    }
    if (orderedNegativeAck) this.#orderedNackTopics.add(topic);
    this.#orderedAdmission?.connected(topic, connection, orderedNegativeAck);
  }

  close(): void {
    this.#orderedNackTopics.clear();
    this.#keyGuards.clear();
    this.#orderedAdmission?.clear();
  }

  #requestRedelivery(ids: readonly MessageId[]): void {
    this.#deps.subscription.negativeAcknowledgeOrdered([], ids);
    this.#deps.redelivery.redeliveryRequested(ids);
  }
}
