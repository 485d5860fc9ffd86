// Makes a repeated read of a long journal or inbox fetch only what is new, whichever process has written it.
//
// Every read still goes to the store. Its answer repeats the last row that the cache has, which proves that both belong
// to one history. After a retry, a reused id or a database restore they differ, and the part is read from its beginning.
// The cache holds stored JSON, so callers receive copies and encoded values stay encoded.
import type { LRUCache } from 'lru-cache';
import { sizedCache } from '../../core/base/bounded.js';
import { workflowLeaseLostError } from '../../core/formats/lease-lost.js';
import type { ReadPositions } from '../../ports/workflow/partial-reads.js';
import { isCacheCurrent } from '../../ports/workflow/workflow-state.js';
import type {
  AcquireRequest,
  AcquiredWorkflow,
  InboxEvent,
  ReadLimits,
  WorkflowKey,
  WorkflowSnapshot,
  WorkflowStore,
} from '../../ports/workflow/workflow-store.js';
import { workflowKeyString } from '../events/workflow-ids.js';
import { inboxTooLargeError } from './runs/history-limits.js';
import { isInternalRecord, recordKindOf } from './internal/record-kinds.js';

/** Shorter parts cost less than the extra call that follows an acquisition. */
const MIN_ENTRIES_TO_CACHE = 64;
const MIN_EVENTS_TO_CACHE = 16;
const BYTES_PER_PART = 1_024;
const BYTES_PER_ITEM = 64;
const AFTER_EVERY_ROW = Number.MAX_SAFE_INTEGER;

export type SnapshotReader = Pick<WorkflowStore, 'acquire' | 'read' | 'inbox'>;

export interface SelectiveLimits extends ReadLimits {
  /** Saves the parsing of the cached entries whose stored JSON fails this test. The first and the last entry stay. */
  readonly selectsEntry?: ((json: string) => boolean) | undefined;
}

export interface SelectedSnapshot extends WorkflowSnapshot {
  /** The number of entries that `selectsEntry` has left out. */
  readonly omittedEntryCount?: number | undefined;
}

/** An entry or event. Entries before the last row of a read have the `seq` 0, because no later read begins there. */
interface Item {
  readonly seq: number;
  readonly json: string;
}

/** A journal or an inbox. */
interface Part {
  readonly items: readonly Item[];
  /** A journal belongs to one run, whereas an inbox outlasts `continueAsNew`. */
  readonly run?: string;
}

/** A first read leaves only this, so that a scan of many workflows copies none of them. */
const EMPTY: Part = { items: [] };

export class SnapshotCache implements SnapshotReader {
  readonly #store: SnapshotReader;
  readonly #journals: LRUCache<string, Part>;
  readonly #inboxes: LRUCache<string, Part>;
  readonly #maxInboxBytes: number | undefined;
  #isIgnoredByStore = false;

  /** @param maxInboxBytes applies to each read and acquisition of a workflow */
  constructor(store: SnapshotReader, maxBytes: number, maxInboxBytes?: number) {
    this.#store = store;
    this.#maxInboxBytes = maxInboxBytes;
    this.#journals = sizedCache(maxBytes / 2);
    this.#inboxes = sizedCache(maxBytes / 2);
  }

