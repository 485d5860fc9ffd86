// A schema of a real PostgreSQL in virtual time. Time advances only when every statement is answered or waits for a lock.
import { randomBytes } from 'node:crypto';
import pg from 'pg';
import { ClientWithoutServerTimeouts } from '../../../bench/scale/slow-time.js';
import type { Clock } from '../../../src/index.js';
import { COMMIT_NOTICE, DatabaseLink } from './database-link.js';
import type { Dependency } from './service.js';
import type { RealWork } from './simulation-clock.js';

/** As in the `scale` benchmark. */
const ROUND_TRIPS_PER_COMMIT = 3;
const LOCK_CHECK_REAL_MS = 4;

export class VirtualPostgres implements Dependency, RealWork {
  readonly schema = `recovery_${randomBytes(6).toString('hex')}`;
  slowdown = 1;
  /** A store accepts no foreign table in its schema. */
  readonly #schemas = `${this.schema}_app,${this.schema}`;
  readonly #url: string;
  readonly #clock: Clock;
  readonly #admin: pg.Client;
  readonly #ownerByLink = new Map<DatabaseLink, Clock>();
  readonly #busyLinks = new Set<DatabaseLink>();
  #adminQuery: Promise<void> | undefined;
  #onIdle: (() => void) | undefined;
  #changes = 0;
  #changesWhenBlocked = 0;
  #mayHaveNotified = false;
  #roundTripMs = 0;
  #isDown = false;
  #textToReset: string | undefined;

  constructor(url: string, clock: Clock) {
    this.#url = url;
    this.#clock = clock;
    this.#admin = new pg.Client({ connectionString: url, options: `-c search_path=${this.#schemas}` });
  }

  /** Idempotency leases follow `clock_timestamp()`, so the schema gets one that tells the virtual time. */
  async open(): Promise<void> {
    await this.#admin.connect();
    await this.query(`CREATE SCHEMA ${this.schema}_app; CREATE TABLE orders (id text); CREATE SEQUENCE virtual_ms;
      CREATE FUNCTION clock_timestamp() RETURNS timestamptz LANGUAGE sql
        AS $$ SELECT to_timestamp(pg_sequence_last_value('virtual_ms') / 1000.0) $$;
      CREATE FUNCTION report_commit() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
        IF current_setting('synchronous_commit') <> 'off' THEN RAISE NOTICE '${COMMIT_NOTICE}'; END IF; RETURN NULL; END $$`);
    this.#keepServerTime();
  }

  /** Call once the stores have created their tables. */
  async startDelays(roundTripMs: number): Promise<void> {
    const tables = await this.query('SELECT tablename FROM pg_tables WHERE schemaname = ANY (current_schemas(false))');
    for (const { tablename } of tables) {
      await this.query(`CREATE CONSTRAINT TRIGGER report_commit AFTER INSERT OR UPDATE OR DELETE ON ${tablename}
        INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION report_commit()`);
    }
    this.#roundTripMs = roundTripMs;
  }

  /** Takes no virtual time, and works during an outage. */
  async query(text: string): Promise<pg.QueryResultRow[]> {
    while (this.#adminQuery !== undefined) await this.#adminQuery;
    const answer = this.#admin.query<pg.QueryResultRow>(text);
    this.#adminQuery = Promise.allSettled([answer]).then(() => (this.#adminQuery = undefined));
    return (await answer).rows;
  }

  /** @param owner the clock of the process */
  createPool(owner: Clock & { readonly hasCrashed: boolean }): pg.Pool {
    return new pg.Pool({
      connectionString: this.#url,
      options: `-c search_path=${this.#schemas},pg_catalog -c jit=off`,
      idleTimeoutMillis: 0,
      Client: ClientWithoutServerTimeouts,
      stream: () => this.#createLink(owner, () => this.#isDown || owner.hasCrashed),
    }).on('error', () => undefined);
  }

  disconnect(owner: Clock): void {
    for (const [link, each] of this.#ownerByLink) if (each === owner) link.fail('ECONNRESET');
  }

  setDown(isDown: boolean): void {
    this.#isDown = isDown;
    if (isDown) for (const link of this.#ownerByLink.keys()) link.fail('ECONNRESET');
  }

  /** @param text selects the next statement that contains it */
  resetNextCall(text = ''): void {
    this.#textToReset = text;
  }

  settle(): Promise<void> | undefined {
    if (this.#adminQuery !== undefined) return this.#adminQuery;
    if (this.#busyLinks.size > 0 && this.#changes !== this.#changesWhenBlocked) return this.#awaitAnswers();
    if (!this.#mayHaveNotified) return undefined;
    this.#mayHaveNotified = false;
    for (const link of this.#ownerByLink.keys()) link.pollNotifications();
    return this.settle();
  }

  async close(): Promise<void> {
    this.setDown(true);
    while (this.#busyLinks.size > 0) await this.#awaitAnswers();
    await this.query(`DROP SCHEMA IF EXISTS ${this.#schemas} CASCADE`);
    await this.#admin.end();
  }

  #keepServerTime(): void {
    void this.query(`SELECT setval('virtual_ms', ${this.#clock.now()})`);
    this.#clock.setTimer(1_000, () => this.#keepServerTime());
  }

  #createLink(clock: Clock, isDown: () => boolean): DatabaseLink {
    const link = new DatabaseLink({
      clock,
      isDown,
      delayMs: (hasCommitted) => this.#roundTripMs * (1 + (hasCommitted ? ROUND_TRIPS_PER_COMMIT * this.slowdown : 0)),
      shouldReset: (request) => {
        if (this.#textToReset === undefined || !request.includes(this.#textToReset)) return false;
        this.#textToReset = undefined;
        return true;
      },
      onRequest: () => (this.#mayHaveNotified = true),
      onBusyChange: (changed, isBusy) => {
        this.#changes += 1;
        if (isBusy) this.#busyLinks.add(changed);
        else this.#busyLinks.delete(changed);
        if (this.#busyLinks.size === 0) this.#onIdle?.();
      },
    });
    this.#ownerByLink.set(link, clock);
    return link.on('close', () => this.#ownerByLink.delete(link));
  }

  async #awaitAnswers(): Promise<void> {
    const changes = this.#changes;
    let timer: NodeJS.Timeout | undefined;
    await new Promise<void>((resolve) => {
      this.#onIdle = resolve;
      timer = setTimeout(resolve, LOCK_CHECK_REAL_MS);
    });
    clearTimeout(timer);
    if (changes !== this.#changes) return;
    const pids = [...this.#busyLinks].map(({ pid }) => pid).join();
    const running = await this.query(`SELECT FROM unnest(ARRAY[${pids}]) pid WHERE pg_blocking_pids(pid) = '{}'`);
    if (running.length === 0) this.#changesWhenBlocked = changes;
  }
}
