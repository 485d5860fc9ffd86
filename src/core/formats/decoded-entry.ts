// Gives notes, patches and inputs their own types. The store holds them as format markers, which look like commands
// so that every release can read them.
import type {
  HeldMessage,
  JournalEntry,
  JournalNote,
  MovedDeadline,
  ParsedValue,
  CommandEntry,
  ReturnedMessages,
  StepReceipt,
  StreamWriter,
} from './workflow-journal.js';

type MarkerContent =
  | { readonly kind: 'note'; readonly note: JournalNote }
  /** `flow.patched(name)` first returned true in `turn`. */
  | {
      readonly kind: 'patch';
      readonly name: string;
      readonly turn: number;
      readonly declared?: CommandEntry['declared'];
    }
  /** The workflow's input, as its code received it. */
  | { readonly kind: 'input'; readonly parsed: ParsedValue | undefined }
  | { readonly kind: 'rejected-step'; readonly name: string }
  | { readonly kind: 'rejected-operation'; readonly operation: string }
  | { readonly kind: 'extended-timeout'; readonly at: number; readonly dueMs: number }
  | ({ readonly kind: 'moved-deadline' } & MovedDeadline)
  | ({ readonly kind: 'receipt' } & StepReceipt)
  | { readonly kind: 'asks-again'; readonly at: number }
  | ({ readonly kind: 'streamed' } & StreamWriter)
  | ({ readonly kind: 'messages'; readonly held: readonly HeldMessage[] } & ReturnedMessages)
  | { readonly kind: 'format' };

/** `format` is the journal format that a worker must know to replay the entry. */
export type Marker = MarkerContent & { readonly format: number; readonly atMs: number };

/** A decoded entry of kind `command` is always an operation of the workflow. */
export type DecodedEntry = JournalEntry | Marker;

export type EntryOfKind<Kind extends DecodedEntry['kind']> = Extract<DecodedEntry, { kind: Kind }>;

export function decodeEntry(entry: JournalEntry): DecodedEntry {
  return decodeMarker(entry) ?? entry;
}

export function decodeMarker(entry: JournalEntry): Marker | undefined {
  if (entry.kind !== 'command' || entry.format === undefined) return undefined;
  const { format, atMs, note, name, turn, parsed } = entry;
  if (note !== undefined) return { kind: 'note', note, format, atMs };
  if (turn !== undefined) return { kind: 'patch', name, turn, declared: entry.declared, format, atMs };
  if (entry.isInput === true) return { kind: 'input', parsed, format, atMs };
  if (entry.rejectedStep !== undefined) return { kind: 'rejected-step', name: entry.rejectedStep, format, atMs };
  if (entry.rejectedOperation !== undefined) {
    return { kind: 'rejected-operation', operation: entry.rejectedOperation, format, atMs };
  }
  if (entry.movedDeadline !== undefined) return { kind: 'moved-deadline', ...entry.movedDeadline, format, atMs };
  return decodeStepMarker(entry, format) ?? { kind: 'format', format, atMs };
}

function decodeStepMarker(entry: CommandEntry, format: number): Marker | undefined {
  const { atMs } = entry;
  if (entry.extendedStep !== undefined) {
    return { kind: 'extended-timeout', at: entry.extendedStep, dueMs: entry.dueMs ?? atMs, format, atMs };
  }
  if (entry.receipt !== undefined) return { kind: 'receipt', ...entry.receipt, format, atMs };
  if (entry.askingStep !== undefined) return { kind: 'asks-again', at: entry.askingStep, format, atMs };
  if (entry.streamed !== undefined) return { kind: 'streamed', ...entry.streamed, format, atMs };
  if (entry.returnedMessages !== undefined) {
    return { kind: 'messages', ...entry.returnedMessages, held: entry.heldMessages ?? [], format, atMs };
  }
  return undefined;
}

export function entriesOfKind<Kind extends DecodedEntry['kind']>(
  journal: readonly JournalEntry[],
  kind: Kind,
): readonly EntryOfKind<Kind>[] {
  return journal.map(decodeEntry).filter((entry): entry is EntryOfKind<Kind> => entry.kind === kind);
}
