// Makes dead letters of the signals that a completed or timed-out run has left unread. Their senders were told that it
// had them. A signal with the copy of a trigger's message takes the same route, and ends in the trigger's `onLate`.
import { toError } from '../../../core/base/errors.js';
import { noteOf, type JournalEntry, type UnreadSignal } from '../../../core/formats/workflow-journal.js';
import type { MessageProperties } from '../../../core/message/properties.js';
import type { WorkflowChange } from '../../../ports/workflow/workflow-store.js';
import { fromStoredValue, toStoredValue } from '../../define/plain-value.js';
import type { EventMessage } from '../../events/event-message.js';
import { toUnreadEvent, type UnreadEvent } from '../../triggers/expired-events.js';
import { triggerCopyOf } from '../../triggers/message-copies.js';
import type { WorkflowRecords } from '../../storage/workflow-records.js';
import { shortHash } from '../../values/run-values.js';
import type { LeasedWorkflow } from '../leased/leased-workflow.js';
import type { PendingWrite } from '../leased/pending-write.js';

export interface UnreadSignalDependencies {
  readonly records: WorkflowRecords;
  /** @returns whether the broker has confirmed it */
  publishExpiredEvent(name: string, event: EventMessage, context: MessageProperties | undefined): Promise<boolean>;
}

/** After any other end, somebody has stopped the run or will look at its failure. */
export function leavesDeadLetters(change: WorkflowChange): boolean {
  return (
    change.status === 'completed' || (change.status === 'cancelled' && change.error?.code === 'WORKFLOW_TIMED_OUT')
  );
}

/**
 * A retry receives the signals that the journal notes, so it must not note one that `onLate` may have refunded.
 * @param returned the signals that go to the event topic
 */
export function signalsToNote(unread: readonly UnreadSignal[], returned: readonly UnreadSignal[]): UnreadSignal[] {
  const answered = new Set(returned.filter(({ triggerCopy }) => triggerCopy !== undefined));
  return unread.filter((signal) => !answered.has(signal)).map(({ triggerCopy: _triggerCopy, ...signal }) => signal);
}

/** They are part of the last write, so that a crash cannot lose them. */
export async function addDeadLetters(
  last: PendingWrite,
  lost: readonly UnreadSignal[],
  leased: LeasedWorkflow,
): Promise<void> {
  const { lease, log, rows } = leased;
  const readJournal = async (): Promise<readonly JournalEntry[]> => {
    const stored = await lease.records.runs.read(lease.key);
    return [...(stored?.journal ?? []), ...last.entries];
  };
  for (const event of await deadLetterEventsFor(lost, leased, readJournal)) {
    try {
      last.outgoing.push(rows.buildEventRow(lease.key.name, event, event.pulseworkExpiryId));
    } catch (error) {
      log.logSignalWithoutDeadLetter(event.eventId, toError(error));
    }
  }
}

/** For a stream of signals that has outlasted the repeats of the last write. A second copy of a letter is dropped. */
export async function publishLateDeadLetters(
  lost: readonly UnreadSignal[],
  leased: LeasedWorkflow,
  deps: UnreadSignalDependencies,
): Promise<void> {
  const {
    lease: { key },
    log,
  } = leased;
  // Without the journal, a repeat becomes a dead letter too.
  const readJournal = async (): Promise<readonly JournalEntry[]> =>
    (await deps.records.quiet.runs.read(key).catch(() => undefined))?.journal ?? [];
  const publishing = (await deadLetterEventsFor(lost, leased, readJournal)).map(async (event) => {
    if (await deps.publishExpiredEvent(key.name, event, triggerCopyOf(event)?.properties)) return;
    log.logSignalWithoutDeadLetter(event.eventId, new Error('the event topic did not accept it'));
  });
  await Promise.all(publishing);
}

/**
 * Returns the events that make dead letters of these signals. A repeat of an earlier signal needs none, but only
 * `onLate` can tell a repeat among its messages.
 * @param readJournal includes the entries that are not written yet
 */
async function deadLetterEventsFor(
  unread: readonly UnreadSignal[],
  { lease }: LeasedWorkflow,
  readJournal: () => Promise<readonly JournalEntry[]>,
): Promise<readonly UnreadEvent[]> {
  const required = unread.filter((signal) => toUnreadEvent(lease.record, signal) !== undefined);
  if (required.length === 0) return [];
  const names = new Set(required.map(({ name }) => name));
  const seen = new Set(receivedSignalsIn(await readJournal(), names));
  return required.flatMap((signal) => {
    const content = contentOf(signal.name, signal.payload);
    if (seen.has(content) && signal.triggerCopy === undefined) return [];
    seen.add(content);
    return toUnreadEvent(lease.record, signal) ?? [];
  });
}

function* receivedSignalsIn(journal: readonly JournalEntry[], names: ReadonlySet<string>): Generator<string> {
  const nameByWait = new Map<number, string>();
  for (const entry of journal) {
    const note = noteOf(entry);
    if (note?.kind === 'signal' && names.has(note.name)) yield contentOf(note.name, note.value);
    else if (entry.kind === 'command' && entry.command === 'signal' && names.has(entry.name)) {
      nameByWait.set(entry.at, entry.name);
    } else if (entry.kind === 'completed' && entry.timedOut !== true) {
      const name = nameByWait.get(entry.at);
      if (name !== undefined) yield* payloadsOf(entry).map((payload) => contentOf(name, payload));
    }
  }
}

/** The result of `flow.collect` is a batch. */
function payloadsOf({ value, eventIds }: Extract<JournalEntry, { kind: 'completed' }>): readonly unknown[] {
  if (eventIds === undefined) return [value];
  return (fromStoredValue(value) as readonly unknown[]).map((payload) => toStoredValue(payload, 'a signal'));
}

/** The order of an object's fields makes no difference. */
function contentOf(name: string, storedPayload: unknown): string {
  return shortHash(JSON.stringify([name, storedPayload], (_field, value: unknown) => withSortedFields(value)));
}

function withSortedFields(value: unknown): unknown {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return value;
  return Object.fromEntries(Object.entries(value).toSorted(([one], [other]) => (one < other ? -1 : 1)));
}
