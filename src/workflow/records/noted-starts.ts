// The last write of a run moves its unread signals from the inbox to a note in the journal. Release 1.1.0 does that too,
// and reads such notes, so the starts in them need translating.
import { hasEnded, noteOf, type UnreadSignal } from '../../core/records/workflow-journal.js';
import type { InboxEvent, WorkflowSnapshot } from '../../ports/workflow-store.js';
import {
  NEXT_START_SIGNAL_NAME,
  createSignalWithStartEvent,
  fromStoredStart,
  toStoredStart,
} from './waiting-starts.js';

/** Release 1.1.0 notes no position for an ordinary signal. */
const SEQ_STEP = 1e-6;

export function toNotedSignal(signal: UnreadSignal): UnreadSignal {
  const { start, ...rest } = signal;
  return start === undefined ? signal : { ...rest, ...toStoredStart(start) };
}

/** Reverses `toNotedSignal`. Returns a start that release 1.1.0 took for a signal to the inbox, with the signals after it. */
export function withNotedStarts<T extends WorkflowSnapshot>(snapshot: T): T {
  const { record, journal } = snapshot;
  const entry = hasEnded(record.status) ? journal.findLast((each) => noteOf(each)?.kind === 'unread') : undefined;
  const note = noteOf(entry);
  if (entry === undefined || note?.kind !== 'unread') return snapshot;
  const signals: UnreadSignal[] = [];
  const events: InboxEvent[] = [];
  for (const signal of note.signals) {
    const { atMs } = entry;
    const { seq = (events.at(-1)?.seq ?? 0) + SEQ_STEP } = signal;
    const start = fromStoredStart(signal);
    if (signal.name === NEXT_START_SIGNAL_NAME) events.push({ ...createSignalWithStartEvent(signal), seq, atMs });
    else if (start === undefined && events.length > 0) events.push({ ...signal, seq, atMs });
    else signals.push(start === undefined ? signal : { ...signal, start });
  }
  return {
    ...snapshot,
    journal: journal.map((each) => (each === entry ? { ...entry, note: { ...note, signals } } : each)),
    inbox: [...events, ...snapshot.inbox].toSorted((one, other) => one.seq - other.seq),
  };
}
