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
const MAX_RECENT_HISTORIES = 50_000;

interface StoredHistory {
  readonly id: MessageId;
  readonly history: FailureHistory;
}

export class FailureHistories {
  readonly #isMessageUnsettled: (id: MessageId) => boolean;
  /** Two generations allow eviction without tracking age. */
  #recentHistories = new EntryMap<StoredHistory>();
  #olderHistories = new EntryMap<StoredHistory>();

  constructor(isMessageUnsettled: (id: MessageId) => boolean) {
    this.#isMessageUnsettled = isMessageUnsettled;
  }

  get(id: MessageId): FailureHistory {
    if (this.#isEmpty) return NO_FAILURES;
    const key = historyKeyOf(id);
    return (this.#recentHistories.get(key) ?? this.#olderHistories.get(key))?.history ?? NO_FAILURES;
  }

  remember(id: MessageId, history: FailureHistory): void {
    if (this.#recentHistories.size >= MAX_RECENT_HISTORIES) this.#evictOlderHistories();
    this.#recentHistories.set(historyKeyOf(id), { id, history });
  }

  forget(id: MessageId): void {
    if (this.#isEmpty) return;
    const key = historyKeyOf(id);
    this.#recentHistories.delete(key);
    this.#olderHistories.delete(key);
  }

  clear(): void {
    this.#recentHistories.clear();
    this.#olderHistories.clear();
  }

  #evictOlderHistories(): void {
    for (const [key, old] of this.#olderHistories.entries()) {
      if (!this.#recentHistories.has(key) && this.#isMessageUnsettled(old.id)) this.#recentHistories.set(key, old);
    }
    this.#olderHistories = this.#recentHistories;
    this.#recentHistories = new EntryMap<StoredHistory>();
  }

  get #isEmpty(): boolean {
    return this.#recentHistories.size === 0 && this.#olderHistories.size === 0;
  }
}

/** Records a redelivery that no failure caused. */
export function withUncountedRedelivery(history: FailureHistory): FailureHistory {
  return { ...history, uncountedRedeliveries: history.uncountedRedeliveries + 1 };
}

/** Records that delivery number `attempt` failed. */
export function withFailedAttempt(history: FailureHistory, attempt: number, nowMs: number): FailureHistory {
  return { ...history, failures: attempt, firstFailureMs: history.firstFailureMs ?? nowMs };
}

/** Exceeds any batch size or partition count. */
const PARTITION_KEY_MULTIPLIER = 2 ** 24;

/** A position for each message of a batch. */
function historyKeyOf({ ledgerId, entryId, partition, batchIndex }: MessageId): EntryPosition {
  return { ledgerId, entryId, partition: (partition + 1) * PARTITION_KEY_MULTIPLIER + batchIndex + 1 };
}
