// A PostgreSQL OutboxStore shared by several processes. The relay leader holds an advisory lock and runs all its
// statements on that connection. A leader that crashes or disconnects loses the lock and can no longer write.
import { ConfigurationError, PulseworkError } from '../../core/base/errors.js';
import type { OutboxRecord } from '../../core/records/outbox-record.js';
import type { ClaimedRow, OutboxLead, OutboxStore, OutboxSummary, RefusedRow } from '../../ports/outbox-store.js';
import { STORE_DATABASE, type StoreDatabase } from '../../ports/store-database.js';
import type { RunStatement } from './idempotency-statements.js';
import { OutboxStatements } from './outbox-statements.js';
import type { PoolCapacity } from './pool-capacity.js';
import type { PostgresClient, PostgresQuerier } from './postgres-client.js';
import type { PostgresDatabase } from './postgres-database.js';
import { postgresError } from './postgres-errors.js';

/**
 * Ends the session of a dead or stalled leader. A healthy relay queries every second. PostgreSQL before version 14
 * lacks this setting and relies on TCP keepalive.
 */
const IDLE_TIMEOUT = `SELECT set_config(name, '15s', false) FROM pg_catalog.pg_settings WHERE name = 'idle_session_timeout'`;
/**
 * Makes a claim, and with it the transaction that added the message, durable before publishing. Otherwise a server
 * crash could undo a transaction whose message was already published. Stricter settings are kept.
 */
const DURABLE_COMMITS = `SELECT set_config(name, 'on', false) FROM pg_catalog.pg_settings
  WHERE name = 'synchronous_commit' AND setting = 'off'`;
/** An outbox is usually empty when it is analysed. With those statistics, the planner would scan or sort a whole backlog. */
const USE_INDEXES = `SET enable_seqscan = off; SET enable_bitmapscan = off; SET enable_sort = off;
  SET enable_hashjoin = off; SET enable_mergejoin = off; SET jit = off`;
const LOCK = 'SELECT pg_try_advisory_lock(hashtextextended($1, 0)) AS taken';

export interface PostgresOutboxSettings {
  readonly database: PostgresDatabase;
  readonly schema: string;
  readonly notifies: boolean;
}

export class PostgresOutboxStore implements OutboxStore<PostgresQuerier> {
  readonly name: string;
  readonly [STORE_DATABASE]: StoreDatabase;
  readonly #database: PostgresDatabase;
  readonly #statements: OutboxStatements;
  readonly #lock: string;
  readonly #run: RunStatement;

  constructor({ database, schema, notifies }: PostgresOutboxSettings) {
    this.name = database.name;
    this[STORE_DATABASE] = database;
    this.#database = database;
    this.#statements = new OutboxStatements(schema, notifies);
    this.#lock = `pulsework outbox of ${schema}`;
    this.#run = (doing, text, values) => database.query(doing, text, values);
  }

  open(): Promise<void> {
    return this.#database.ready();
  }

  checkRelay(): Promise<void> {
    return this.#database.requireOwnSessions('postgresOutbox');
  }

  isPool(tx: PostgresQuerier): boolean {
    return 'totalCount' in tx;
  }

  async append(tx: PostgresQuerier, records: readonly OutboxRecord[]): Promise<void> {
    if (typeof (tx as Partial<PostgresQuerier>).query !== 'function')
      throw new ConfigurationError([
        'outbox.add needs a "pg" client; wrap other transactions with fromPrisma, fromDrizzle, fromKysely, fromKnex or fromPostgresJs from "pulsework/postgres"',
      ]);
    await this.#statements.append(tx, records);
  }

