// In-memory pending acknowledgement logs.
import type {
  PendingAckLog,
  PendingAckLogFactory,
  PendingAckRecord,
} from '../../../../../src/pulsar/broker/transactions/pending-ack-log.js';

/** Kept for as long as the object lives, also while a subscription is not open. */
export function memoryPendingAckLogs(): PendingAckLogFactory {
  const records = new Map<string, PendingAckRecord[]>();
  return {
    open: async ({ topic, subscription }) => {
      const name = JSON.stringify([topic, subscription]);
      return new MemoryPendingAckLog(
        () => records.get(name) ?? [],
        (kept) => (kept.length === 0 ? void records.delete(name) : void records.set(name, kept)),
      );
    },
  };
}

class MemoryPendingAckLog implements PendingAckLog {
  readonly #kept: () => PendingAckRecord[];
  readonly #keep: (records: PendingAckRecord[]) => void;

  constructor(kept: () => PendingAckRecord[], keep: (records: PendingAckRecord[]) => void) {
    this.#kept = kept;
    this.#keep = keep;
  }

  async append(record: PendingAckRecord): Promise<void> {
    const kept = this.#kept();
    kept.push(record);
    this.#keep(kept);
  }

  async read(): Promise<readonly PendingAckRecord[]> {
    return [...this.#kept()];
  }

  async deleteRecordsOf(transaction: string): Promise<void> {
    this.#keep(this.#kept().filter((record) => record.transaction !== transaction));
  }

  async close(): Promise<void> {
    // Nothing is open.
  }
}
