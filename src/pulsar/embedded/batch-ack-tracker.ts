// Tracks acknowledged messages of producer batches for a broker without batch index acknowledgement. As in Pulsar's
// clients, the last acknowledgement of a batch is sent for the whole entry.
import { evictOldest } from '../../core/base/bounded.js';
import { AckSet } from '../../core/client/ack-set.js';
import type { EntryPosition, MessageId } from '../../core/message/message-id.js';

/** Batches that another consumer finishes are never completed here. Forgetting a batch can only cause duplicates. */
const MAX_TRACKED_BATCHES = 200_000;

export class BatchAckTracker {
  /** Oldest first. */
  readonly #unackedIndexesByEntry = new Map<string, AckSet>();

  /** Undefined when no message of the entry is acknowledged. */
  unackedIndexesOf(entry: Pick<EntryPosition, 'ledgerId' | 'entryId'>): AckSet | undefined {
    return this.#unackedIndexesByEntry.get(entryKey(entry));
  }

  /** Records the acknowledgements, and returns the entry ids of the batches that they complete. */
  acknowledge(ids: readonly MessageId[]): MessageId[] {
    const completed: MessageId[] = [];
    for (const id of ids) {
      if (id.batchIndex < 0 || id.batchIndex >= id.batchSize) continue;
      const key = entryKey(id);
      const left = this.#unackedIndexesByEntry.get(key) ?? this.#startTrackingBatch(key, id.batchSize);
      left.clear(id.batchIndex);
      if (left.count > 0) continue;
      this.#unackedIndexesByEntry.delete(key);
      completed.push({ ...id, batchIndex: -1, batchSize: 0 });
    }
    return completed;
  }

  /** Like `acknowledge`, for the messages of a batch up to and including `id`. */
  acknowledgeThrough(id: MessageId): MessageId[] {
    return this.acknowledge(Array.from({ length: id.batchIndex + 1 }, (_, batchIndex) => ({ ...id, batchIndex })));
  }

  #startTrackingBatch(key: string, batchSize: number): AckSet {
    evictOldest(this.#unackedIndexesByEntry, MAX_TRACKED_BATCHES - 1);
    const left = new AckSet(batchSize);
    this.#unackedIndexesByEntry.set(key, left);
    return left;
  }
}

function entryKey({ ledgerId, entryId }: Pick<EntryPosition, 'ledgerId' | 'entryId'>): string {
  return `${ledgerId}:${entryId}`;
}
