// Reads a topic through a temporary subscription, because the embedded broker has only durable ones.
import type { EmbeddedBroker } from '../../broker/embedded-broker.js';
import type { ReceivedMessage } from '../../core/message/message.js';
import type { Subscription, TopicReader, Transport } from '../../ports/transport.js';

const SUBSCRIPTION_PREFIX = 'pulsework-reader-';
const PREFETCH = 1_000;

export class EmbeddedReader implements TopicReader {
  readonly #broker: EmbeddedBroker;
  readonly #topic: string;
  readonly #subscriptionName: string;
  readonly #subscription: Subscription;

  private constructor(broker: EmbeddedBroker, topic: string, subscriptionName: string, subscription: Subscription) {
    this.#broker = broker;
    this.#topic = topic;
    this.#subscriptionName = subscriptionName;
    this.#subscription = subscription;
  }

  /** @param broker must be open. */
  static async open(
    transport: Transport,
    broker: EmbeddedBroker,
    topic: string,
    start: 'earliest' | Date,
  ): Promise<EmbeddedReader> {
    // A crash leaves the subscriptions of its readers in a durable store, and one of them may have the new name.
    deleteUnusedSubscriptions(broker, topic);
    const name = SUBSCRIPTION_PREFIX + broker.newProducerName();
    const spec = { subscription: name, consumerName: name, type: 'exclusive', initialPosition: 'earliest' } as const;
    const subscription = await transport.subscribe({ ...spec, topics: [topic], prefetch: PREFETCH });
    const reader = new EmbeddedReader(broker, topic, name, subscription);
    if (start instanceof Date) await subscription.seek(start);
    return reader;
  }

  async read(signal: AbortSignal): Promise<ReceivedMessage | undefined> {
    const message = await this.#subscription.receive(signal);
    // A lost acknowledgement only repeats the message.
    if (message !== undefined) this.#subscription.acknowledge([message.id]).catch(() => undefined);
    return message;
  }

  async hasMessageAvailable(): Promise<boolean> {
    return (this.#broker.stats(this.#topic).subscriptions.get(this.#subscriptionName)?.backlog ?? 0) > 0;
  }

  async close(): Promise<void> {
    await this.#subscription.close();
    if (this.#broker.isOpen) deleteUnusedSubscriptions(this.#broker, this.#topic);
  }
}

function deleteUnusedSubscriptions(broker: EmbeddedBroker, topic: string): void {
  // `partitionsOf` would create a topic that was deleted.
  if (!broker.hasTopic(topic) && broker.partitionCount(topic) === 0) return;
  for (const partition of broker.partitionsOf(topic).filter((name) => broker.hasTopic(name)))
    for (const { name, consumers } of broker.stats(partition).subscriptions.values())
      if (name.startsWith(SUBSCRIPTION_PREFIX) && consumers.length === 0) broker.deleteSubscription(partition, name);
}
