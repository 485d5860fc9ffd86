// Reads a topic through a temporary subscription, because the embedded broker has only durable ones.
import type { EmbeddedBroker } from '../broker/embedded-broker.js';
import { catchIfPromise } from '../../core/base/errors.js';
import { comparePositions } from '../../core/client/entry-order.js';
import { compareMessageIds, type EntryPosition, type MessageId } from '../../core/message/message-id.js';
import type { ReceivedMessage } from '../../core/message/message.js';
import { READER_SUBSCRIPTION_PREFIX, type SubscriptionSpec } from '../../core/message/subscription-spec.js';
import { isNonPersistentTopic, partitionOf } from '../../core/message/topic-name.js';
import type { ReaderOptions, ReaderStart, SubscriptionState, TopicReader } from '../../ports/transport.js';
import type { EmbeddedSubscription } from './embedded-subscription.js';

const PREFETCH = 1_000;

export interface EmbeddedReaderDependencies {
  /** Must be open. */
  readonly broker: EmbeddedBroker;
  readonly subscribe: (spec: SubscriptionSpec) => Promise<EmbeddedSubscription>;
  /** Called at close. */
  readonly forget: (closed: EmbeddedReader) => void;
}

export class EmbeddedReader implements TopicReader {
  readonly #deps: EmbeddedReaderDependencies;
  readonly #subscriptionName: string;
  readonly #subscription: EmbeddedSubscription;
  readonly #lastReadByTopic = new Map<string, MessageId>();

  private constructor(deps: EmbeddedReaderDependencies, subscriptionName: string, subscription: EmbeddedSubscription) {
    this.#deps = deps;
    this.#subscriptionName = subscriptionName;
    this.#subscription = subscription;
  }

  /** @param nameSuffix ends the name of the subscription, which admits one reader. Unique by default. */
  static async open(
    deps: EmbeddedReaderDependencies,
    topic: string,
    start: ReaderStart,
    { readerName, deliverUnreadable, acceptsAnySchema }: ReaderOptions,
    nameSuffix: string = deps.broker.newProducerName(),
  ): Promise<EmbeddedReader> {
    const name = READER_SUBSCRIPTION_PREFIX + nameSuffix;
    // A reader that was killed may have left a subscription of this name.
    deleteUnusedSubscription(deps.broker, topic, name);
    const subscription = await deps.subscribe({
      topics: [topic],
      subscription: name,
      consumerName: readerName ?? name,
      type: 'exclusive',
      initialPosition: start === 'latest' ? 'latest' : 'earliest',
      prefetch: PREFETCH,
      deliverUnreadable,
      acceptsAnySchema,
    });
    const reader = new EmbeddedReader(deps, name, subscription);
    try {
      if (start instanceof Date) await subscription.seek(start);
      if (start === 'latest') await reader.#rewindToOpenTransactions();
      return reader;
    } catch (error) {
      await reader.close();
      throw error;
    }
  }

  async read(signal: AbortSignal): Promise<ReceivedMessage | undefined> {
    for (;;) {
      const message = await this.#subscription.receive(signal);
      if (message === undefined) return undefined;
      const { id } = message;
      catchIfPromise(this.#subscription.acknowledge([id]));
      // A lost acknowledgement repeats the message. The messages of a non-persistent topic all have the same id.
      const last = this.#lastReadByTopic.get(id.topic);
      if (last !== undefined && compareMessageIds(id, last) <= 0 && !isNonPersistentTopic(id.topic)) continue;
      this.#lastReadByTopic.set(id.topic, id);
      return message;
    }
  }

  async hasMessageAvailable(): Promise<boolean> {
    return !(await this.noteEnd())();
  }

  async noteEnd(): Promise<() => boolean> {
    const ends = this.#subscription
      .positions()
      .filter(
        ({ lastReadable, markDelete }) => lastReadable.entryId >= 0 && comparePositions(lastReadable, markDelete) > 0,
      );
    return () => ends.every(({ topic, lastReadable }) => this.#hasReadEntry(topic, lastReadable));
  }

  onState(report: (state: SubscriptionState) => void): void {
    this.#subscription.onState(report);
  }

  async close(): Promise<void> {
    const { broker, forget } = this.#deps;
    forget(this);
    await this.#subscription.close();
    if (broker.isOpen) {
      for (const topic of this.#subscription.topics()) deleteUnusedSubscription(broker, topic, this.#subscriptionName);
    }
  }

  #hasReadEntry(topic: string, entry: Omit<EntryPosition, 'partition'>): boolean {
    const last = this.#lastReadByTopic.get(topic);
    if (last === undefined) return false;
    const order = comparePositions(last, entry);
    return order > 0 || (order === 0 && last.batchIndex >= last.batchSize - 1);
  }

  /** The cursor starts after the messages that an open transaction holds back, although they are still to come. */
  async #rewindToOpenTransactions(): Promise<void> {
    for (const { topic, lastReadable, markDelete } of this.#subscription.positions()) {
      if (isNonPersistentTopic(topic) || comparePositions(lastReadable, markDelete) >= 0) continue;
      const next = { ledgerId: lastReadable.ledgerId, entryId: lastReadable.entryId + 1, batchIndex: -1, batchSize: 0 };
      await this.#subscription.seek({ ...next, topic, partition: partitionOf(topic) });
    }
  }
}

function deleteUnusedSubscription(broker: EmbeddedBroker, topic: string, name: string): void {
  // `partitionsOf` would create a topic that was deleted.
  const partitions = broker.hasTopic(topic)
    ? [topic]
    : broker.partitionCount(topic) > 0
      ? broker.partitionsOf(topic)
      : [];
  for (const partition of partitions) {
    if (broker.hasTopic(partition) && broker.stats(partition).subscriptions.get(name)?.consumers.length === 0) {
      broker.deleteSubscription(partition, name);
    }
  }
}
