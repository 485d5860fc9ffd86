// Ties the results of `flow.map` to its list. The facts go on results and not on commands, so that a deploy may still
// change an item that has not finished.
import { describeValue, toError } from '../../../core/base/errors.js';
import type { OptionChecker } from '../../../core/base/options.js';
import { historyMismatchText } from '../../../core/base/released-texts.js';
import { redactText, type Redact } from '../../../core/outcome/redaction.js';
import type { EntryOfKind } from '../../../core/formats/decoded-entry.js';
import type { JournalEntry } from '../../../core/formats/workflow-journal.js';
import { toStoredValue } from '../../define/plain-value.js';
import { withUnwatchedReads } from '../../values/added-fields.js';
import { shortHash } from '../../values/run-values.js';
import { isContainer } from '../../values/value-paths.js';
import type { Command } from '../command.js';
import type { MapRole } from '../command-specs.js';
import { isStep } from '../commands/step.js';

const MAX_SHOWN_ITEM_LENGTH = 100;
const REMEDY = 'restore the list, and make the change inside a step or behind flow.patched()';
const LOST_ITEM_REMEDY =
  'restore the list and make the change inside the step, or give the map a "key" that returns each item in its earlier form';

const objectHashesByList = new WeakMap<readonly unknown[], ReadonlySet<string | undefined>>();

type ItemRole = Extract<MapRole, { kind: 'item' }>;
type ItemHashes = Pick<EntryOfKind<'completed'>, 'inputHash' | 'objectHash' | 'isItemFixed' | 'keyHash'>;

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
    return entry.kind === 'completed' && role.kind === 'item' ? withItemOfFork(run, role, entry) : entry;
  }
  if (entry.kind === 'completed') {
    if (role.kind === 'start') return { ...entry, itemCount: role.itemCount };
    return { ...entry, ...(!isScalar(role.item) && { itemCount: role.itemCount }), ...hashesToRecord(role) };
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
  role: ItemRole,
  kept: EntryOfKind<'completed'>,
): JournalEntry {
  if (origin === undefined || origin.id === id) return kept;
  const forms = [storedItemOf(role.item), role.key].filter((form) => form !== undefined);
  const originals = forms.flatMap((form) => [
    mapStrings(form, (text) => text.replace(id, () => origin.id)),
    mapStrings(form, (text) => text.replaceAll(id, () => origin.id)),
  ]);
  return originals.some((each) => isRecordedForm(each, kept)) ? { ...kept, ...hashesToRecord(role) } : kept;
}

function mapStrings(stored: unknown, map: (text: string) => string): unknown {
  if (typeof stored === 'string') return map(stored);
  if (Array.isArray(stored)) return stored.map((part) => mapStrings(part, map));
  if (!isContainer(stored)) return stored;
  return Object.fromEntries(Object.entries(stored).map(([name, part]) => [name, mapStrings(part, map)]));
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
  if (role.kind === 'start' || mayBeSameItem(role, entry)) return undefined;
  const place = `at index ${role.index} of map ${JSON.stringify(command.name)}`;
  return historyMismatchText(
    isAnotherItem(role, entry)
      ? `a result for another item ${place}; ${REMEDY}`
      : `a result ${place} for an item that the list no longer has; ${LOST_ITEM_REMEDY}`,
  );
}

/** A lost item may only have gained a field, so it is no evidence that the code has taken another path. */
export function isLostItemText(message: string): boolean {
  return message.endsWith(LOST_ITEM_REMEDY);
}

/** A result has no hash if its item was not plain data, or if an early release has recorded it. */
function mayBeSameItem(role: ItemRole, recorded: ItemHashes): boolean {
  if ((recorded.inputHash ?? recorded.objectHash ?? recorded.keyHash) === undefined) return true;
  if (sharesHash(hashesOfItem(role), recorded)) return true;
  // Without a key, an id may stand for the object whose key it was.
  const key = role.key ?? (isScalar(role.item) ? role.item : undefined);
  if (key !== undefined && isRecordedForm(key, recorded)) return true;
  const mayHaveChanged = recorded.objectHash !== undefined && recorded.isItemFixed !== true;
  return mayHaveChanged && !isAnotherItem(role, recorded);
}