  async acquire(key: WorkflowKey, given: AcquireRequest): Promise<AcquiredWorkflow | undefined> {
    const request = { ...given, ...this.#inboxLimitOf(key) };
    const omits = this.#cachedParts(key);
    if (omits === undefined) return this.#noteLongParts(key, await this.#store.acquire(key, request));
    const acquired = this.#noteLongParts(key, await this.#store.acquire(key, { ...request, omits }));
    if (acquired === undefined) return undefined;
    const { record, epoch, writeVersion, wasTakenOver } = acquired;
    const needsJournal = omits.journal && !isCacheCurrent(request.known, { seed: record.seed, writeVersion });
    if (!needsJournal && !omits.inbox) return acquired;
    // A separate read is safe, because only the lease holder changes the journal or consumes events.
    const read = await this.#readNew(key, needsJournal ? { maxJournalBytes: request.maxJournalBytes } : undefined);
    if (read?.record.seed !== record.seed) throw workflowLeaseLostError(key);
    if (needsJournal) return { ...read, record, epoch, writeVersion, wasTakenOver };
    const { inbox, omittedInboxBytes } = read;
    return { ...acquired, inbox, ...(omittedInboxBytes !== undefined && { omittedInboxBytes }) };
  }

  async read(
    key: WorkflowKey,
    { selectsEntry, ...limits }: SelectiveLimits = {},
  ): Promise<SelectedSnapshot | undefined> {
    if (limits.matching !== undefined) return this.#store.read(key, limits);
    if (this.#cachedParts(key) !== undefined) return this.#readNew(key, limits, selectsEntry);
    return this.#noteLongParts(key, await this.#store.read(key, { ...limits, ...this.#inboxLimitOf(key) }));
  }

  inbox(key: WorkflowKey, afterSeq: number): Promise<readonly InboxEvent[]> {
    if (afterSeq > 0 || this.#cachedParts(key)?.inbox !== true) return this.#store.inbox(key, afterSeq);
    return this.#readNew(key, undefined).then((read) => {
      if (read?.omittedInboxBytes !== undefined) throw inboxTooLargeError(read.omittedInboxBytes);
      return read?.inbox ?? [];
    });
  }

  /** A controller needs all its commands. */
  #inboxLimitOf(key: WorkflowKey): Pick<ReadLimits, 'maxInboxBytes'> {
    return this.#maxInboxBytes === undefined || isInternalRecord(key) ? {} : { maxInboxBytes: this.#maxInboxBytes };
  }

  /** Without limits, the read leaves out the journal. */
  #withInboxLimit(key: WorkflowKey, limits: ReadLimits = { maxJournalBytes: 0 }): ReadLimits {
    return { ...limits, ...this.#inboxLimitOf(key) };
  }

  #cachedParts(key: WorkflowKey): AcquireRequest['omits'] {
    if (this.#isIgnoredByStore) return undefined;
    const text = workflowKeyString(key);
    const journal = this.#journals.get(text) !== undefined;
    const inbox = this.#inboxes.get(text) !== undefined;
    return journal || inbox ? { journal, inbox } : undefined;
  }

  #noteLongParts<T extends WorkflowSnapshot>(key: WorkflowKey, snapshot: T | undefined): T | undefined {
    if (snapshot === undefined) return undefined;
    if (snapshot.journal.length >= MIN_ENTRIES_TO_CACHE) noteLongPart(this.#journals, key);
    if (snapshot.inbox.length >= MIN_EVENTS_TO_CACHE) noteLongPart(this.#inboxes, key);
    return snapshot;
  }

  /** @param limits undefined if the caller needs no journal */
  async #readNew(
    key: WorkflowKey,
    limits: ReadLimits | undefined,
    selectsEntry?: SelectiveLimits['selectsEntry'],
  ): Promise<SelectedSnapshot | undefined> {
    const text = workflowKeyString(key);
    let journal = this.#journals.get(text) ?? EMPTY;
    let inbox = this.#inboxes.get(text) ?? EMPTY;
    const wanted = this.#withInboxLimit(key, limits);
    for (;;) {
      const since = { journalSeq: limits ? lastSeqOf(journal) : AFTER_EVERY_ROW, inboxSeq: lastSeqOf(inbox) };
      const answer = await this.#store.read(key, { ...wanted, since });
      if (answer === undefined) return undefined;
      if (answer.omittedInboxBytes !== undefined) {
        this.#inboxes.delete(text);
        return this.#store.read(key, wanted);
      }
      const { positions, ...read } = answer;
      this.#isIgnoredByStore = positions === undefined;
      if (positions === undefined) return read;
      const hasJournal = limits !== undefined && read.omittedJournalBytes === undefined;
      const entries = hasJournal ? entriesBefore(read, journal) : [];
      const events = eventsBefore(read, positions, inbox);
      if (entries !== undefined && events !== undefined) {
        if (hasJournal) this.#keepJournal(text, entries, read, positions);
        this.#keepInbox(text, events, read);
        return { ...read, ...prependEntries(entries, read.journal, selectsEntry), inbox: prepend(events, read.inbox) };
      }
      if (entries === undefined) journal = EMPTY;
      if (events === undefined) inbox = EMPTY;
    }
  }

