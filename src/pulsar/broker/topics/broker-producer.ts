// Broker-side producer state: name, access mode and permission to publish.
import type { AccessMode } from '../../../core/message/access-mode.js';

export interface ProducerSettings {
  /** Unique among the live producers of the topic (S-45). */
  readonly name: string;
  readonly accessMode: AccessMode;
  /** Called when the broker closes the producer and it may reconnect. Never called during a call from the client. */
  readonly disconnected: () => void;
}

/** `waiting`: queued for exclusive access. `disconnected`: may reconnect. `fenced`: permanently replaced. */
export type ProducerState = 'attached' | 'waiting' | 'disconnected' | 'fenced' | 'closed';

export class BrokerProducer {
  readonly name: string;
  readonly accessMode: AccessMode;
  readonly #onDisconnected: () => void;
  state: ProducerState = 'attached';
  /** The highest sequence id that deduplication had recorded for the name when the producer was admitted, or -1. */
  lastSequenceId = -1;
  #exclusiveAccessDeferred: PromiseWithResolvers<void> | undefined;

  constructor({ name, accessMode, disconnected }: ProducerSettings) {
    this.name = name;
    this.accessMode = accessMode;
    this.#onDisconnected = disconnected;
  }

  /** Settles when the wait for exclusive access ends. Check `state` for the result. Undefined if there was no wait. */
  get accessWait(): Promise<void> | undefined {
    return this.#exclusiveAccessDeferred?.promise;
  }

  /** Starts waiting for exclusive access. */
  wait(): void {
    this.state = 'waiting';
    this.#exclusiveAccessDeferred = Promise.withResolvers<void>();
  }

  /** Changes the state and ends any wait. A disconnected producer is notified later by `notifyDisconnected`. */
  setState(state: ProducerState): void {
    this.state = state;
    if (state !== 'disconnected') this.#exclusiveAccessDeferred?.resolve();
  }

  /** Called in the broker's turn, in admission order, so that producers reconnect in the same order. */
  notifyDisconnected(): void {
    this.#exclusiveAccessDeferred?.resolve();
    this.#onDisconnected();
  }
}
