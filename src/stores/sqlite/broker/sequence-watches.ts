// Watches sequences for new entries. Local appends notify immediately; other processes' appends are found by polling.
import { formatSequentialPath } from '../../../core/formats/metadata-rules.js';
import type { Clock } from '../../../ports/clock.js';
import type { SequenceWatch } from '../../../ports/metadata-store.js';
import type { MetadataStatements } from './metadata-statements.js';
import type { SqliteValue } from '../database/sqlite-driver.js';
import { runInMicrotask } from '../../../core/base/async/microtask.js';
import { PollingLoop } from '../../../core/base/async/timers.js';

export interface SequenceWatchesOptions {
  readonly clock: Clock;
  /** `Infinity` if no other process can write. */
  readonly pollIntervalMs: number;
  getStatements(): MetadataStatements;
  runRead<T>(act: () => T): Promise<T>;
}

/** The file's state at the last poll. */
interface FileVersion {
  readonly dataVersion: SqliteValue | undefined;
  readonly versionCounter: number;
}

interface Watch {
  readonly pathPrefix: string;
  readonly onNewEntries: () => void;
  isNotifyScheduled: boolean;
}

export class SequenceWatches {
  readonly #options: SequenceWatchesOptions;
  readonly #watches = new Set<Watch>();
  #lastPolledFileVersion: FileVersion | undefined;
  readonly #polling: PollingLoop;

  constructor(options: SequenceWatchesOptions) {
    this.#options = options;
    this.#polling = new PollingLoop(options.clock, options.pollIntervalMs, () => this.#poll());
  }

  async add(prefix: string, onNewer: () => void): Promise<SequenceWatch> {
    const watch: Watch = { pathPrefix: prefix, onNewEntries: onNewer, isNotifyScheduled: false };
    // Take a new baseline before the watch is confirmed, so that every later append is detected.
    if (this.#watches.size === 0) this.#lastPolledFileVersion = undefined;
    this.#watches.add(watch);
    try {
      const seen = await this.#options.runRead(() => this.#readFileVersion());
      this.#lastPolledFileVersion ??= seen;
    } catch (error) {
      this.#remove(watch);
      throw error;
    }
    if (this.#watches.size > 0) this.#polling.start();
    return { close: () => this.#remove(watch) };
  }

  /** Called after this store commits an append. */
  onAppended(prefix: string): void {
    for (const watch of this.#watches) if (watch.pathPrefix === prefix) this.#notify(watch);
  }

  close(): void {
    for (const watch of [...this.#watches]) this.#remove(watch);
  }

  #remove(watch: Watch): void {
    this.#watches.delete(watch);
    if (this.#watches.size === 0) this.#polling.stop();
  }

  async #poll(): Promise<void> {
    try {
      const newer = await this.#options.runRead(() => this.#watchesWithNewEntries());
      for (const watch of newer) this.#notify(watch);
    } catch {
      // The next poll catches up. Regular store calls report file errors.
    }
  }

  #watchesWithNewEntries(): readonly Watch[] {
    const before = this.#lastPolledFileVersion;
    const statements = this.#options.getStatements();
    if (before === undefined || statements.readDataVersion() === before.dataVersion) return [];
    // Update the baseline first, so that a concurrent append is reported twice rather than missed.
    this.#lastPolledFileVersion = this.#readFileVersion();
    return [...this.#watches].filter(({ pathPrefix }) =>
      statements.hasPathBetween(formatSequentialPath(pathPrefix, before.versionCounter), `${pathPrefix}-:`),
    );
  }

  #readFileVersion(): FileVersion {
    const statements = this.#options.getStatements();
    const dataVersion = statements.readDataVersion();
    return { dataVersion, versionCounter: statements.readVersionCounter() };
  }

  /** Notifies asynchronously, coalescing appends into one call. */
  #notify(watch: Watch): void {
    if (watch.isNotifyScheduled) return;
    watch.isNotifyScheduled = true;
    runInMicrotask(() => {
      watch.isNotifyScheduled = false;
      if (this.#watches.has(watch)) watch.onNewEntries();
    });
  }
}
