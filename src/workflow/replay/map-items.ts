// Ties the results of `flow.map` to its list. The facts go on results and not on commands, so that a deploy may still
// change an item that has not finished.
import { historyMismatchText } from '../../core/base/released-texts.js';
import { redactText, type Redact } from '../../core/outcome/redaction.js';
import type { EntryOfKind } from '../../core/records/decoded-entry.js';
import type { JournalEntry } from '../../core/records/workflow-journal.js';
import { toStoredValue } from '../define/plain-value.js';
import { withUnwatchedReads } from '../values/added-fields.js';
import { shortHash } from '../values/run-values.js';
import type { Command } from './command.js';
import type { MapRole } from './command-specs.js';
import { isStep } from './commands/step.js';

const MAX_SHOWN_ITEM_LENGTH = 100;
const REMEDY = 'restore the list, and make the change inside a step or behind flow.patched()';

const objectHashesByList = new WeakMap<readonly unknown[], ReadonlySet<string | undefined>>();

type ItemRole = Extract<MapRole, { kind: 'item' }>;

interface MapRun {
  readonly commands: readonly Command[];
  readonly record: { readonly id: string };
  readonly origin: { readonly id: string } | undefined;
}

/** Adds the list's length, the item's hash or the failed item to a new entry. */
export function withMapFacts(run: MapRun, entry: JournalEntry): JournalEntry {
  const command = 'at' in entry ? run.commands[entry.at] : undefined;
  if (!isStep(command) || command.step.mapRole === undefined) return entry;
  const role = command.step.mapRole;
  if ('keptMs' in entry) {
    return entry.kind === 'completed' && role.kind === 'item' ? withItemOfFork(run, role.item, entry) : entry;
  }
  if (entry.kind === 'completed') {
    if (role.kind === 'start') return { ...entry, itemCount: role.itemCount };
    const { item, itemCount, objectHash } = role;
    if (isScalar(item)) return { ...entry, inputHash: hashOf(item) };
    return { ...entry, itemCount, ...(objectHash !== undefined && { objectHash }) };
  }
  if (role.kind === 'start' || (entry.kind !== 'failed' && entry.kind !== 'stuck')) return entry;
  const item = describeItem(role.item, role.index, command.context.redact);
  // The error of a held run is shown as it is, whereas the code receives a failure as the cause of another error.
  const { error } = entry;
  return {
    ...entry,
    error: { ...error, item, ...(entry.kind === 'stuck' && { message: `${error.message} (${item})` }) },
  };
}

/** An item may contain `flow.id`, as a file name does. It is the same item in a fork, which has another id. */
function withItemOfFork(
  { record: { id }, origin }: MapRun,
  item: unknown,
  kept: EntryOfKind<'completed'>,
): JournalEntry {
  if (origin === undefined || origin.id === id || typeof item !== 'string') return kept;
  const originals = [item.replace(id, () => origin.id), item.replaceAll(id, () => origin.id)];
  return originals.some((each) => hashOf(each) === kept.inputHash) ? { ...kept, inputHash: hashOf(item) } : kept;
}

/** Says why a recorded result does not belong to the list that the code has now. */
export function findListChange(command: Command, entry: EntryOfKind<'completed'>): string | undefined {
  const role = isStep(command) ? command.step.mapRole : undefined;
  // A retry may have a new list, as long as the items whose results it keeps are the same.
  if (role === undefined || (role.kind === 'start' && entry.keptMs !== undefined)) return undefined;
  const { itemCount = 0 } = entry;
  if (role.itemCount < itemCount) {
    return historyMismatchText(
      `${itemCount} items for map ${JSON.stringify(role.name)}, but the code has ${role.itemCount}; ${REMEDY}`,
    );
  }
  if (role.kind === 'start' || !isForAnotherItem(role, entry)) return undefined;
  return historyMismatchText(
    `a result for another item at index ${role.index} of map ${JSON.stringify(command.name)}; ${REMEDY}`,
  );
}

function isForAnotherItem(role: ItemRole, { inputHash, objectHash }: EntryOfKind<'completed'>): boolean {
  if (isScalar(role.item)) return inputHash !== undefined && hashOf(role.item) !== inputHash;
  // A deploy may change an object, but the object must not turn up at another index.
  return objectHash !== undefined && role.objectHash !== objectHash && objectHashesOf(role.items).has(objectHash);
}

function objectHashesOf(items: readonly unknown[]): ReadonlySet<string | undefined> {
  return objectHashesByList.getOrInsertComputed(items, () => new Set(items.map(objectHashOf)));
}

/** Returns undefined for a string, a number, and an item that is not plain data, such as a function. */
export function objectHashOf(item: unknown): string | undefined {
  if (isScalar(item)) return undefined;
  try {
    return shortHash(withUnwatchedReads(() => toStoredValue(item, 'an item')));
  } catch {
    return undefined;
  }
}

function describeItem(item: unknown, index: number, redact: Redact | undefined): string {
  const shown = isScalar(item) ? redactText(JSON.stringify(item), redact) : undefined;
  return `item${shown === undefined || shown.length > MAX_SHOWN_ITEM_LENGTH ? '' : ` ${shown}`} at index ${index}`;
}

/** A deploy may add a field to an object without making it another item. */
function isScalar(item: unknown): item is string | number {
  return typeof item === 'string' || typeof item === 'number';
}

function hashOf(item: string | number): string {
  return shortHash(String(item));
}
