// Changes collected for the next store write.
import type { JournalEntry } from '../../core/records/workflow-journal.js';
import type { OutgoingRow, WorkflowWrite } from '../../ports/workflow-store.js';

export class Batch {
  entries: JournalEntry[] = [];
  consumed: number[] = [];
  outgoing: OutgoingRow[] = [];

  get isEmpty(): boolean {
    return this.entries.length + this.consumed.length + this.outgoing.length === 0;
  }

  /** Empties the batch. A failed write is retried unchanged. */
  take(): Pick<WorkflowWrite, 'entries' | 'consumed' | 'outgoing'> {
    const { entries, consumed, outgoing } = this;
    this.entries = [];
    this.consumed = [];
    this.outgoing = [];
    return { entries, consumed, outgoing };
  }
}
