// The one connection on which a workflow store receives notifications. It lies outside the user's pool, and is open only
// while it has a subscription and the server has room for it.
import { PollingLoop } from '../../../core/base/async/timers.js';
import { HEARTBEAT_SQL } from '../database/commit-safety.js';
import type { PgPool } from '../database/pg-driver.js';
import {
  HEARTBEAT_INTERVAL_MS,
  HEARTBEAT_TIMEOUT_MS,
  sessionIdleTimeoutSql,
  type PostgresConnection,
} from '../database/postgres-connection.js';
import type { PostgresDatabase } from '../database/postgres-database.js';

/** PostgreSQL accepts 7,999 bytes. */
export const MAX_PAYLOAD_BYTES = 7_900;

export interface ChannelSubscription {
  readonly channel: string;
  /** Takes the advisory locks from which senders learn that somebody listens. */
  readonly lockSql: string;
  readonly unlockSql: string;
  /** Receives the parsed payload, which any database user may have sent. */
  readonly onPayload: (payload: unknown) => void;
}

interface Notification {
  readonly channel?: string;
  readonly payload?: string;
}

export class NotificationListener {
  readonly #database: PostgresDatabase;
  readonly #upkeep: PollingLoop;
  readonly #wanted: Set<ChannelSubscription> = new Set();
  /** The subscriptions of the current connection. */
  readonly #active: Set<ChannelSubscription> = new Set();
  #connection: PostgresConnection | undefined;
  #lastUpdate: Promise<void> = Promise.resolve();

  constructor(database: PostgresDatabase) {
    this.#database = database;
    this.#upkeep = new PollingLoop(database.clock, HEARTBEAT_INTERVAL_MS, () => this.#queueUpdate());
  }

  isListening(subscription: ChannelSubscription): boolean {
    return this.#connection?.isOpen === true && this.#active.has(subscription);
  }

  add(subscription: ChannelSubscription): void {
    if (this.#wanted.has(subscription)) return;
    this.#wanted.add(subscription);
    this.#upkeep.start();
    void this.#queueUpdate();
  }

  remove(subscription: ChannelSubscription): void {
    if (!this.#wanted.delete(subscription)) return;
    if (this.#wanted.size === 0) this.#close();
    else void this.#queueUpdate();
  }

  #close(): void {
    this.#wanted.clear();
    this.#upkeep.stop();
    this.#connection?.close();
  }

  /** After a failure, the next update connects again. */
  #queueUpdate(): Promise<void> {
    return (this.#lastUpdate = this.#lastUpdate.then(() => this.#update()).catch(() => this.#connection?.close()));
  }

  async #update(): Promise<void> {
    const { ending }: PgPool = this.#database.pool;
    if (ending === true) this.#close();
    if (this.#needsConnection() && this.#connection?.isOpen !== true) await this.#connect();
    if (this.#needsConnection()) await this.#sendChanges();
    else this.#connection?.close();
  }

  /** Without changes, this is only a heartbeat. */
  async #sendChanges(): Promise<void> {
    const added = [...this.#wanted.difference(this.#active)];
    const removed = [...this.#active.difference(this.#wanted)];
    // LISTEN takes effect at its commit and a lock at once, so a sender must not see the lock before that commit.
    const statements = [
      ...added.map(({ channel, lockSql }) => `BEGIN; LISTEN ${channel}; COMMIT; ${lockSql};`),
      ...removed.map(({ channel, unlockSql }) => `${unlockSql}; UNLISTEN ${channel};`),
    ];
    for (const each of added) this.#active.add(each);
    await this.#connection?.query(`${statements.join(' ')}${HEARTBEAT_SQL}`);
    for (const each of removed) this.#active.delete(each);
  }

  #needsConnection(): boolean {
    return this.#wanted.size > 0 && this.#database.mayListen;
  }

  async #connect(): Promise<void> {
    this.#active.clear();
    const connection = (this.#connection = await this.#database.connections.connectEvenIfPoolFull());
    connection.client.on('notification', (notification?: Notification) => this.#receive(notification));
    await connection.query(`SELECT ${sessionIdleTimeoutSql(HEARTBEAT_TIMEOUT_MS)}`);
  }

  #receive({ channel, payload = '' }: Notification = {}): void {
    try {
      for (const each of this.#active) if (each.channel === channel) each.onPayload(JSON.parse(payload));
    } catch {
      // A payload may be malformed, and an error in a listener of `pg` would crash the process.
    }
  }
}
