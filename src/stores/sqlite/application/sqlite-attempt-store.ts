// A SQLite AttemptStore for one process at a time. Calls in the same event loop turn share a transaction.
import { PulseworkError } from '../../../core/base/errors.js';
import type { AttemptEnd, AttemptStart } from '../../../core/formats/attempt-records.js';
import { RefCountedResource } from '../../../core/formats/ref-counted-resource.js';
import type { AttemptRecord, AttemptStore, AttemptStoreSummary } from '../../../ports/attempt-store.js';
import type { ProcessTable } from '../../../ports/process-table.js';
import { SqliteAttemptStatements, type StoreLockHolder, type AttemptUpsert } from './sqlite-attempt-statements.js';
import { SqliteFile, type SqliteFileOptions } from '../database/sqlite-file.js';

/** Check for excess records this many times per `maxRecords` writes. */
const EVICTION_CHECKS_PER_MAX_RECORDS = 100;

/** Tokens held by this process. The stored PID is not enough, because PIDs are reused. */
const localLockTokens = new Set<string>();
let lockTokenCounter = 0;

export interface SqliteAttemptSettings extends SqliteFileOptions {
  readonly maxRecords: number;
  readonly takeOverFromOtherHosts: boolean;
  readonly processes: ProcessTable;
}

interface OpenStoreState {
  readonly file: SqliteFile;
  readonly statements: SqliteAttemptStatements;
  readonly lockHolder: StoreLockHolder;
}

export class SqliteAttemptStore implements AttemptStore {
  readonly name: string;
  readonly #settings: SqliteAttemptSettings;
  /** Counts the runtimes that have the store open. */
  readonly #openRefCount: RefCountedResource;
  #openState: OpenStoreState | undefined;
  #summaryAtOpen: AttemptStoreSummary = { records: 0, suspects: 0 };
  #putsSinceEvictionCheck = 0;
  #forgotten = 0;

  constructor(settings: SqliteAttemptSettings) {
    this.name = settings.storeName;
    this.#openRefCount = new RefCountedResource(`attempt store "${this.name}"`);
    this.#settings = settings;
  }

  get forgotten(): number {
    return this.#forgotten;
  }

  open(): Promise<AttemptStoreSummary> {
    return this.#openRefCount.open(
      () => this.#lockAndRecover(),
      () => this.#summaryAtOpen,
    );
  }

  /** Uses the write queue, so that it sees all earlier calls. */
  find(key: string): Promise<AttemptRecord | undefined> {
    return this.#runWrite((statements) => statements.find(key));
  }

  begin(key: string, { attempt, alone }: AttemptStart): Promise<void> {
    return this.#put(key, { state: alone ? 'alone' : 'open', minAttemptCount: attempt - 1, notBeforeMs: undefined });
  }

  end(key: string, { attempts, notBeforeMs }: AttemptEnd): Promise<void> {
    return this.#put(key, { state: 'closed', minAttemptCount: attempts, notBeforeMs });
  }

  delete(key: string): Promise<void> {
    return this.#runWrite((statements) => statements.delete(key));
  }

  close(): Promise<void> {
    return this.#openRefCount.close(() => this.#closeAndUnlock());
  }

  /** Locks the store and recovers the records of a crashed process. */
  async #lockAndRecover(): Promise<void> {
    const { processes, maxRecords } = this.#settings;
    const file = new SqliteFile(this.#settings);
    lockTokenCounter += 1;
    const { host, processId } = processes;
    const holder = {
      host,
      processId,
      lockToken: `${host} ${processId} ${this.#settings.clock.now()} ${lockTokenCounter}`,
    };
    localLockTokens.add(holder.lockToken);
    try {
      const statements = new SqliteAttemptStatements(await file.open());
      const [summary, forgotten] = await file.write(() => {
        this.#checkUnlocked(statements.readLockHolder());
        statements.lockStore(holder);
        statements.markCrashedAttempts();
        return [statements.count(), statements.evictExcess(maxRecords)] as const;
      });
      this.#summaryAtOpen = { ...summary, records: summary.records - forgotten };
      this.#forgotten = forgotten;
      this.#openState = { file, statements, lockHolder: holder };
    } catch (error) {
      localLockTokens.delete(holder.lockToken);
      await file.close();
      throw error;
    }
  }

  async #closeAndUnlock(): Promise<void> {
    if (this.#openState === undefined) return;
    const { file, statements, lockHolder } = this.#openState;
    this.#openState = undefined;
    try {
      await file.write(() => {
        statements.closeRunningAttempts();
        statements.unlockStore(lockHolder.lockToken);
      });
    } finally {
      localLockTokens.delete(lockHolder.lockToken);
      await file.close();
    }
  }

  async #put(key: string, put: AttemptUpsert): Promise<void> {
    const { maxRecords } = this.#settings;
    this.#putsSinceEvictionCheck += 1;
    const looks = this.#putsSinceEvictionCheck >= maxRecords / EVICTION_CHECKS_PER_MAX_RECORDS;
    if (looks) this.#putsSinceEvictionCheck = 0;
    const evicted = await this.#runWrite((statements) => {
      statements.put(key, put);
      return looks ? statements.evictExcess(maxRecords) : 0;
    });
    this.#forgotten += evicted;
  }

  async #runWrite<T>(act: (statements: SqliteAttemptStatements) => T): Promise<T> {
    const { file, statements } = this.#checkOpen();
    return file.write(() => act(statements));
  }

  #checkOpen(): OpenStoreState {
    const problem = this.#openRefCount.notOpenError();
    if (problem !== undefined) throw problem;
    if (this.#openState === undefined) throw new Error('internal error: the attempt store is open but has no file');
    return this.#openState;
  }

  /** @throws PulseworkError STORE_LOCKED */
  #checkUnlocked(holder: StoreLockHolder | undefined): void {
    const { processes, takeOverFromOtherHosts } = this.#settings;
    if (holder === undefined) return;
    const { host, processId, lockToken } = holder;
    if (host !== processes.host) {
      if (takeOverFromOtherHosts) return;
      throw this.#lockedError(
        `process ${processId} on host ${host} holds the lock on the store; if that process is no longer running, set takeOverFromOtherHosts`,
      );
    }
    if (processId === processes.processId) {
      if (localLockTokens.has(lockToken)) {
        throw this.#lockedError('the store is already open in this process; reuse the existing store instance');
      }
      return;
    }
    if (processes.isAlive(processId)) {
      throw this.#lockedError(`process ${processId} has the store open; close the store in that process first`);
    }
  }

  #lockedError(holder: string): PulseworkError {
    return new PulseworkError('STORE_LOCKED', `attempt store "${this.name}": ${holder}`);
  }
}
