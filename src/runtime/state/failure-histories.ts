// Counts failures per message across redeliveries, because brokers lose their counts (unload, Exclusive, partly
// acknowledged batches). Old entries are evicted, because another worker may have settled them, but never while
// the message still waits in this worker.
import { EntryMap } from '../../core/client/entry-map.js';
import type { EntryPosition, MessageId } from '../../core/message/message-id.js';

export interface FailureHistory {
  readonly failures: number;
  /** Epoch milliseconds of the first failure; undefined before it. */
  readonly firstFailureMs: number | undefined;
  /** Redeliveries requested without a failure. The broker's count includes them. */
  readonly uncountedRedeliveries: number;
}

export const NO_FAILURES: FailureHistory = { failures: 0, firstFailureMs: undefined, uncountedRedeliveries: 0 };

/** A broker's default limit of unacknowledged messages per consumer. Evicted messages fall back to the broker's count. */
const MAX_PER_GENERATION = 50_000;

interface StoredHistory {
  readonly id: MessageId;
  readonly history: FailureHistory;
}

export class FailureHistories {
  readonly #isWaiting: (id: MessageId) => boolean;
  /** Two generations allow eviction without tracking age. */
  #currentGeneration = new EntryMap<StoredHistory>();
  #previousGeneration = new EntryMap<StoredHistory>();

  constructor(isWaiting: (id: MessageId) => boolean) {
    this.#isWaiting = isWaiting;
  }

  get(id: MessageId): FailureHistory {
    if (this.#isEmpty) return NO_FAILURES;
    const key = keyOf(id);
    return (this.#currentGeneration.get(key) ?? this.#previousGeneration.get(key))?.history ?? NO_FAILURES;
  }

  remember(id: MessageId, history: FailureHistory): void {
    if (this.#currentGeneration.size >= MAX_PER_GENERATION) this.#evict();
    this.#currentGeneration.set(keyOf(id), { id, history });
  }

  forget(id: MessageId): void {
    if (this.#isEmpty) return;
    const key = keyOf(id);
    this.#currentGeneration.delete(key);
    this.#previousGeneration.delete(key);
  }

  clear(): void {
    this.#currentGeneration.clear();
    this.#previousGeneration.clear();
  }

  #evict(): void {
    for (const [key, old] of this.#previousGeneration.entries())
      if (!this.#currentGeneration.has(key) && this.#isWaiting(old.id)) this.#currentGeneration.set(key, old);
    this.#previousGeneration = this.#currentGeneration;
    this.#currentGeneration = new EntryMap<StoredHistory>();
  }

  get #isEmpty(): boolean {
    return this.#currentGeneration.size === 0 && this.#previousGeneration.size === 0;
  }
}

/** Records a redelivery that no failure caused. */
export function withUncountedRedelivery(history: FailureHistory): FailureHistory {
  return { ...history, uncountedRedeliveries: history.uncountedRedeliveries + 1 };
}

/** Records that delivery number `attempt` failed. */
export function afterFailure(history: FailureHistory, attempt: number, nowMs: number): FailureHistory {
  return { ...history, failures: attempt, firstFailureMs: history.firstFailureMs ?? nowMs };
}

/** Exceeds any batch size or partition count. */
const BATCH_INDEX_RANGE = 2 ** 24;

/** A position for each message of a batch. */
function keyOf({ ledgerId, entryId, partition, batchIndex }: MessageId): EntryPosition {
  return { ledgerId, entryId, partition: (partition + 1) * BATCH_INDEX_RANGE + batchIndex + 1 };
}
