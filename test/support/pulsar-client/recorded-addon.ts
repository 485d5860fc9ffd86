// Wraps the real addon to record how the adapter calls it.
import type { Consumer, ConsumerConfig, Producer, ProducerConfig } from 'pulsar-client';
import type { Addon } from './addon.js';

interface ConsumerRecord {
  /** The highest number of `receive()` calls that were pending at once. */
  mostPending: number;
  nacked: number;
}

export function recorded(addon: Addon) {
  const configs: (ConsumerConfig | ProducerConfig)[] = [];
  const consumers: ConsumerRecord[] = [];
  class Client extends addon.Client {
    override async subscribe(config: ConsumerConfig): Promise<Consumer> {
      // The search for leftover retries only counts messages.
      if (config.topicsPattern !== undefined) return super.subscribe(config);
      configs.push(config);
      const consumer = await super.subscribe(config);
      consumers.push(record(consumer));
      return consumer;
    }

    override createProducer(config: ProducerConfig): Promise<Producer> {
      configs.push(config);
      return super.createProducer(config);
    }
  }
  return { module: { ...addon, Client }, configs, consumers };
}

function record(consumer: Consumer): ConsumerRecord {
  const counts = { mostPending: 0, nacked: 0 };
  const receive = consumer.receive.bind(consumer);
  const nack = consumer.negativeAcknowledgeId.bind(consumer);
  let pending = 0;
  const counted: Partial<Consumer> = {
    receive: () => {
      pending += 1;
      counts.mostPending = Math.max(counts.mostPending, pending);
      return receive().finally(() => (pending -= 1));
    },
    negativeAcknowledgeId: (id) => {
      counts.nacked += 1;
      nack(id);
    },
  };
  // The addon's methods are read-only, so they cannot be assigned.
  Object.defineProperties(consumer, Object.getOwnPropertyDescriptors(counted));
  return counts;
}
