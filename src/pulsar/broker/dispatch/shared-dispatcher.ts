// Shared dispatch: round-robin in groups, with redeliveries first (S-04, S-20). All chunks of a message go to the same
// consumer (G-10).
import type { BrokerConsumer } from './broker-consumer.js';
import { ChunkOwners } from './chunk-owners.js';
import { MultiConsumerDispatcher } from './multi-consumer-dispatcher.js';
import { PositionSet } from '../base/position-set.js';

export class SharedDispatcher extends MultiConsumerDispatcher {
  readonly type = 'shared';
  readonly #replayPositions = new PositionSet();
  readonly #chunkOwners = new ChunkOwners();
  /** Where the next search for a consumer begins. */
  #roundRobinIndex = 0;

  dispatch(): void {
    for (const consumer of this.#chunkOwners.consumersWithWaitingChunks()) this.#sendWaitingChunks(consumer);
    for (let index = this.#nextAvailableConsumerIndex(); index >= 0; index = this.#nextAvailableConsumerIndex()) {
      const consumer = this.consumers[index];
      if (consumer === undefined || !this.#sendRoundRobinBatch(consumer)) return;
      this.#roundRobinIndex = index + 1;
    }
  }

  protected get replayQueueSize(): number {
    return this.#replayPositions.size + this.#chunkOwners.waitingChunkCount;
  }

  protected onConsumerAdded(): void {
    // A new consumer needs no state here.
  }

  protected onConsumerRemoved(consumer: BrokerConsumer): void {
    for (const position of this.#chunkOwners.removeConsumer(consumer)) this.#replayPositions.add(position);
  }

  protected onEntryAssigned(): void {
    // An assigned entry needs no bookkeeping here.
  }

  protected onEntryReleased(): void {
    // A released entry needs no bookkeeping here.
  }

  protected addToReplayQueue(position: number): void {
    this.#replayPositions.add(position);
  }

  protected removeFromReplayQueue(position: number): void {
    if (!this.#replayPositions.delete(position)) this.#chunkOwners.delete(position);
  }

  protected removeRangeFromReplayQueue(from: number, to: number): void {
    this.#replayPositions.removeRange(from, to);
    this.#chunkOwners.deleteRange(from, to);
  }

  protected clearReplayQueue(): void {
    this.#replayPositions.clear();
    this.#chunkOwners.clear();
  }

  /** False when there was nothing to send. */
  #sendRoundRobinBatch(consumer: BrokerConsumer): boolean {
    const limit = consumer.delivered + this.context.options.roundRobinChunk;
    let sent = false;
    while (consumer.canReceive() && consumer.delivered < limit) {
      const position = this.#replayPositions.shift() ?? this.#nextUnread();
      if (position === undefined) break;
      if (this.#sendOrQueueChunk(consumer, position)) sent = true;
    }
    return sent;
  }

  /** Reads no new entry while a chunk waits for its consumer. Earlier reads go first (S-20), as on Pulsar 4.0.7. */
  #nextUnread(): number | undefined {
    return this.#chunkOwners.waitingChunkCount > 0 ? undefined : this.nextUnreadPosition();
  }

  /** Sends the consumer's waiting chunks and the shared replay entries in position order. */
  #sendWaitingChunks(consumer: BrokerConsumer): void {
    for (
      let own = this.#chunkOwners.firstWaitingPosition(consumer);
      own !== undefined;
      own = this.#chunkOwners.firstWaitingPosition(consumer)
    ) {
      if (!consumer.canReceive()) return;
      const first = this.#replayPositions.first ?? Infinity;
      const position = Math.min(first, own);
      this.removeFromReplayQueue(position);
      this.#sendOrQueueChunk(consumer, position);
    }
  }

  /** Sends the entry unless it is another consumer's chunk. Returns false if it is queued, acknowledged or gone. */
  #sendOrQueueChunk(consumer: BrokerConsumer, position: number): boolean {
    const entry = this.context.log.entryAt(position);
    const chunk = entry?.chunk;
    if (entry === undefined || chunk === undefined) return this.send(consumer, position);
    const owner = this.#chunkOwners.chooseConsumer(entry, chunk, consumer);
    if (!owner.canReceive()) {
      this.#chunkOwners.queueChunk(owner, position);
      return false;
    }
    const isSent = this.send(owner, position);
    if (isSent) this.#chunkOwners.onChunkSent(entry, chunk);
    return isSent;
  }

  /** Returns the index of the next available consumer at the highest priority, round-robin, or -1. */
  #nextAvailableConsumerIndex(): number {
    const { consumers } = this;
    const first = consumers.findIndex((consumer) => consumer.canReceive());
    if (first < 0) return -1;
    const priority = consumers[first]?.priority;
    for (let index = Math.max(first, this.#roundRobinIndex); index < consumers.length; index++) {
      const consumer = consumers[index];
      if (consumer?.priority !== priority) break;
      if (consumer?.canReceive() === true) return index;
    }
    return first;
  }
}