  async lead(): Promise<OutboxLead | undefined> {
    await this.checkRelay();
    const doing = 'becoming the leader of the outbox';
    const client = await this.#database.connect(doing);
    const lead = new PostgresLead(client, this.#statements, this.#database);
    try {
      const { rows } = await client.query(LOCK, [this.#lock]);
      if (rows[0]?.['taken'] !== true) {
        lead.giveBack();
        return undefined;
      }
      await client.query(IDLE_TIMEOUT);
      await client.query(DURABLE_COMMITS);
      await client.query(USE_INDEXES);
      await lead.listen();
      return lead;
    } catch (error) {
      await lead.end();
      throw postgresError(this.name, doing, error);
    }
  }

  refused(limit: number): Promise<readonly RefusedRow[]> {
    return this.#statements.refused(this.#run, limit);
  }

  release(id: number): Promise<boolean> {
    return this.#statements.release(this.#run, id);
  }

  skip(id: number): Promise<boolean> {
    return this.#statements.skip(this.#run, id);
  }
}

class PostgresLead implements OutboxLead {
  readonly #client: PostgresClient;
  readonly #statements: OutboxStatements;
  readonly #store: string;
  readonly #capacity: PoolCapacity;
  readonly #run: RunStatement;
  readonly #lost = (): void => {
    this.#state = this.#state === 'leading' ? 'lost' : this.#state;
    this.#report();
  };
  #outboxId = '';
  #report: () => void = () => undefined;
  #state: 'leading' | 'lost' | 'ended' = 'leading';

  constructor(client: PostgresClient, statements: OutboxStatements, database: PostgresDatabase) {
    this.#client = client;
    this.#statements = statements;
    this.#store = database.name;
    this.#capacity = database.capacity;
    this.#run = (doing, text, values) => this.#query(doing, text, values);
    client.on('error', this.#lost);
  }

  get outboxId(): string {
    return this.#outboxId;
  }

  /** Call after acquiring the lock. */
  async listen(): Promise<void> {
    this.#client.on('notification', () => this.#report());
    await this.#client.query(`LISTEN ${this.#statements.channel}`);
    this.#outboxId = await this.#statements.outboxId(this.#run);
    this.#capacity.held.add(this.#client);
  }

  /** Returns the unmodified connection to the pool if the lock was not acquired. */
  giveBack(): void {
    this.#client.off('error', this.#lost);
    this.#client.release(this.#state === 'lost');
    this.#state = 'ended';
  }

  claimed(): Promise<readonly ClaimedRow[]> {
    return this.#statements.claimed(this.#run);
  }

  claim(options: Parameters<OutboxLead['claim']>[0]): Promise<readonly ClaimedRow[]> {
    return this.#statements.claim(this.#run, options);
  }

  delete(ids: readonly number[]): Promise<void> {
    return this.#statements.delete(this.#run, ids);
  }

  refuse(id: number, { reason }: { readonly reason: string }): Promise<void> {
    return this.#statements.refuse(this.#run, id, reason);
  }

  async summary(): Promise<OutboxSummary> {
    // The error ends the leadership, which frees the connection for the waiting caller.
    this.#capacity.checkWaiting();
    return this.#statements.summary(this.#run);
  }

  onNews(report: () => void): void {
    this.#report = report;
  }

  async end(): Promise<void> {
    const state = this.#state;
    if (state === 'ended') return;
    this.#state = 'ended';
    this.#report = () => undefined;
    this.#capacity.held.delete(this.#client);
    try {
      // Unlock explicitly, so that the next leader need not wait for the connection to close.
      if (state === 'leading') await this.#client.query('SELECT pg_advisory_unlock_all()');
    } catch {
      // Closing the connection also releases the lock.
    }
    // Destroy the connection to discard its session settings.
    this.#client.release(true);
  }

  async #query(doing: string, text: string, values: unknown[]): ReturnType<RunStatement> {
    if (this.#state !== 'leading') throw this.#leadLost();
    try {
      return await this.#client.query(text, values);
    } catch (error) {
      const known = postgresError(this.#store, doing, error);
      throw known.code === 'STORE_UNREACHABLE' ? this.#leadLost(known) : known;
    }
  }

  #leadLost(cause?: Error): PulseworkError {
    const rule = 'the connection holding the relay leader lock was lost; another process may take over';
    return new PulseworkError('OUTBOX_LEAD_LOST', `outbox "${this.#store}": ${rule}`, { cause });
  }
}
