// An in-memory AttemptStore for tests. Its AttemptMemory survives a simulated crash, but not a real one.
import { AttemptRecords, type AttemptEnd, type AttemptStart } from '../../core/formats/attempt-records.js';
import { PulseworkError } from '../../core/base/errors.js';
import { assertValidOptions, option, type OptionTable } from '../../core/base/option-table.js';
import type { AttemptRecord, AttemptStore, AttemptStoreSummary } from '../../ports/attempt-store.js';

export interface MemoryAttemptStoreOptions {
  /** Storage to share across simulated restarts. @default a new AttemptMemory */
  readonly memory?: AttemptMemory | undefined;
  /** Maximum records. The least recently updated are evicted. @default 100,000 */
  readonly maxRecords?: number | undefined;
}

/** Simulates a disk in tests: its records survive a simulated process crash. */
export class AttemptMemory {
  /** @internal */
  records: AttemptRecords | undefined;
  /** The store that has it open. @internal */
  owner: object | undefined;

  /** Simulates a crash. The current store can no longer write, and another store may open this memory. */
  processDied(): void {
    this.owner = undefined;
  }
}

/** Creates an in-memory attempt store for tests. @throws ConfigurationError if an option is unknown or invalid */
export function memoryAttemptStore(options: MemoryAttemptStoreOptions = {}): AttemptStore {
  assertValidOptions('memoryAttemptStore', MEMORY_ATTEMPT_STORE_OPTIONS, options);
  return new MemoryAttemptStore(options.memory ?? new AttemptMemory(), options.maxRecords ?? 100_000);
}

const MEMORY_ATTEMPT_STORE_OPTIONS = {
  memory: option.instanceOf('an AttemptMemory', AttemptMemory),
  maxRecords: option.positiveInteger(),
} satisfies OptionTable<MemoryAttemptStoreOptions>;

class MemoryAttemptStore implements AttemptStore {
  readonly name = 'memory';
  readonly #memory: AttemptMemory;
  readonly #maxRecords: number;
  #records: AttemptRecords | undefined;
  #openCount = 0;
  #crashSuspectCount = 0;
  #wasOpen = false;

  constructor(memory: AttemptMemory, maxRecords: number) {
    this.#memory = memory;
    this.#maxRecords = maxRecords;
  }

  get forgotten(): number {
    return this.#records?.evictedCount ?? 0;
  }

  async open(): Promise<AttemptStoreSummary> {
    const { owner } = this.#memory;
    if (owner !== undefined && owner !== this) {
      throw new PulseworkError('STORE_LOCKED', 'the attempt store is open in another process; close it there first');
    }
    if (owner === undefined) this.#lockAndRecover();
    this.#openCount += 1;
    return { records: this.#requireOpenRecords().size, suspects: this.#crashSuspectCount };
  }

  find(key: string): AttemptRecord | undefined {
    const stored = this.#requireOpenRecords().get(key);
    if (stored === undefined) return undefined;
    const { attempts, notBeforeMs, deaths, state } = stored;
    return { attempts, notBeforeMs, deaths, suspect: state === 'suspect' };
  }

  async begin(key: string, start: AttemptStart): Promise<void> {
    this.#write((records) => records.begin(key, start));
  }

  async end(key: string, end: AttemptEnd): Promise<void> {
    this.#write((records) => records.end(key, end));
  }

  async delete(key: string): Promise<void> {
    this.#write((records) => records.delete(key));
  }

  async close(): Promise<void> {
    if (this.#openCount === 0) return;
    this.#openCount -= 1;
    if (this.#openCount > 0) return;
    if (this.#memory.owner === this) {
      this.#write((records) => records.closeRunningAttempts());
      this.#memory.owner = undefined;
    }
    this.#records = undefined;
  }

  #lockAndRecover(): void {
    const records = new AttemptRecords(this.#maxRecords, this.#memory.records?.entries());
    this.#crashSuspectCount = records.markRunningAsCrashSuspects();
    this.#records = records;
    this.#memory.records = records;
    this.#memory.owner = this;
    this.#wasOpen = true;
    this.#openCount = 0;
  }

  #write(change: (records: AttemptRecords) => unknown): void {
    const records = this.#requireOpenRecords();
    change(records);
    records.evictExcess();
  }

  #requireOpenRecords(): AttemptRecords {
    const records = this.#memory.owner === this ? this.#records : undefined;
    if (records !== undefined) return records;
    throw this.#wasOpen
      ? new PulseworkError('ALREADY_CLOSED', 'the attempt store is closed')
      : new PulseworkError('ILLEGAL_STATE', 'the attempt store is not open yet; call open() first');
  }
}
