// An in-memory MetadataStore, for tests and non-durable brokers.
import { PulseworkError } from '../../core/base/errors.js';
import {
  checkExpectedVersion,
  checkMetadataPath,
  checkMetadataRange,
  checkMetadataWrite,
  compareMetadataNames,
  distinctIndexKeys,
  childNameOf,
  formatSequentialPath,
} from '../../core/formats/metadata-rules.js';
import type {
  IndexedEntry,
  IndexKey,
  IndexRange,
  MetadataEntry,
  MetadataStore,
  PathRange,
  PutOptions,
  SequenceWatch,
} from '../../ports/metadata-store.js';
import { SortedList } from './sorted-list.js';
import { runInMicrotask } from '../../core/base/async/microtask.js';

interface StoredEntry {
  readonly value: Uint8Array;
  readonly version: number;
  readonly indexes: readonly IndexKey[];
}

interface IndexPosition {
  readonly key: string;
  readonly path: string;
}

/** Creates a metadata store that keeps its entries only in memory. */
export function memoryMetadataStore(): MetadataStore {
  return new MemoryMetadataStore();
}

class MemoryMetadataStore implements MetadataStore {
  readonly name = 'memory';
  #state: 'new' | 'open' | 'closed' = 'new';
  /** The last version or sequence number assigned. */
  #lastVersionNumber = 0;
  readonly #entries = new Map<string, StoredEntry>();
  readonly #paths = new SortedList<string>(compareMetadataNames);
  readonly #indexes = new Map<string, SortedList<IndexPosition>>();
  readonly #watchesByPrefix = new Map<string, Set<MemoryWatch>>();

