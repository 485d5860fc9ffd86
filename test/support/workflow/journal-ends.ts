// Pure functions that read the outcomes of commands from a journal.
import type { CommandKind, JournalEntry } from '../../../src/workflow.js';

/**
 * Returns the positions of the commands that have ended permanently. This includes a step that was waiting for a retry
 * when the run was cancelled.
 */
export function endedCommands(journal: readonly JournalEntry[]): ReadonlySet<number> {
  const over = new Set<number>();
  const waiting = new Set<number>();
  const runningAtCancel = new Set<number>();
  const running = new Set<number>();
  for (const entry of journal) {
    if (entry.kind === 'completed' || entry.kind === 'failed') over.add(entry.at);
    if (entry.kind === 'attempt') waiting.delete(entry.at);
    if (entry.kind === 'attempt-failed') waiting.add(entry.at);
    if (entry.kind === 'attempt' && entry.sent !== true) running.add(entry.at);
    if (entry.kind === 'cancelled') for (const at of running) runningAtCancel.add(at);
    // A local step that fails after a cancellation is not retried either.
    if (entry.kind === 'attempt-failed' && runningAtCancel.has(entry.at)) over.add(entry.at);
    if (entry.kind === 'cancelled') for (const at of waiting) over.add(at);
  }
  return over;
}

/** Returns the completed commands of this kind, in order of completion. */
export function completedOf(
  journal: readonly JournalEntry[],
  kind: CommandKind,
): readonly { readonly at: number; readonly name: string }[] {
  const names = new Map(
    journal.flatMap((entry) => (entry.kind === 'command' && entry.command === kind ? [[entry.at, entry.name]] : [])),
  );
  return journal.flatMap((entry) => {
    const name = entry.kind === 'completed' ? names.get(entry.at) : undefined;
    return entry.kind === 'completed' && name !== undefined ? [{ at: entry.at, name }] : [];
  });
}

/**
 * Returns what a rollback must undo, in its order, with the ledger's line for each.
 * @param undoing by the name of a step or child, the first word of that line. The second is the id of the run or child.
 */
export function undoingsOf(
  journal: readonly JournalEntry[],
  undoing: Readonly<Record<string, string>>,
  id: string,
): readonly { readonly name: string; readonly line: string }[] {
  const commands = journal.flatMap((entry) =>
    entry.kind === 'command' && (entry.command === 'step' || entry.command === 'child') ? entry : [],
  );
  return journal.toReversed().flatMap((entry) => {
    const command = hasResult(entry) ? commands.find(({ at }) => at === entry.at) : undefined;
    if (command === undefined || !Object.hasOwn(undoing, command.name)) return [];
    return { name: command.name, line: `${undoing[command.name]} ${command.child ?? id}` };
  });
}

/** A stopped step that gets its result by a rerun fails with that result, and is undone. */
function hasResult(entry: JournalEntry): entry is Extract<JournalEntry, { kind: 'completed' | 'failed' }> {
  return entry.kind === 'completed' || (entry.kind === 'failed' && entry.late !== undefined);
}

/** Sorts all arrays in a value, so that a comparison ignores their order. */
export function inOrder(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(inOrder).toSorted();
  if (typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(Object.entries(value).map(([key, each]) => [key, inOrder(each)]));
}
