// Broker-side producer state: name, access mode and permission to publish.
import type { AccessMode } from '../../core/message/access-mode.js';

export interface ProducerFacts {
  /** Unique among the live producers of the topic (S-45). */
  readonly name: string;
  readonly accessMode: AccessMode;
  /** Called when the broker closes the producer and allows it to reconnect. Never called inside a client's call. */
  readonly disconnected: () => void;
}

/** `waiting`: queued for exclusive access. `disconnected`: may reconnect. `fenced`: permanently replaced. */
export type ProducerState = 'attached' | 'waiting' | 'disconnected' | 'fenced' | 'closed';

export class BrokerProducer {
  readonly name: string;
  readonly accessMode: AccessMode;
  readonly #disconnected: () => void;
  state: ProducerState = 'attached';
  #admitted: Promise<void> | undefined;
  #admit: () => void = () => undefined;

  constructor({ name, accessMode, disconnected }: ProducerFacts) {
    this.name = name;
    this.accessMode = accessMode;
    this.#disconnected = disconnected;
  }

  /** Settles when the wait is over, whatever its end: `state` tells. Undefined for one that never waited. */
  get waited(): Promise<void> | undefined {
    return this.#admitted;
  }

  /** It goes in line. */
  wait(): void {
    this.state = 'waiting';
    this.#admitted = new Promise((resolve) => (this.#admit = resolve));
  }

  /** Changes the state. Use `tellDisconnected` to notify a disconnected producer. */
  become(state: ProducerState): void {
    this.state = state;
    if (state !== 'disconnected') this.#admit();
  }

  /**
   * Notifies the client from the broker's own task. Call it in queue order, so that producers reconnect in that order.
   */
  tellDisconnected(): void {
    this.#admit();
    this.#disconnected();
  }
}
