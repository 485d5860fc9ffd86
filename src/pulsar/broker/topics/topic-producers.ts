// A topic's producers: unique names (S-45), exclusive access and the queue waiting for it (G-14).
import { exclusiveProducerText, takenProducerNameText } from '../../../core/base/broker-texts.js';
import { producerBusy, producerFenced } from '../base/broker-errors.js';
import type { BrokerProducer } from './broker-producer.js';

export class TopicProducers {
  readonly #topic: string;
  /** By name. */
  readonly #connectedProducers = new Map<string, BrokerProducer>();
  /** The producer with exclusive access. */
  #exclusiveProducer: BrokerProducer | undefined;
  /** Producers waiting for exclusive access, in arrival order. There is no timeout. */
  #waitingProducers: BrokerProducer[] = [];

  /** @param topic full name, for errors. */
  constructor(topic: string) {
    this.#topic = topic;
  }

  get live(): readonly BrokerProducer[] {
    return [...this.#connectedProducers.values()];
  }

  /** Whether a producer of this name may publish. */
  has(name: string): boolean {
    return this.#connectedProducers.has(name);
  }

  /** The number of producers waiting for exclusive access. */
  get waiting(): number {
    return this.#waitingProducers.length;
  }

  /** Whether only one producer may publish. */
  get isExclusive(): boolean {
    return this.#exclusiveProducer !== undefined;
  }

  /**
   * Admits the producer, queues it in the `waiting` state, or rejects it.
   * @returns The producers that it fences. Shared producers may reconnect after it leaves.
   * @throws TransportError PRODUCER_BUSY, PRODUCER_FENCED.
   */
  attach(producer: BrokerProducer): readonly BrokerProducer[] {
    switch (producer.accessMode) {
      case 'shared':
        if (this.#hasExclusiveProducer) throw producerBusy(exclusiveProducerText(this.#topic));
        this.#attach(producer);
        return [];
      case 'exclusive':
        if (this.#hasExclusiveProducer) {
          throw producerFenced(exclusiveProducerText(this.#topic));
        }
        if (this.#connectedProducers.size > 0) {
          throw producerFenced(`topic "${this.#topic}" has existing shared producers`);
        }
        this.#attachExclusive(producer);
        return [];
      case 'wait-for-exclusive':
        if (this.#hasExclusiveProducer || this.#connectedProducers.size > 0) {
          producer.wait();
          this.#waitingProducers.push(producer);
        } else this.#attachExclusive(producer);
        return [];
      case 'exclusive-with-fencing': {
        const disconnected = this.#fenceAll();
        this.#attachExclusive(producer);
        return disconnected;
      }
    }
  }

  /** Removes a closed producer. Once none remain, admits and returns the one that has waited longest. */
  detach(producer: BrokerProducer): BrokerProducer | undefined {
    producer.setState('closed');
    this.#waitingProducers = this.#waitingProducers.filter((other) => other !== producer);
    if (this.#connectedProducers.get(producer.name) !== producer) return undefined;
    this.#connectedProducers.delete(producer.name);
    if (this.#exclusiveProducer === producer) this.#exclusiveProducer = undefined;
    if (this.#connectedProducers.size > 0) return undefined;
    const next = this.#waitingProducers.shift();
    if (next !== undefined) this.#attachExclusive(next);
    return next;
  }

  /** Disconnects all producers, which may then reconnect. @returns The producers, including waiting ones. */
  disconnectAll(): readonly BrokerProducer[] {
    const all = this.#removeAll();
    for (const producer of all) producer.setState('disconnected');
    return all;
  }

  get #hasExclusiveProducer(): boolean {
    return this.#exclusiveProducer !== undefined || this.#waitingProducers.length > 0;
  }

  /** Names are reserved on admission, so a waiting producer may have the same name as the active one. */
  #attach(producer: BrokerProducer): void {
    const { name } = producer;
    if (this.#connectedProducers.has(name)) {
      throw producerBusy(takenProducerNameText(name, this.#topic));
    }
    this.#connectedProducers.set(name, producer);
    producer.setState('attached');
  }

  #attachExclusive(producer: BrokerProducer): void {
    this.#attach(producer);
    this.#exclusiveProducer = producer;
  }

  /**
   * Fences the owner and waiting producers permanently. As on Pulsar 4.0.7, shared producers are only disconnected, and
   * are rejected until the topic is free.
   */
  #fenceAll(): readonly BrokerProducer[] {
    const all = this.#removeAll();
    for (const producer of all) producer.setState(producer.accessMode === 'shared' ? 'disconnected' : 'fenced');
    return all.filter(({ state }) => state === 'disconnected');
  }

  #removeAll(): readonly BrokerProducer[] {
    const all = [...this.#connectedProducers.values(), ...this.#waitingProducers.splice(0)];
    this.#connectedProducers.clear();
    this.#exclusiveProducer = undefined;
    return all;
  }
}