  async open(): Promise<void> {
    if (this.#state === 'closed') this.#checkOpen();
    this.#state = 'open';
  }

  async get(path: string): Promise<MetadataEntry | undefined> {
    this.#checkOpen();
    checkMetadataPath(path);
    return this.#entries.has(path) ? this.#read(path) : undefined;
  }

  async put(path: string, value: Uint8Array, options: PutOptions = {}): Promise<number> {
    this.#checkOpen();
    checkMetadataWrite(path, value, options.indexes);
    checkExpectedVersion(path, options.expectedVersion, this.#entries.get(path)?.version);
    return this.#putEntry(path, value, options.indexes);
  }

  async delete(path: string, options: { readonly expectedVersion?: number | undefined } = {}): Promise<boolean> {
    this.#checkOpen();
    checkMetadataPath(path);
    const stored = this.#entries.get(path);
    checkExpectedVersion(path, options.expectedVersion, stored?.version);
    if (stored === undefined) return false;
    this.#removeFromIndexes(path, stored);
    this.#entries.delete(path);
    this.#paths.delete(path);
    return true;
  }

  async append(
    prefix: string,
    value: Uint8Array,
    options: { readonly indexes?: readonly IndexKey[] | undefined } = {},
  ): Promise<{ readonly path: string; readonly version: number }> {
    this.#checkOpen();
    checkMetadataWrite(prefix, value, options.indexes);
    // Skip sequence numbers whose path was already written with `put`.
    while (this.#entries.has(formatSequentialPath(prefix, this.#lastVersionNumber + 1))) this.#lastVersionNumber += 1;
    const path = formatSequentialPath(prefix, this.#lastVersionNumber + 1);
    const version = this.#putEntry(path, value, options.indexes);
    for (const watch of this.#watchesByPrefix.get(prefix) ?? []) watch.notify();
    return { path, version };
  }

  async children(path: string): Promise<readonly string[]> {
    this.#checkOpen();
    if (path !== '/') checkMetadataPath(path);
    const above = path === '/' ? path : `${path}/`;
    const names = new Set<string>();
    for (const below of this.#paths.iterateFrom((other) => compareMetadataNames(other, above) >= 0)) {
      if (!below.startsWith(above)) break;
      names.add(childNameOf(above, below));
    }
    return [...names].sort(compareMetadataNames);
  }

  async scan(range: PathRange): Promise<readonly MetadataEntry[]> {
    this.#checkOpen();
    checkMetadataRange({ ...range });
    const { from = '', after, to, limit = Infinity } = range;
    const found: MetadataEntry[] = [];
    const isReached = (path: string): boolean =>
      compareMetadataNames(path, from) >= 0 && (after === undefined || compareMetadataNames(path, after) > 0);
    for (const path of this.#paths.iterateFrom(isReached)) {
      if (found.length >= limit || (to !== undefined && compareMetadataNames(path, to) >= 0)) break;
      found.push(this.#read(path));
    }
    return found;
  }

  async scanIndex(range: IndexRange): Promise<readonly IndexedEntry[]> {
    this.#checkOpen();
    const { index, after, ...bounds } = range;
    checkMetadataRange({ index, afterKey: after?.key, afterPath: after?.path, ...bounds });
    const { from = range.key ?? '', to, limit = Infinity } = bounds;
    const found: IndexedEntry[] = [];
    const isReached = (place: IndexPosition): boolean =>
      compareMetadataNames(place.key, from) >= 0 && (after === undefined || comparePositions(place, after) > 0);
    for (const { key, path } of this.#indexes.get(index)?.iterateFrom(isReached) ?? []) {
      if (found.length >= limit || (to !== undefined && compareMetadataNames(key, to) >= 0)) break;
      if (range.key !== undefined && key !== range.key) break;
      found.push({ key, ...this.#read(path) });
    }
    return found;
  }

  async watch(prefix: string, onNewer: () => void): Promise<SequenceWatch> {
    this.#checkOpen();
    checkMetadataPath(prefix);
    const watch = new MemoryWatch(onNewer, () => {
      const watches = this.#watchesByPrefix.get(prefix);
      watches?.delete(watch);
      if (watches?.size === 0) this.#watchesByPrefix.delete(prefix);
    });
    const watches = this.#watchesByPrefix.get(prefix) ?? new Set<MemoryWatch>();
    this.#watchesByPrefix.set(prefix, watches.add(watch));
    return watch;
  }

  async close(): Promise<void> {
    this.#state = 'closed';
    for (const watches of [...this.#watchesByPrefix.values()]) for (const watch of [...watches]) watch.close();
  }

  #putEntry(path: string, value: Uint8Array, indexes: readonly IndexKey[] | undefined): number {
    const before = this.#entries.get(path);
    if (before === undefined) this.#paths.add(path);
    else this.#removeFromIndexes(path, before);
    this.#lastVersionNumber += 1;
    const stored = {
      value: new Uint8Array(value),
      version: this.#lastVersionNumber,
      indexes: distinctIndexKeys(indexes),
    };
    this.#entries.set(path, stored);
    for (const { index, key } of stored.indexes) {
      const places = this.#indexes.get(index) ?? new SortedList<IndexPosition>(comparePositions);
      places.add({ key, path });
      this.#indexes.set(index, places);
    }
    return stored.version;
  }

  #removeFromIndexes(path: string, { indexes }: StoredEntry): void {
    for (const { index, key } of indexes) {
      const places = this.#indexes.get(index);
      places?.delete({ key, path });
      if (places?.isEmpty === true) this.#indexes.delete(index);
    }
  }

  #read(path: string): MetadataEntry {
    const { value, version } = this.#entries.get(path) as StoredEntry;
    return { path, value: new Uint8Array(value), version };
  }

  #checkOpen(): void {
    if (this.#state === 'open') return;
    throw this.#state === 'closed'
      ? new PulseworkError('ALREADY_CLOSED', 'the metadata store (in memory) is closed')
      : new PulseworkError('ILLEGAL_STATE', 'the metadata store (in memory) is not open yet; call open() first');
  }
}

/** Notifies its listener asynchronously, coalescing appends into one call. */
class MemoryWatch implements SequenceWatch {
  readonly #onEntryAppended: () => void;
  readonly #unregister: () => void;
  #isClosed = false;
  #isNotifyPending = false;

  constructor(onEntryAppended: () => void, leave: () => void) {
    this.#onEntryAppended = onEntryAppended;
    this.#unregister = leave;
  }

  notify(): void {
    if (this.#isNotifyPending) return;
    this.#isNotifyPending = true;
    runInMicrotask(() => {
      this.#isNotifyPending = false;
      if (!this.#isClosed) this.#onEntryAppended();
    });
  }

  close(): void {
    this.#isClosed = true;
    this.#unregister();
  }
}

function comparePositions(a: IndexPosition, b: IndexPosition): number {
  return compareMetadataNames(a.key, b.key) || compareMetadataNames(a.path, b.path);
}
