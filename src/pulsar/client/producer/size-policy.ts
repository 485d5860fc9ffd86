// Learns a topic's maxMessageSize policy from the broker's answers, because the protocol does not announce it.
import { entrySizeOfSendFrame } from '../protocol/frames.js';
import type { PendingEntry } from './pending-entries.js';

/** No practical policy is lower. */
const ASSUMED_ACCEPTED_BYTES = 1_024;
/** Without a limit, steadily growing batches would cost a round trip each, and later publishes would time out. */
const MAX_WAITS_PER_BACKLOG = 8;

export class SizePolicy {
  /** Larger batches are split before they are sent. */
  maxBatchBytes = Infinity;
  #acceptedBytes = ASSUMED_ACCEPTED_BYTES;
  /** How often the accepted size has grown since the producer last had nothing to send. */
  #growthCount = 0;

  /** Whether the entry is a batch that is larger than any entry that the broker has stored. */
  mayRejectBatch({ frame, receipts }: PendingEntry): boolean {
    return receipts.count > 1 && entrySizeOfSendFrame(frame) > this.#acceptedBytes;
  }

  /** Whether later entries must wait for this entry's receipt, so that it can still be split in order. */
  needsReceiptFirst(entry: PendingEntry): boolean {
    if (entry.split === undefined || !this.mayRejectBatch(entry)) return false;
    const isPolicyKnown = this.maxBatchBytes !== Infinity;
    return isPolicyKnown || this.#growthCount < MAX_WAITS_PER_BACKLOG;
  }

  recordAllSent(): void {
    this.#growthCount = 0;
  }

  recordStored({ frame, chunk }: PendingEntry): void {
    const bytes = entrySizeOfSendFrame(frame);
    // The policy does not apply to chunks.
    if (chunk !== undefined || bytes <= this.#acceptedBytes) return;
    this.#acceptedBytes = bytes;
    this.#growthCount += 1;
  }

  recordRejected({ frame }: PendingEntry): void {
    const bytes = entrySizeOfSendFrame(frame);
    // The policy was lowered.
    if (bytes <= this.#acceptedBytes) this.#acceptedBytes = 0;
    this.maxBatchBytes = Math.min(this.maxBatchBytes, Math.max(this.#acceptedBytes, bytes / 2));
  }
}
