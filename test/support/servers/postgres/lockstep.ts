// Runs the statements of several pools one at a time, in virtual time, and only when the process has nothing else to do.
// Their number and order then do not depend on the speed of the machine.
import pg from 'pg';
import { FakeClock } from 'pulsework/testing';
import type { PostgresPlace } from './postgres-test.js';

/** Longer than any chain of turns of the event loop between two statements. */
const SETTLING_TURNS = 12;
const IDLE_STEP_MS = 5;

export class Lockstep {
  readonly clock = new FakeClock();
  roundTrips = 0;
  /** The transactions that changed a table, and whose commit waited for the disk. */
  readonly flushedTransactions = new Set<string>();
  readonly #postgres: PostgresPlace;
  readonly #listeners = new Set<pg.Client>();
  #isCounting = false;
  #queue: (() => Promise<void>)[] | undefined;

  constructor(postgres: PostgresPlace) {
    this.#postgres = postgres;
  }

  /** Its one connection stays open, because connecting takes real time. */
  newPool(): pg.Pool {
    const listeners = this.#listeners;
    class Client extends pg.Client {
      constructor(options?: pg.ClientConfig) {
        super(options);
        listeners.add(this);
      }
    }
    return this.#postgres.newPool({ max: 1, idleTimeoutMillis: 0, Client }).on('connect', (client) => {
      listeners.delete(client);
      const query = client.query.bind(client);
      Object.assign(client, { query: (text: string, values: unknown[]) => this.#inTurn(() => query(text, values)) });
      client.on('notice', ({ message = '' }) => void this.flushedTransactions.add(message));
    });
  }

  /** Call once the stores listen. The server's count of flushes includes background work, so triggers report them. */
  async startCounting(): Promise<void> {
    this.#isCounting = true;
    const { pool, schema } = this.#postgres;
    await pool.query(`CREATE FUNCTION ${schema}.report() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
      IF current_setting('synchronous_commit') <> 'off' THEN RAISE NOTICE '%', txid_current(); END IF; RETURN NULL; END $$`);
    const { rows } = await pool.query<{ tablename: string }>('SELECT tablename FROM pg_tables WHERE schemaname = $1', [
      schema,
    ]);
    for (const { tablename } of rows) {
      await pool.query(`CREATE CONSTRAINT TRIGGER report AFTER INSERT OR UPDATE OR DELETE ON ${schema}.${tablename}
        INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION ${schema}.report()`);
    }
  }

  /** Runs `act`, and the statements that it leaves behind. Time advances only while no statement waits. */
  async run<T>(act: () => Promise<T>): Promise<T> {
    const queue: (() => Promise<void>)[] = (this.#queue = []);
    const state = { isDone: false };
    const result = act().finally(() => (state.isDone = true));
    for (;;) {
      await this.#settle();
      const next = queue.shift();
      if (next === undefined && state.isDone) break;
      await (next?.() ?? this.clock.advanceBy(IDLE_STEP_MS));
    }
    this.#queue = undefined;
    return result;
  }

  #inTurn<T>(send: () => Promise<T>): Promise<T> {
    const queue = this.#queue;
    if (queue === undefined) return send();
    return new Promise((resolve) => {
      queue.push(async () => {
        this.roundTrips += 1;
        const answer = send();
        await Promise.allSettled([answer]);
        // A listener receives its notifications before the answer to its next statement.
        if (this.#isCounting) {
          for (const listener of this.#listeners) await listener.query('SELECT').catch(() => undefined);
        }
        await this.#settle();
        resolve(answer);
      });
    });
  }

  async #settle(): Promise<void> {
    for (let turn = 0; turn < SETTLING_TURNS; turn++) await this.clock.advanceBy(0);
  }
}
