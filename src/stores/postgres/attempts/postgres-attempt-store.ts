// A PostgreSQL AttemptStore shared by several processes. An open connection shows that a process is alive, and any
// process can recover the attempts of a dead one. Concurrent calls are batched.
import type { AttemptEnd, AttemptStart } from '../../../core/formats/attempt-records.js';
import { RefCountedResource } from '../../../core/formats/ref-counted-resource.js';
import { rowToAttemptRecord } from '../../../ports/attempt-row.js';
import type { AttemptRecord, AttemptStore, AttemptStoreSummary } from '../../../ports/attempt-store.js';
import { STORE_DATABASE_KEY, type StoreDatabase } from '../../../ports/store-database.js';
import { AttemptStoreSession } from './attempt-store-session.js';
import { AttemptStatements, type AttemptUpsert } from './attempt-statements.js';
import { toIndexableKey } from '../database/indexable-key.js';
import type { PostgresRow } from '../database/postgres-client.js';
import type { PostgresConnection } from '../database/postgres-connection.js';
import type { PostgresDatabase } from '../database/postgres-database.js';

/** Maximum keys per statement. */
const MAX_KEYS_PER_STATEMENT = 500;
/** Check for excess records this many times per `maxRecords` writes. */
const EVICTION_CHECKS_PER_MAX_RECORDS = 100;

/** A pending call. */
interface QueuedCall {
  readonly key: string;
  /** Undefined reads the record; null deletes it. */
  readonly put: AttemptUpsert | null | undefined;
  readonly resolve: (found: AttemptRecord | undefined) => void;
  readonly reject: (error: unknown) => void;
}

export interface PostgresAttemptStoreOptions {
  readonly database: PostgresDatabase;
  readonly schema: string;
  readonly maxRecords: number;
}

export class PostgresAttemptStore implements AttemptStore {
  readonly name: string;
  readonly [STORE_DATABASE_KEY]: StoreDatabase;
  readonly #options: PostgresAttemptStoreOptions;
  readonly #statements: AttemptStatements;
  #session: AttemptStoreSession | undefined;
  #summaryAtOpen: AttemptStoreSummary = { records: 0, suspects: 0 };
  /** Counts the runtimes that have the store open. */
  readonly #openRefCount: RefCountedResource;
  #queuedCalls: QueuedCall[] = [];
  #processQueuePromise: Promise<void> | undefined;
  #putsSinceEvictionCheck = 0;
  #forgotten = 0;

  constructor(options: PostgresAttemptStoreOptions) {
    this.name = options.database.name;
    this[STORE_DATABASE_KEY] = options.database;
    this.#openRefCount = new RefCountedResource(`attempt store "${this.name}"`);
    this.#options = options;
    this.#statements = new AttemptStatements(options.schema);
  }

  get forgotten(): number {
    return this.#forgotten;
  }