/** A key may also be the whole item, in the form that it had before the map got its `key` option. */
function isRecordedForm(stored: unknown, recorded: ItemHashes): boolean {
  return shortHash(stored) === recorded.keyHash || sharesHash(hashesOf(stored), recorded);
}

/** Whether the index has another id or key now, or the object has turned up at another index. */
function isAnotherItem(role: ItemRole, { inputHash, objectHash, keyHash }: ItemHashes): boolean {
  if (role.key === undefined ? inputHash !== undefined && isScalar(role.item) : keyHash !== undefined) return true;
  return objectHash !== undefined && objectHashesOf(role.items).has(objectHash);
}

function objectHashesOf(items: readonly unknown[]): ReadonlySet<string | undefined> {
  return objectHashesByList.getOrInsertComputed(items, () => new Set(items.map(objectHashOf)));
}

function sharesHash({ inputHash, objectHash }: ItemHashes, recorded: ItemHashes): boolean {
  return inputHash === undefined
    ? objectHash !== undefined && objectHash === recorded.objectHash
    : inputHash === recorded.inputHash;
}

/** The item's own hash stays beside that of its key, so that a rollback may remove the `key` option. */
function hashesToRecord(role: ItemRole): ItemHashes {
  const own = hashesOfItem(role);
  return {
    ...own,
    ...(own.objectHash !== undefined && { isItemFixed: true }),
    ...(role.key !== undefined && { keyHash: shortHash(role.key) }),
  };
}

function hashesOfItem({ item, objectHash }: ItemRole): ItemHashes {
  if (isScalar(item)) return hashesOf(item);
  return objectHash === undefined ? {} : { objectHash };
}

function hashesOf(stored: unknown): ItemHashes {
  return isScalar(stored) ? { inputHash: shortHash(String(stored)) } : { objectHash: shortHash(stored) };
}

/** Returns the stored form of each key. No step receives a key, so it may read an input field that is new to the run. */
export function readKeys(
  items: readonly unknown[],
  keyOf: (item: unknown) => unknown,
  check: OptionChecker,
): readonly unknown[] {
  const keys: unknown[] = [];
  try {
    for (const item of items) keys.push(withUnwatchedReads(() => toStoredKey(keyOf(item))));
  } catch (error) {
    check.problem(`"key" has failed for the item at index ${keys.length}: ${toError(error).message}`);
  }
  check.throwIfAny();
  checkKeysAreUnique(items, keys, check);
  return keys;
}

/** Two items with one key could swap places unnoticed. That is harmless only if they are equal. */
function checkKeysAreUnique(items: readonly unknown[], keys: readonly unknown[], check: OptionChecker): void {
  const firstIndexByKey = new Map<string, number>();
  for (const [index, key] of keys.entries()) {
    const first = firstIndexByKey.getOrInsert(JSON.stringify(key), index);
    if (first === index || shortHash(storedItemOf(items[first])) === shortHash(storedItemOf(items[index]))) continue;
    check.problem(`"key" must be unique, but the different items at index ${first} and ${index} have the same one`);
    break;
  }
  check.throwIfAny();
}

function toStoredKey(key: unknown): unknown {
  if (isScalar(key) || isContainer(key)) return toStoredValue(key, 'a key');
  throw new TypeError(`a key must be a string, a number, an array or a plain object, got ${describeValue(key)}`);
}

/** Returns undefined for a string, a number, and an item that is not plain data, such as a function. */
export function objectHashOf(item: unknown): string | undefined {
  if (isScalar(item)) return undefined;
  const stored = storedItemOf(item);
  return stored === undefined && item !== undefined ? undefined : shortHash(stored);
}

/** Returns undefined for an item that is not plain data. */
function storedItemOf(item: unknown): unknown {
  try {
    return withUnwatchedReads(() => toStoredValue(item, 'an item'));
  } catch {
    return undefined;
  }
}

function describeItem(item: unknown, index: number, redact: Redact | undefined): string {
  const shown = isScalar(item) ? redactText(JSON.stringify(item), redact) : undefined;
  return `item${shown === undefined || shown.length > MAX_SHOWN_ITEM_LENGTH ? '' : ` ${shown}`} at index ${index}`;
}

function isScalar(item: unknown): item is string | number {
  return typeof item === 'string' || typeof item === 'number';
}
