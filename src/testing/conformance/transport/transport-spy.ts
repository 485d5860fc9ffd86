// A transport wrapper that records calls in order. It can fail publishes and drop acknowledgements.
import { TransportError } from '../../../core/base/errors.js';
import type { Publisher, Subscription, Transport } from '../../../ports/transport.js';
import { overrideSubscription } from '../../faults/override-subscription.js';

export class TransportSpy {
  readonly transport: Transport;
  /** The observed calls. `published` is a receipt from the watched topic, and `failed` is an injected failure. */
  readonly recordedCalls: ('published' | 'failed' | 'acknowledged')[] = [];
  /** Publishers that were opened on the watched topic. */
  openedPublisherCount = 0;
  /** While true, publishes to the watched topic fail with a transient error. */
  shouldFailPublishes = false;
  /** While true, acknowledgements are silently dropped, as can happen without ack receipts. */
  shouldDropAcks = false;
  readonly #topic: string;

  /** @param topic full name of the topic to which publishes are watched. */
  constructor(inner: Transport, topic: string) {
    this.#topic = topic;
    this.transport = {
      name: inner.name,
      capabilities: inner.capabilities,
      clock: inner.clock,
      maxMessageBytes: inner.maxMessageBytes,
      subscribe: async (spec) => this.#wrapSubscription(await inner.subscribe(spec)),
      publisher: async (name, options) => this.#wrapPublisher(await inner.publisher(name, options)),
      observe: (observer) => inner.observe?.(observer),
      close: () => inner.close(),
      destroy: () => inner.destroy?.(),
    };
  }

  #wrapSubscription(inner: Subscription): Subscription {
    return overrideSubscription(inner, {
      acknowledge: async (ids) => {
        this.recordedCalls.push('acknowledged');
        if (!this.shouldDropAcks) await inner.acknowledge(ids);
      },
    });
  }

  #wrapPublisher(inner: Publisher): Publisher {
    if (inner.topic !== this.#topic) return inner;
    this.openedPublisherCount += 1;
    return {
      topic: inner.topic,
      nextSequenceId: () => inner.nextSequenceId(),
      publish: async (message, sequenceId) => {
        if (this.shouldFailPublishes) {
          this.recordedCalls.push('failed');
          throw new TransportError('CONNECTION_LOST', 'simulated publish failure', { retriable: true });
        }
        const receipt = await inner.publish(message, sequenceId);
        this.recordedCalls.push('published');
        return receipt;
      },
      close: () => inner.close(),
    };
  }
}
