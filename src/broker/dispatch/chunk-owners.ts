// On Shared subscriptions, pins all chunks of a message to the consumer that received the first (G-10). Chunks waiting
// for that consumer are queued here to avoid rescanning them.
import type { BrokerConsumer } from './broker-consumer.js';
import type { ChunkOrigin, Entry } from '../log/entry.js';
import { PositionSet } from '../base/position-set.js';

export class ChunkOwners {
  /** The consumer of each message whose first chunk was sent and whose last chunk was not. */
  readonly #owners = new Map<string, BrokerConsumer>();
  /** Queues of consumers that cannot receive yet. No queue is empty. */
  readonly #waitingChunksByConsumer = new Map<BrokerConsumer, PositionSet>();
  #size = 0;

  /** The number of waiting chunks. */
  get size(): number {
    return this.#size;
  }

  /** The consumers for which chunks wait. */
  awaitedConsumers(): readonly BrokerConsumer[] {
    return [...this.#waitingChunksByConsumer.keys()];
  }

  /**
   * Chooses the consumer for an entry. If the first chunk is already acknowledged, any consumer may receive the rest.
   * Pulsar 4.0 instead blocks the subscription until all consumers leave, which later versions fix.
   * @param consumer The next consumer in the rotation.
   */
  ownerOf(entry: Entry, chunk: ChunkOrigin, consumer: BrokerConsumer): BrokerConsumer {
    const message = chunkedMessageKey(entry, chunk);
    const known = this.#owners.get(message);
    if (known !== undefined) return known;
    if (chunk.index === 0) this.#owners.set(message, consumer);
    return consumer;
  }

  onChunkSent(entry: Entry, chunk: ChunkOrigin): void {
    if (chunk.index === chunk.count - 1) this.#owners.delete(chunkedMessageKey(entry, chunk));
  }

  queueChunk(consumer: BrokerConsumer, position: number): void {
    const waiting = this.#waitingChunksByConsumer.get(consumer) ?? new PositionSet();
    this.#waitingChunksByConsumer.set(consumer, waiting);
    if (waiting.add(position)) this.#size += 1;
  }

  /** The first position that waits for this consumer. */
  firstWaitingPosition(consumer: BrokerConsumer): number | undefined {
    return this.#waitingChunksByConsumer.get(consumer)?.first;
  }

  delete(position: number): void {
    for (const [consumer, waiting] of this.#waitingChunksByConsumer) {
      if (waiting.delete(position)) this.#updateWaitingCount(consumer, waiting, waiting.size + 1);
    }
  }

  /** Deletes the inclusive range. */
  deleteRange(from: number, to: number): void {
    for (const [consumer, waiting] of this.#waitingChunksByConsumer) {
      const before = waiting.size;
      waiting.removeRange(from, to);
      this.#updateWaitingCount(consumer, waiting, before);
    }
  }

  /**
   * Releases a removed consumer's chunks to other consumers.
   * @returns The chunks that were waiting for it.
   */
  removeConsumer(consumer: BrokerConsumer): readonly number[] {
    for (const [message, owner] of this.#owners) if (owner === consumer) this.#owners.delete(message);
    const positions = [...(this.#waitingChunksByConsumer.get(consumer) ?? [])];
    this.#waitingChunksByConsumer.delete(consumer);
    this.#size -= positions.length;
    return positions;
  }

  clear(): void {
    this.#owners.clear();
    this.#waitingChunksByConsumer.clear();
    this.#size = 0;
  }

  #updateWaitingCount(consumer: BrokerConsumer, waiting: PositionSet, before: number): void {
    this.#size -= before - waiting.size;
    if (waiting.size === 0) this.#waitingChunksByConsumer.delete(consumer);
  }
}

function chunkedMessageKey({ producerName }: Entry, { uuid }: ChunkOrigin): string {
  return JSON.stringify([producerName, uuid]);
}
