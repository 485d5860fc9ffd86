// Collects the changes for an activation's next store write. Nothing outside the worker depends on them yet.
import { noteOf, type JournalEntry } from '../../../core/formats/workflow-journal.js';
import type { WorkflowProgress } from '../../../ports/workflow/workflow-progress.js';
import type { OutgoingRow, WorkflowWrite } from '../../../ports/workflow/workflow-store.js';
import type { StreamItem } from '../../events/stream-items.js';

export class PendingWrite {
  entries: JournalEntry[] = [];
  consumedInboxSeqs: number[] = [];
  outgoing: OutgoingRow[] = [];
  streamItems: StreamItem[] = [];
  /** Reported to listeners after the write. */
  progress: WorkflowProgress[] = [];
  /** Set once a timer has fired while the workflow waited for `signals`. `before` lacks the timer and all that followed. */
  stateBeforeTimerFired: { readonly before: PendingWrite; readonly signals: Set<string> } | undefined;

  get isEmpty(): boolean {
    return this.entries.length + this.consumedInboxSeqs.length + this.outgoing.length + this.streamItems.length === 0;
  }

  /** The search attributes after these entries, if they changed. */
  get attributes(): WorkflowWrite['attributes'] {
    const note = noteOf(this.entries.findLast((entry) => noteOf(entry)?.kind === 'attributes'));
    return note?.kind === 'attributes' ? note.attributes : undefined;
  }

  add(entry: JournalEntry, progress?: WorkflowProgress): void {
    this.entries.push(entry);
    if (progress !== undefined) this.progress.push(progress);
  }

  /** Moves the results of commands behind all other entries, in the given order. */
  moveToEnd(results: readonly JournalEntry[]): void {
    const moved = new Set(results);
    const commandIndexes = new Set(results.flatMap((result) => ('at' in result ? result.at : [])));
    const isOfResult = (each: WorkflowProgress): boolean =>
      (each.kind === 'completed' || each.kind === 'failed') && commandIndexes.has(each.at);
    this.entries = [...this.entries.filter((entry) => !moved.has(entry)), ...results];
    this.progress = [...this.progress.filter((each) => !isOfResult(each)), ...this.progress.filter(isOfResult)];
  }

  copy(): PendingWrite {
    const copy = new PendingWrite();
    copy.entries = [...this.entries];
    copy.consumedInboxSeqs = [...this.consumedInboxSeqs];
    copy.outgoing = [...this.outgoing];
    copy.streamItems = [...this.streamItems];
    copy.progress = [...this.progress];
    return copy;
  }

  /** Call before adding the entry of a timer. @param signals the signals that the workflow could receive instead */
  saveStateBeforeTimer(signals: readonly string[]): void {
    if (signals.length === 0) return;
    this.stateBeforeTimerFired ??= { before: this.copy(), signals: new Set() };
    for (const name of signals) this.stateBeforeTimerFired.signals.add(name);
  }
}
