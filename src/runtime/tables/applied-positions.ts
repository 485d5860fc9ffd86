// How far one load of a table has read each partition, for the handlers of the table's own topic.
import { compareMessageIds, type MessageId } from '../../core/message/message-id.js';

export class AppliedPositions {
  /** Changed in place, so that each message of a load needs only one lookup. */
  readonly #lastByTopic: Map<string, { id: MessageId }> = new Map();
  readonly #followedTopics: Set<string> = new Set();
  readonly #listeners: Set<() => void> = new Set();

  /** Records that the table has everything up to `id`. */
  advance(id: MessageId): void {
    const last = this.#lastByTopic.get(id.topic);
    if (last === undefined) this.#lastByTopic.set(id.topic, { id });
    else if (compareMessageIds(id, last.id) > 0) last.id = id;
    for (const listener of this.#listeners) listener();
  }

  includes(id: MessageId): boolean {
    const last = this.#lastByTopic.get(id.topic);
    return last !== undefined && compareMessageIds(id, last.id) <= 0;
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
