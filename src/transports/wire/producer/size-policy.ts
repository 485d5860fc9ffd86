// Learns a topic's maxMessageSize policy from the broker's answers, because the protocol does not announce it.
import { entrySizeOfSendFrame } from '../protocol/frames.js';
import type { PendingEntry } from './pending-entries.js';

/** No practical policy is lower. */
const ASSUMED_ACCEPTED_BYTES = 1_024;

export class SizePolicy {
  /** Larger batches are split before they are sent. */
  maxBatchBytes = Infinity;
  #acceptedBytes = ASSUMED_ACCEPTED_BYTES;

  /** Whether the entry is a batch that is larger than any entry that the broker has stored. */
  mayRejectBatch({ frame, receipts }: PendingEntry): boolean {
    return receipts.count > 1 && entrySizeOfSendFrame(frame) > this.#acceptedBytes;
  }

  recordStored({ frame, chunk }: PendingEntry): void {
    // The policy does not apply to chunks.
    if (chunk === undefined) this.#acceptedBytes = Math.max(this.#acceptedBytes, entrySizeOfSendFrame(frame));
  }

  recordRejected({ frame }: PendingEntry): void {
    const bytes = entrySizeOfSendFrame(frame);
    // The policy was lowered.
    if (bytes <= this.#acceptedBytes) this.#acceptedBytes = 0;
    this.maxBatchBytes = Math.min(this.maxBatchBytes, Math.max(this.#acceptedBytes, bytes / 2));
  }
}
