// The producers: plain clients that publish orders and payments, and repeat each one until a cluster confirms it.
import { setTimeout as sleep } from 'node:timers/promises';
import type { Publisher } from 'pulsework';
import type { WireClient } from 'pulsework/wire';
import { connectTo, type Cluster } from './cluster.js';

export abstract class Customers {
  protected readonly random: () => number;
  readonly #namespace: string;
  readonly #publisherByTopic: Map<string, Promise<Publisher>> = new Map();
  readonly #customers: Promise<void>[] = [];
  #client: WireClient | undefined;
  #timer: NodeJS.Timeout | undefined;
  #isClosed = false;

  constructor(namespace: string, random: () => number) {
    this.#namespace = namespace;
    this.random = random;
  }

  /** With a cluster that is gone, the old client rejects its pending messages, which then go to the new one. */
  moveTo(cluster: Cluster): void {
    void this.#client?.close().catch(() => undefined);
    this.#client = connectTo(cluster);
    this.#publisherByTopic.clear();
  }

  start(): void {
    this.#timer = setInterval(() => this.#customers.push(this.orderAndPay(this.#customers.length)), 400);
  }

  /** Resolves once every order that has begun is confirmed, with its payments. */
  async finish(): Promise<void> {
    clearInterval(this.#timer);
    await Promise.all(this.#customers);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    clearInterval(this.#timer);
    await this.#client?.close();
  }

  async publish(name: string, key: string, value: unknown, deliverAtMs?: number): Promise<void> {
    const message = { payload: Buffer.from(JSON.stringify(value)), key, properties: {}, deliverAtMs };
    while (!this.#isClosed) {
      const opening = this.#publisherOf(name);
      try {
        const publisher = await opening;
        await publisher.publish(message, publisher.nextSequenceId());
        return;
      } catch {
        if (this.#publisherByTopic.get(name) === opening) this.#publisherByTopic.delete(name);
        await sleep(1_000);
      }
    }
  }

  #publisherOf(name: string): Promise<Publisher> {
    const topic = `persistent://${this.#namespace}/${name}`;
    const opening = this.#publisherByTopic.get(name) ?? this.#client!.publisher(topic, { batching: false });
    this.#publisherByTopic.set(name, opening);
    return opening;
  }

  protected abstract orderAndPay(number: number): Promise<void>;
}
