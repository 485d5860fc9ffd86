// Decides when to subscribe again because of an incomplete chunked message.
//
// On Shared, Pulsar 4.0.7 can skip chunks that it has read while no consumer had permits (apache/pulsar#25077). A
// redelivery request does not bring them back. The broker reads them again only after the subscription's last consumer has left.
//
// With several consumers, it can also assign a last chunk to one that lacks the permits (apache/pulsar#25620). That chunk
// blocks the subscription until the message's first chunk is dispatched again.
import type { LRUCache } from 'lru-cache';
import { countedCache } from '../../../core/base/bounded.js';
import { seconds } from '../../../core/base/options.js';
import type { IncompleteMessage } from './incomplete-message.js';

/** How long a message that the broker should have in full waits for its next chunk. */
export const STALLED_CHUNK_WAIT_MS = seconds(5);
/** The same for a first delivery that lacks only its end, which may come from a slow or crashed producer. */
const UNFINISHED_CHUNK_WAIT_MS = seconds(15);
/** Subscribing again repeats the consumer's other unacknowledged messages, so each message may cause only a few. */
const MAX_RESUBSCRIBES_PER_MESSAGE = 3;
const MAX_TRACKED_MESSAGES = 1_000;

export class StalledChunks {
  readonly #attemptsLeftByKey: LRUCache<string, number> = countedCache(MAX_TRACKED_MESSAGES);

  /**
   * A true result counts as one attempt.
   * @param idleMs the time since the message's latest chunk.
   * @param expireMs set if the message will be delivered as unreadable unless it is completed.
   */
  shouldResubscribe(key: string, message: IncompleteMessage, idleMs: number, expireMs: number | undefined): boolean {
    const left = this.#attemptsLeftByKey.get(key);
    const isWithheld = left !== undefined || message.isRedelivery || !message.lacksOnlyEnd;
    if (left === 0 || (!isWithheld && expireMs === undefined)) return false;
    const waitMs = isWithheld ? STALLED_CHUNK_WAIT_MS : UNFINISHED_CHUNK_WAIT_MS;
    if (idleMs < Math.min(waitMs, expireMs ?? Infinity)) return false;
    this.#attemptsLeftByKey.set(key, (left ?? (isWithheld ? MAX_RESUBSCRIBES_PER_MESSAGE : 1)) - 1);
    return true;
  }

  /** Call when the message is complete. */
  complete(key: string): void {
    this.#attemptsLeftByKey.delete(key);
  }
}
