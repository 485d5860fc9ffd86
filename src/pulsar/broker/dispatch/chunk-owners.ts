// On Shared subscriptions, pins all chunks of a message to the consumer that received the first (G-10). Chunks waiting
// for that consumer are queued here to avoid rescanning them.
import type { BrokerConsumer } from './broker-consumer.js';
import type { ChunkOrigin, Entry } from '../log/entry.js';
import { PositionSet } from '../base/position-set.js';

export class ChunkOwners {
  /** The consumer of each message whose first chunk was sent and whose last chunk was not. */
  readonly #consumerByMessageKey = new Map<string, BrokerConsumer>();
  /** Queues of consumers that cannot receive yet. No queue is empty. */
  readonly #waitingChunksByConsumer = new Map<BrokerConsumer, PositionSet>();
  #waitingChunkCount = 0;

  /** The number of waiting chunks. */
  get waitingChunkCount(): number {
    return this.#waitingChunkCount;
  }

  /** The consumers for which chunks wait. */
  consumersWithWaitingChunks(): readonly BrokerConsumer[] {
    return [...this.#waitingChunksByConsumer.keys()];
  }

  /**
   * Chooses the consumer for an entry. If the first chunk is already acknowledged, any consumer may receive the rest.
   * Pulsar 4.0 instead blocks the subscription until all consumers leave, which later versions fix.
   * @param consumer The next consumer in the rotation.
   */
  chooseConsumer(entry: Entry, chunk: ChunkOrigin, consumer: BrokerConsumer): BrokerConsumer {
    const message = chunkedMessageKey(entry, chunk);
    const known = this.#consumerByMessageKey.get(message);
    if (known !== undefined) return known;
    if (chunk.index === 0) this.#consumerByMessageKey.set(message, consumer);
    return consumer;
  }

  onChunkSent(entry: Entry, chunk: ChunkOrigin): void {
    if (chunk.index === chunk.count - 1) this.#consumerByMessageKey.delete(chunkedMessageKey(entry, chunk));
  }

  queueChunk(consumer: BrokerConsumer, position: number): void {
    const waiting = this.#waitingChunksByConsumer.getOrInsertComputed(consumer, () => new PositionSet());
    if (waiting.add(position)) this.#waitingChunkCount += 1;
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
    for (const [message, owner] of this.#consumerByMessageKey) {
      if (owner === consumer) this.#consumerByMessageKey.delete(message);
    }
    const positions = [...(this.#waitingChunksByConsumer.get(consumer) ?? [])];
    this.#waitingChunksByConsumer.delete(consumer);
    this.#waitingChunkCount -= positions.length;
    return positions;
  }

  clear(): void {
    this.#consumerByMessageKey.clear();
    this.#waitingChunksByConsumer.clear();
    this.#waitingChunkCount = 0;
  }

  #updateWaitingCount(consumer: BrokerConsumer, waiting: PositionSet, before: number): void {
    this.#waitingChunkCount -= before - waiting.size;
    if (waiting.size === 0) this.#waitingChunksByConsumer.delete(consumer);
  }
}

function chunkedMessageKey({ producerName }: Entry, { uuid }: ChunkOrigin): string {
  return JSON.stringify([producerName, uuid]);
}