  #keepJournal(key: string, items: readonly Item[], read: WorkflowSnapshot, positions: ReadPositions): void {
    const lastRowIndex = read.journal.length - positions.lastRowLength;
    const seqOf = (_: unknown, index: number): number => (index < lastRowIndex ? 0 : positions.lastRowSeq);
    if (items.length + read.journal.length < MIN_ENTRIES_TO_CACHE) this.#journals.delete(key);
    else keep(this.#journals, key, { items, run: runOf(read) }, read.journal, seqOf);
  }

  #keepInbox(key: string, items: readonly Item[], { inbox }: WorkflowSnapshot): void {
    if (items.length + inbox.length < MIN_EVENTS_TO_CACHE) this.#inboxes.delete(key);
    else keep(this.#inboxes, key, { items }, inbox, ({ seq }) => seq);
  }
}

/** A controller consumes its whole inbox each time, so it has nothing to cache. */
function noteLongPart(cache: LRUCache<string, Part>, key: WorkflowKey): void {
  const text = workflowKeyString(key);
  if (recordKindOf(key) === undefined && cache.get(text) === undefined) {
    cache.set(text, EMPTY, { size: BYTES_PER_PART });
  }
}

function keep<T>(
  cache: LRUCache<string, Part>,
  key: string,
  earlier: Part,
  added: readonly T[],
  seqOf: (value: T, index: number) => number,
): void {
  const items = [...earlier.items];
  let bytes = items.reduce((sum, { json }) => sum + json.length + BYTES_PER_ITEM, BYTES_PER_PART);
  for (const [index, value] of added.entries()) {
    if (bytes > cache.maxSize) break;
    const json = JSON.stringify(value);
    bytes += json.length + BYTES_PER_ITEM;
    items.push({ seq: seqOf(value, index), json });
  }
  cache.set(key, { ...earlier, items }, { size: bytes });
}

/** Returns the cached entries that the store has left out, or undefined if they belong to another history. */
function entriesBefore(read: WorkflowSnapshot, cached: Part): readonly Item[] | undefined {
  const lastSeq = lastSeqOf(cached);
  if (lastSeq === 0) return [];
  const lastRow = cached.items.filter(({ seq }) => seq === lastSeq);
  const isRepeated = lastRow.every(({ json }, index) => json === JSON.stringify(read.journal[index]));
  return isRepeated && cached.run === runOf(read) ? cached.items.slice(0, -lastRow.length) : undefined;
}

/** The same for events, without those that have been consumed since. */
function eventsBefore(
  read: WorkflowSnapshot,
  { inboxRanges }: ReadPositions,
  cached: Part,
): readonly Item[] | undefined {
  if (inboxRanges.length === 0 || cached.items.length === 0) return [];
  const itemBySeq = new Map(cached.items.map((item) => [item.seq, item]));
  const unconsumed: Item[] = [];
  for (const [first, last] of inboxRanges) {
    for (let seq = first; seq <= last; seq++) {
      const item = itemBySeq.get(seq);
      if (item === undefined) return undefined;
      unconsumed.push(item);
    }
  }
  const newest = unconsumed.pop();
  return newest?.json === JSON.stringify(read.inbox[0]) ? unconsumed : undefined;
}

function prependEntries(
  cached: readonly Item[],
  read: WorkflowSnapshot['journal'],
  selectsEntry: SelectiveLimits['selectsEntry'],
): Pick<SelectedSnapshot, 'journal' | 'omittedEntryCount'> {
  if (selectsEntry === undefined) return { journal: prepend(cached, read) };
  const selected = cached.filter(({ json }, index) => index === 0 || selectsEntry(json));
  return { journal: prepend(selected, read), omittedEntryCount: cached.length - selected.length };
}

function prepend<T>(cached: readonly Item[], read: readonly T[]): readonly T[] {
  return cached.map(({ json }) => JSON.parse(json) as T).concat(read);
}

function lastSeqOf({ items }: Part): number {
  return items.at(-1)?.seq ?? 0;
}

/** A run that begins again after a restore or deletion can have the same seed. */
function runOf({ record }: WorkflowSnapshot): string {
  return `${record.run}/${record.runStartedMs}/${record.seed}`;
}
