// How far one load of a table has read each partition, and which messages it has skipped.
import { compareMessageIds, type MessageId } from '../../core/message/message-id.js';

interface Position {
  id: MessageId;
  /** The last applied entry of each earlier ledger. */
  readonly endByLedger: Map<number, number>;
}

export class AppliedPositions {
  /** Changed in place, so that each message of a load needs only one lookup. */
  readonly #lastByTopic: Map<string, Position> = new Map();
  readonly #followedTopics: Set<string> = new Set();
  readonly #listeners: Set<() => void> = new Set();
  #tracksSkips = true;

  /** Records that the table has everything up to `id`. */
  advance(id: MessageId): void {
    const last = this.#lastByTopic.get(id.topic);
    if (last === undefined) this.#lastByTopic.set(id.topic, { id, endByLedger: new Map() });
    else if (compareMessageIds(id, last.id) > 0) {
      if (id.ledgerId !== last.id.ledgerId && this.#tracksSkips) {
        last.endByLedger.set(last.id.ledgerId, last.id.entryId);
      }
      last.id = id;
    }
    for (const listener of this.#listeners) listener();
  }

  includes(id: MessageId): boolean {
    const last = this.#lastByTopic.get(id.topic);
    return last !== undefined && compareMessageIds(id, last.id) <= 0;
  }

  /** Whether the load went on to a later ledger before it had reached `id`. */
  hasSkipped({ topic, ledgerId, entryId }: MessageId): boolean {
    const last = this.#lastByTopic.get(topic);
    return last !== undefined && ledgerId < last.id.ledgerId && entryId > (last.endByLedger.get(ledgerId) ?? -1);
  }

  /** Call after the last `hasSkipped`, because a follower reads ever more ledgers. */
  stopTrackingSkips(): void {
    this.#tracksSkips = false;
  }

  markFollowed(topic: string): void {
    this.#followedTopics.add(topic);
  }

  /** Whether the follower has read from the partition. It will then read every later message too. */
  isFollowed(topic: string): boolean {
    return this.#followedTopics.has(topic);
  }

  /** @returns the function that removes the listener. */
  onAdvance(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }
}
