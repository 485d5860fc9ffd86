// Watches sequences for new entries. Local appends notify immediately; other processes' appends are found by polling.
import { sequencePath } from '../../../core/records/metadata-rules.js';
import type { Clock, Timer } from '../../../ports/clock.js';
import type { SequenceWatch } from '../../../ports/metadata-store.js';
import type { MetadataStatements } from './metadata-statements.js';
import type { SqliteValue } from '../database/sqlite-driver.js';
import { inMicrotask } from '../../../core/base/microtask.js';

export interface SequenceWatchesOptions {
  readonly clock: Clock;
  /** `Infinity` if no other process can write. */
  readonly pollIntervalMs: number;
  statements(): MetadataStatements;
  read<T>(act: () => T): Promise<T>;
}

/** The file's state at the last poll. */
interface FileVersion {
  readonly dataVersion: SqliteValue | undefined;
  readonly lastNumber: number;
}

interface Watch {
  readonly prefix: string;
  readonly onNewer: () => void;
  isCalling: boolean;
}

export class SequenceWatches {
  readonly #options: SequenceWatchesOptions;
  readonly #watches = new Set<Watch>();
  #lastVersion: FileVersion | undefined;
  #timer: Timer | undefined;

  constructor(options: SequenceWatchesOptions) {
    this.#options = options;
  }

  async add(prefix: string, onNewer: () => void): Promise<SequenceWatch> {
    const watch = { prefix, onNewer, isCalling: false };
    // Take a new baseline before the watch is confirmed, so that every later append is detected.
    if (this.#watches.size === 0) this.#lastVersion = undefined;
    this.#watches.add(watch);
    try {
      const seen = await this.#options.read(() => this.#readVersion());
      this.#lastVersion ??= seen;
    } catch (error) {
      this.#watches.delete(watch);
      throw error;
    }
    this.#schedulePoll();
    return { close: () => this.#remove(watch) };
  }

  /** Called after this store commits an append. */
  onAppended(prefix: string): void {
    for (const watch of this.#watches) if (watch.prefix === prefix) this.#notify(watch);
  }

  close(): void {
    for (const watch of [...this.#watches]) this.#remove(watch);
  }

  #remove(watch: Watch): void {
    this.#watches.delete(watch);
    if (this.#watches.size > 0) return;
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #schedulePoll(): void {
    const { clock, pollIntervalMs } = this.#options;
    if (pollIntervalMs === Infinity || this.#timer !== undefined || this.#watches.size === 0) return;
    this.#timer = clock.setTimer(pollIntervalMs, () => void this.#poll());
  }

  async #poll(): Promise<void> {
    this.#timer = undefined;
    try {
      const newer = await this.#options.read(() => this.#watchesWithNewEntries());
      for (const watch of newer) this.#notify(watch);
    } catch {
      // The next poll catches up. Regular store calls report file errors.
    }
    this.#schedulePoll();
  }

  #watchesWithNewEntries(): readonly Watch[] {
    const before = this.#lastVersion;
    const statements = this.#options.statements();
    if (before === undefined || statements.dataVersion() === before.dataVersion) return [];
    // Update the baseline first, so that a concurrent append is reported twice rather than missed.
    this.#lastVersion = this.#readVersion();
    return [...this.#watches].filter(({ prefix }) =>
      statements.hasPathBetween(sequencePath(prefix, before.lastNumber), `${prefix}-:`),
    );
  }

  #readVersion(): FileVersion {
    const statements = this.#options.statements();
    const dataVersion = statements.dataVersion();
    return { dataVersion, lastNumber: statements.lastNumber() };
  }

  /** Notifies asynchronously, coalescing appends into one call. */
  #notify(watch: Watch): void {
    if (watch.isCalling) return;
    watch.isCalling = true;
    inMicrotask(() => {
      watch.isCalling = false;
      if (this.#watches.has(watch)) watch.onNewer();
    });
  }
}
