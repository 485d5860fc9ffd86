// A SQLite MetadataStore. Confirmed writes are durable and visible to other processes.
import {
  checkExpectedVersion,
  checkMetadataPath,
  checkMetadataRange,
  checkMetadataWrite,
  compareMetadataNames,
  distinctIndexKeys,
  formatSequentialPath,
} from '../../../core/formats/metadata-rules.js';
import type {
  IndexedEntry,
  IndexKey,
  IndexRange,
  MetadataEntry,
  MetadataStore,
  PathRange,
  PutOptions,
  SequenceWatch,
} from '../../../ports/metadata-store.js';
import { MetadataStatements } from './metadata-statements.js';
import { SequenceWatches } from './sequence-watches.js';
import { SqliteFile, type SqliteFileOptions, type SqliteFileView } from '../database/sqlite-file.js';

export interface SqliteMetadataStoreSettings extends SqliteFileOptions {
  readonly pollIntervalMs: number;
}

export class SqliteMetadataStore implements MetadataStore {
  readonly name: string;
  readonly #file: SqliteFileView;
  readonly #watches: SequenceWatches;
  #cachedStatements: MetadataStatements | undefined;

  /** Expects validated settings. @param file a shared file; by default the store opens its own */
  constructor(settings: SqliteMetadataStoreSettings, file: SqliteFileView = new SqliteFile(settings)) {
    this.name = settings.storeName;
    this.#file = file;
    this.#watches = new SequenceWatches({
      clock: settings.clock,
      // With exclusive access every append is local, so polling is unnecessary.
      pollIntervalMs: settings.exclusive ? Infinity : settings.pollIntervalMs,
      getStatements: () => this.#statements,
      runRead: (act) => this.#file.read(act),
    });
  }

  async open(): Promise<void> {
    const connection = await this.#file.open();
    this.#cachedStatements ??= new MetadataStatements(connection);
  }

  async get(path: string): Promise<MetadataEntry | undefined> {
    this.#file.checkOpen();
    checkMetadataPath(path);
    return this.#file.read(() => this.#statements.get(path));
  }

  async put(path: string, value: Uint8Array, options: PutOptions = {}): Promise<number> {
    this.#file.checkOpen();
    const { expectedVersion } = options;
    checkMetadataWrite(path, value, options.indexes);
    const bytes = new Uint8Array(value);
    const indexes = distinctIndexKeys(options.indexes);
    return this.#file.write(() => {
      const found = this.#statements.versionOf(path);
      checkExpectedVersion(path, expectedVersion, found);
      const version = this.#statements.incrementVersionCounter();
      this.#statements.put({ path, value: bytes, version }, indexes, found === undefined);
      return version;
    });
  }

  async delete(path: string, options: { readonly expectedVersion?: number | undefined } = {}): Promise<boolean> {
    this.#file.checkOpen();
    const { expectedVersion } = options;
    checkMetadataPath(path);
    return this.#file.write(() => {
      const found = this.#statements.versionOf(path);
      checkExpectedVersion(path, expectedVersion, found);
      if (found !== undefined) this.#statements.delete(path);
      return found !== undefined;
    });
  }

  async append(
    prefix: string,
    value: Uint8Array,
    options: { readonly indexes?: readonly IndexKey[] | undefined } = {},
  ): Promise<{ readonly path: string; readonly version: number }> {
    this.#file.checkOpen();
    checkMetadataWrite(prefix, value, options.indexes);
    const bytes = new Uint8Array(value);
    const indexes = distinctIndexKeys(options.indexes);
    const appended = await this.#file.write(() => {
      const version = this.#allocateSequenceNumber(prefix);
      const path = formatSequentialPath(prefix, version);
      this.#statements.put({ path, value: bytes, version }, indexes, true);
      return { path, version };
    });
    this.#watches.onAppended(prefix);
    return appended;
  }

  async children(path: string): Promise<readonly string[]> {
    this.#file.checkOpen();
    if (path !== '/') checkMetadataPath(path);
    const names = await this.#file.read(() => this.#statements.listChildNames(path === '/' ? path : `${path}/`));
    return [...names].sort(compareMetadataNames);
  }

  async scan(range: PathRange): Promise<readonly MetadataEntry[]> {
    this.#file.checkOpen();
    checkMetadataRange({ ...range });
    return this.#file.read(() => this.#statements.scan(range));
  }

  async scanIndex(range: IndexRange): Promise<readonly IndexedEntry[]> {
    this.#file.checkOpen();
    const { after, ...bounds } = range;
    checkMetadataRange({ afterKey: after?.key, afterPath: after?.path, ...bounds });
    return this.#file.read(() => this.#statements.scanIndex(range));
  }

  async watch(prefix: string, onNewer: () => void): Promise<SequenceWatch> {
    this.#file.checkOpen();
    checkMetadataPath(prefix);
    return this.#watches.add(prefix, onNewer);
  }

  async close(): Promise<void> {
    this.#watches.close();
    await this.#file.close();
    this.#cachedStatements = undefined;
  }

  /** Skips sequence numbers whose path was already written with `put`. */
  #allocateSequenceNumber(prefix: string): number {
    for (;;) {
      const number = this.#statements.incrementVersionCounter();
      if (this.#statements.versionOf(formatSequentialPath(prefix, number)) === undefined) return number;
    }
  }

  get #statements(): MetadataStatements {
    return this.#cachedStatements as MetadataStatements;
  }
}
