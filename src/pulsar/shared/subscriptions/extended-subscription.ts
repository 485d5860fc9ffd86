// Adds the calls that the official client lacks: transactions, ordered nacks, backlog extents and the end of a topic.
import { groupIdsByTopic } from '../../../core/client/topic-parts.js';
import { checkMessageIdList, type MessageId } from '../../../core/message/message-id.js';
import { toError } from '../../../core/base/errors.js';
import type { BacklogExtent } from '../../../ports/backlog-browsing.js';
import type { InTransaction } from '../../../ports/transaction.js';
import { acknowledgeInTransaction } from '../transactions/acknowledge-in-transaction.js';
import { transactionFromOptions, type OpenTransaction } from '../transactions/open-transaction.js';
import { MultiTopicSubscription } from './multi-topic-subscription.js';
import type { TopicChannel } from './topic-channel.js';

export interface ExtendedChannel extends TopicChannel {
  /** Whether the topic was terminated and all of it is acknowledged. */
  readonly hasReachedEnd: boolean;
  /** Resolves once the acknowledgements are part of `transaction`. @param sending called just before the request. */
  acknowledgeInTransaction(transaction: OpenTransaction, ids: readonly MessageId[], sending: () => void): Promise<void>;
  acknowledgeCumulativeInTransaction(transaction: OpenTransaction, id: MessageId, sending: () => void): Promise<void>;
  /** See `Subscription`. Does nothing while it is disconnected, because the broker redelivers everything anyway. */
  negativeAcknowledgeOrdered(nacked: readonly MessageId[], returned: readonly MessageId[]): void;
  fetchBacklogExtent(): Promise<BacklogExtent>;
  fetchMarkDeletePosition(): Promise<Pick<MessageId, 'ledgerId' | 'entryId'> | undefined>;
}

export abstract class ExtendedSubscription extends MultiTopicSubscription<ExtendedChannel> {
  /** The broker or client whose transactions this subscription accepts. */
  protected abstract get transactionOwner(): object | undefined;

  /** Acknowledges messages, on commit if `options` has a transaction. */
  override acknowledge(ids: readonly MessageId[], options?: InTransaction): Promise<void> {
    if (options === undefined) return super.acknowledge(ids);
    try {
      const transaction = transactionFromOptions(options, this.transactionOwner);
      return transaction === undefined ? super.acknowledge(ids) : this.#acknowledgeInTransaction(transaction, ids);
    } catch (error) {
      return Promise.reject(toError(error));
    }
  }

  override async acknowledgeCumulative(id: MessageId, options?: InTransaction): Promise<void> {
    const transaction = transactionFromOptions(options, this.transactionOwner);
    if (transaction === undefined) return super.acknowledgeCumulative(id);
    return acknowledgeInTransaction(transaction, () => {
      const channel = this.cumulativeChannelOf(id);
      checkCanJoin(transaction, [channel]);
      return [(sending) => channel.acknowledgeCumulativeInTransaction(transaction, id, sending)];
    });
  }

  negativeAcknowledgeOrdered(nacked: readonly MessageId[], returned: readonly MessageId[]): void {
    const nackedByChannel = this.#groupSkippingRemovedTopics(nacked);
    const returnedByChannel = this.#groupSkippingRemovedTopics(returned);
    for (const channel of new Set([...nackedByChannel.keys(), ...returnedByChannel.keys()])) {
      channel.negativeAcknowledgeOrdered(nackedByChannel.get(channel) ?? [], returnedByChannel.get(channel) ?? []);
    }
  }

  /** The entry of a topic or partition up to which everything is acknowledged. */
  async markDeletePosition(topic: string): Promise<Pick<MessageId, 'ledgerId' | 'entryId'> | undefined> {
    return this.channels.get(topic)?.fetchMarkDeletePosition();
  }

  /** The last message and the number of unacknowledged entries of each topic or partition. */
  async backlogExtents(): Promise<ReadonlyMap<string, BacklogExtent>> {
    this.checkOpen();
    const extents = this.allChannels().map(async (one) => [one.topic, await one.fetchBacklogExtent()] as const);
    return new Map(await Promise.all(extents));
  }

  /** False while a pattern matches no topic. */
  hasTopics(): boolean {
    return this.channels.size > 0;
  }

  /** Whether all topics are terminated and fully acknowledged, so that no more messages will arrive. */
  hasReachedEnd(): boolean {
    return this.channels.size > 0 && this.allChannels().every((channel) => channel.hasReachedEnd);
  }

  /** A failure on one topic prevents the whole commit. */
  #acknowledgeInTransaction(transaction: OpenTransaction, ids: readonly MessageId[]): Promise<void> {
    return acknowledgeInTransaction(transaction, () => {
      this.checkOpen();
      const byChannel = groupIdsByTopic(ids, (id) => this.acknowledgingChannelOf(id));
      checkCanJoin(transaction, [...byChannel.keys()]);
      return [...byChannel].map(
        ([channel, own]) =>
          (sending) =>
            channel.acknowledgeInTransaction(transaction, own, sending),
      );
    });
  }

  #groupSkippingRemovedTopics(ids: readonly MessageId[]): Map<ExtendedChannel, MessageId[]> {
    checkMessageIdList(ids);
    return this.groupByChannel(ids.filter((id) => this.findChannel(id) !== undefined));
  }
}

/** Checks every topic before anything is sent, so that the consumer keeps all the messages of a rejected call. */
function checkCanJoin(transaction: OpenTransaction, channels: readonly TopicChannel[]): void {
  for (const { topic } of channels) transaction.checkTopicAllowed(topic);
  for (const channel of channels) channel.checkCanSettle();
}