  open(): Promise<AttemptStoreSummary> {
    return this.#openRefCount.open(
      () => this.#openSession(),
      () => this.#summaryAtOpen,
    );
  }

  async find(key: string): Promise<AttemptRecord | undefined> {
    const found = await this.#enqueue(key, undefined);
    return found && { ...found, notBeforeMs: this.#adjustForClockSkew(found.notBeforeMs, 'local') };
  }

  async begin(key: string, { attempt, alone }: AttemptStart): Promise<void> {
    const state = alone ? 'alone' : 'open';
    await this.#enqueue(key, { key: toIndexableKey(key), state, minAttemptCount: attempt - 1, notBeforeMs: undefined });
  }

  async end(key: string, { attempts, notBeforeMs }: AttemptEnd): Promise<void> {
    const serverMs = this.#adjustForClockSkew(notBeforeMs, 'server');
    await this.#enqueue(key, {
      key: toIndexableKey(key),
      state: 'closed',
      minAttemptCount: attempts,
      notBeforeMs: serverMs,
    });
  }

  async delete(key: string): Promise<void> {
    await this.#enqueue(key, null);
  }

  close(): Promise<void> {
    return this.#openRefCount.close(() => this.#closeAttemptsAndSession());
  }

  async #openSession(): Promise<void> {
    const session = new AttemptStoreSession(this.#options.database, this.#statements);
    try {
      await session.open();
      this.#summaryAtOpen = await session.run('opening', async (client, processNumber) => {
        await this.#statements.markCrashedAttempts(client, processNumber);
        return this.#statements.count(client);
      });
    } catch (error) {
      session.close();
      throw error;
    }
    this.#session = session;
    this.#forgotten = 0;
    this.#putsSinceEvictionCheck = Infinity;
  }

  async #closeAttemptsAndSession(): Promise<void> {
    await this.#processQueuePromise;
    const session = this.#session;
    this.#session = undefined;
    try {
      await session?.run('closing', (client, processNumber) =>
        this.#statements.closeRunningAttempts(client, processNumber),
      );
    } finally {
      session?.close();
    }
  }

  #enqueue(key: string, put: QueuedCall['put']): Promise<AttemptRecord | undefined> {
    return new Promise((resolve, reject) => {
      this.#checkOpen();
      this.#queuedCalls.push({ key: toIndexableKey(key), put, resolve, reject });
      this.#processQueuePromise ??= this.#processQueue();
    });
  }

  async #processQueue(): Promise<void> {
    // Let other calls from this tick join the first batch.
    await Promise.resolve();
    while (this.#queuedCalls.length > 0) {
      const group = this.#takeNextCallGroup();
      await this.#runGroup(
        group.filter(({ put }) => put === undefined),
        'reading',
        (client, processNumber, steps) => this.#find(client, processNumber, steps),
      );
      await this.#runGroup(
        group.filter(({ put }) => put !== undefined && put !== null),
        'writing',
        (client, processNumber, steps) => this.#put(client, processNumber, steps),
      );
      await this.#runGroup(
        group.filter(({ put }) => put === null),
        'deleting',
        (client, _processNumber, steps) => this.#delete(client, steps),
      );
      await this.#evictExcess();
    }
    this.#processQueuePromise = undefined;
  }

  /** Takes calls in order until a key repeats, so that the calls in a group are independent. */
  #takeNextCallGroup(): readonly QueuedCall[] {
    const keys = new Set<string>();
    for (const { key } of this.#queuedCalls) {
      if (keys.has(key) || keys.size === MAX_KEYS_PER_STATEMENT) break;
      keys.add(key);
    }
    return this.#queuedCalls.splice(0, keys.size);
  }

  /** The calls succeed or fail together. */
  async #runGroup(
    steps: readonly QueuedCall[],
    doing: string,
    act: (
      client: PostgresConnection,
      processNumber: number,
      steps: readonly QueuedCall[],
    ) => Promise<ReadonlyMap<string, AttemptRecord>>,
  ): Promise<void> {
    if (steps.length === 0) return;
    try {
      const found = await (this.#session as AttemptStoreSession).run(doing, (client, processNumber) =>
        act(client, processNumber, steps),
      );
      for (const { key, resolve } of steps) resolve(found.get(key));
    } catch (error) {
      for (const { reject } of steps) reject(error);
    }
  }

  async #find(
    client: PostgresConnection,
    processNumber: number,
    steps: readonly QueuedCall[],
  ): Promise<ReadonlyMap<string, AttemptRecord>> {
    const keys = steps.map(({ key }) => key);
    let rows = await this.#statements.find(client, keys);
    if (rows.some((row) => isRunningInOtherProcess(row, processNumber))) {
      await this.#statements.markCrashedAttempts(client, processNumber);
      rows = await this.#statements.find(client, keys);
    }
    return new Map(rows.map((row) => [String(row['key']), rowToAttemptRecord(row)]));
  }

  async #put(
    client: PostgresConnection,
    processNumber: number,
    steps: readonly QueuedCall[],
  ): Promise<ReadonlyMap<string, AttemptRecord>> {
    const puts = steps.map(({ put }) => put as AttemptUpsert);
    await this.#statements.put(client, processNumber, puts);
    this.#putsSinceEvictionCheck += puts.length;
    return NO_RECORDS;
  }

  async #delete(client: PostgresConnection, steps: readonly QueuedCall[]): Promise<ReadonlyMap<string, AttemptRecord>> {
    await this.#statements.delete(
      client,
      steps.map(({ key }) => key),
    );
    return NO_RECORDS;
  }

  /** A failed eviction is retried after the next call. */
  async #evictExcess(): Promise<void> {
    const { maxRecords } = this.#options;
    if (this.#putsSinceEvictionCheck < maxRecords / EVICTION_CHECKS_PER_MAX_RECORDS) return;
    try {
      this.#forgotten += await (this.#session as AttemptStoreSession).run('evicting old records', (client) =>
        this.#statements.evictExcess(client, maxRecords),
      );
      this.#putsSinceEvictionCheck = 0;
    } catch {
      return;
    }
  }

  /** The table holds the server's time, so that a retry delay is the same on every worker. */
  #adjustForClockSkew(timeMs: number | undefined, to: 'local' | 'server'): number | undefined {
    const skewMs = this.#session?.clockSkewMs ?? 0;
    return timeMs === undefined ? undefined : timeMs + (to === 'local' ? skewMs : -skewMs);
  }

  #checkOpen(): void {
    const problem = this.#openRefCount.notOpenError();
    if (problem !== undefined) throw problem;
  }
}

const NO_RECORDS: ReadonlyMap<string, AttemptRecord> = new Map();

function isRunningInOtherProcess(row: PostgresRow, processNumber: number): boolean {
  return (row['state'] === 'open' || row['state'] === 'alone') && row['process'] !== processNumber;
}
