// Tracks which replay rules apply to a journal. A journal has format 1 up to its first format marker.
//
// Format 2 adds tagged values, error fields, late results and the rules that keep a cancellation from being lost. A run
// that starts in format 2 also has its seed in its ids, and records each patch once.
import { formatMarker, markedFormat, type JournalEntry } from '../../core/records/workflow-journal.js';
import { hasTaggedValue } from '../define/plain-value.js';

export const JOURNAL_FORMAT = 2;

export class JournalFormat {
  /** The format in which the run started. */
  readonly initial: number;
  /** The format at the entry that is being applied. */
  current: number;
  #isEmpty: boolean;

  constructor([first]: readonly JournalEntry[]) {
    this.#isEmpty = first === undefined;
    this.initial = first === undefined ? JOURNAL_FORMAT : (markedFormat(first) ?? 1);
    this.current = this.initial;
  }

  /**
   * Returns the marker to write before a new entry, if any. An older journal is upgraded only when it needs a newer
   * rule, so that older workers can run it for as long as possible.
   */
  markersBefore(entry: JournalEntry, isCancelled: boolean): readonly JournalEntry[] {
    const upgrades = this.current < JOURNAL_FORMAT && (isCancelled || needsFormat2(entry));
    if (!this.#isEmpty && !upgrades) return [];
    this.#isEmpty = false;
    this.current = JOURNAL_FORMAT;
    return [formatMarker(JOURNAL_FORMAT, entry.atMs)];
  }
}

function needsFormat2(entry: JournalEntry): boolean {
  if (entry.kind === 'cancelled' || 'late' in entry) return true;
  if (entry.kind === 'failed') return entry.error.fields !== undefined || entry.error.cause !== undefined;
  return 'value' in entry && hasTaggedValue(entry.value);
}
